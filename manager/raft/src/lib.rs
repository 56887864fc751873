//! Replicates an encrypted log of commands between managers and applies it to a [`ReplicatedStateMachine`].
//!
//! This crate must not know what a command means, who may propose one, or what a node of the cluster is.
//!
//! Entry points:
//!
//! - `node.rs`: proposes entries
//! - `apply.rs`: applies them
//! - `node/duty.rs`, `timing.rs`: decide when heartbeats and elections are due
//! - `log/`, `snapshots.rs`: storage
//! - `file_check.rs`: detects a disk that was restored from a snapshot

mod api;
mod apply;
mod cipher;
mod config;
#[cfg(test)]
mod conformance;
mod disk_reserve;
mod disk_space;
mod error;
mod export;
mod file_check;
#[doc(hidden)]
pub mod fuzz;
mod leader_lease;
pub mod log;
mod member_reports;
mod node;
mod round_trip_file;
mod seed;
#[cfg(test)]
mod slow_disk_test;
mod snapshots;
mod timing;
pub mod types;
mod voters;
mod wire;

pub use api::{
    AnyReply, Committed, Dial, DiskState, Member, ReplicatedStateMachine, Role, RoundTrip, SenderCheck,
    StateMachineError, Status,
};
pub use config::{RaftConfig, SnapshotSettings, StoreKey};
pub use disk_space::{FreeSpace, NotEnoughSpace, check_space_for_manager};
pub use error::{MemberError, ProposeError, ReadError, SeedError, StartError, WaitError};
pub use export::{Export, export};
pub use file_check::FileStatus;
pub use member_reports::MemberReport;
pub use node::{MAX_COMMAND_BYTES, RaftNode};
pub use seed::{PreparedRaftDir, Seed};
pub use swarm_proto::v1::raft_server::RaftServer;
pub use timing::Timing;
pub use voters::VoterSets;
pub use wire::RaftService;
