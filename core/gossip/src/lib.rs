//! Gossip between nodes: which members are alive, found out by probing each other, without a manager.
//!
//! The result is advisory. It never creates, moves or deletes anything.
//!
//! The crate is `no_std`: it has no sockets, clocks or ciphers. The caller passes the time with each event, and a seed
//! for random numbers. Whatever has to be sent or done is returned as an [`Effect`].
//!
//! Entry points:
//!
//! - `gossip/`: the protocol
//! - `frame.rs`: the format of its messages
#![no_std]

extern crate alloc;

mod effect;
mod exchange;
mod foca_codec;
mod foca_output;
pub mod frame;
mod gossip;
mod inbox;
mod known_states;
pub mod message;
mod replay_window;
mod roster;
mod roster_view;
mod settings;
mod suspicion;
mod timer;
mod translate;
mod used_runs;

pub use effect::{Effect, Verdict};
pub use exchange::{Exchange, StreamReply};
pub use frame::{Aead, Header, Number, Outbox};
pub use gossip::Gossip;
pub use inbox::{Dropped, Inbox, Opened};
pub use message::{Accusation, Digest, Kind, Malformed, MemberRun, Message, SwimState, Update};
pub use roster::Roster;
pub use settings::Settings;
pub use used_runs::{MAX_AHEAD_S, UsedRuns};
