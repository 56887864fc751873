//! A manager: it accepts requests, replicates them with Raft, and tells workers what changed.
//!
//! It does not touch the kernel: no netlink, no namespaces.
//!
//! A request passes through the modules in this order: `rpc` admits it by the rules in `access`, `consensus` takes
//! it to the leader, and `replica` applies what Raft has committed. `peers` knows the other managers, `leader` has the
//! periodic duties, and `lifecycle` starts and stops everything. The modules have no import cycles;
//! `scripts/layers.py` checks that.
//!
//! How the daemon uses it: call `Manager::start`. Serve `tls_routes()` on TCP 2377 with `swarm_identity::Listener`,
//! and `local_control_server()` on the local socket. In a new directory, call `bootstrap` or `join_raft` next. Call `leave`
//! if the node leaves the cluster. Call `shutdown` before the connections are closed. Otherwise the nodes with a
//! session here are recorded as lost.
//!
//! Entry points:
//!
//! - `control_rpcs.rs`, `rpc/api/`: the control RPCs and their handlers
//! - `consensus/propose.rs`: submits a command to Raft
//! - `rpc/dispatcher/`: the sessions of workers
//! - `rpc/streams/`: exec, logs, uploads and volume data
//! - `leader/services.rs`: runs the scheduler
// The futures of the control RPCs nest deeper than the default allows.
#![recursion_limit = "256"]

mod access;
mod audit;
mod backup;
mod blobs;
mod config;
mod consensus;
mod control_rpcs;
mod encryption;
mod leader;
mod lifecycle;
mod peers;
mod recovery;
mod replica;
mod rpc;
#[cfg(test)]
mod testing;

pub use audit::{LocalAudit, LocalCaller};
pub use backup::{BackupError, Passphrase, size as backup_size};
pub use config::{FirstNode, ManagerConfig, NewCluster, ReadRoutes};
pub use lifecycle::{Figures, Manager, ManagerError, WantedLock, as_local_operator};
pub use peers::Quorum;
pub use peers::addresses::{FoundManager, identify_manager, last_known_address};
pub use peers::epochs::followed;
pub use recovery::{
    FormerManager, OpenedBackup, OtherManagers, PreparedRecovery, RecoverError, Successor, recover, restore,
    running_former_managers,
};
pub use rpc::api::{ControlService, GossipReport, GossipView};
pub use rpc::streams::{MeteredStreams, StreamsService};
pub use swarm_raft::{StoreKey, Timing, check_space_for_manager};

/// Pure functions that decide about managers. The simulation in `tests/sim` uses them too.
pub mod decisions {
    pub use crate::leader::{Departure, ManagerReport, corrections, next_departure, next_feature_level};
    pub use crate::peers::all_managers;
}
