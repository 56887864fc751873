//! Runs gossip on this host: sockets, keys and clock around `swarm_gossip`, which makes the decisions.
//!
//! Gossip is advisory. Nothing may be created, moved or deleted because of it.

mod assigned;
mod avoided_file;
mod contacts;
pub mod fuzz;
mod liveness;
mod member;
mod member_log;
mod ring;
mod runs;
mod streams;
mod task;
#[cfg(test)]
mod tests;

pub(crate) use avoided_file::{restore_liveness, store_avoided};
pub(crate) use liveness::Liveness;
pub use liveness::NodeLiveness;
pub use ring::{GossipKey, KeyRing};
pub(crate) use runs::ClockAhead;
pub(crate) use task::{listen_for_streams, run};
