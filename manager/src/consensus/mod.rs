//! Takes requests to the leader: changes are proposed there, and before a read the leader says up to which log index
//! this manager must have applied. May import `access`, `peers` and `replica`.

mod linearize;
mod propose;
pub mod slow_election;

pub use linearize::{Linearizer, NotFresh};
pub use propose::{Done, LeaderProposeFailed, ProposeFailed, Proposer};
