//! The worker: applies the cluster's decisions to this host's kernel.
//!
//! It has a session with one manager, and runs the sandboxes, the name servers and the kernel configuration of this host. It does not know
//! Raft, the replicated state, or permissions.
//!
//! Entry points:
//!
//! - `cluster/`: the session, the assignment and gossip
//! - `host/loops.rs`: applies assignments to the host
//! - `service_tasks/supervisor.rs`: runs tasks
//! - `sandbox/`, `docker/`: sandboxes, and the engine's network plugin
//! - `mesh/`, `dns/`: load balancing and service discovery
//! - `edge/`: supervises the HTTP proxy
//! - `standby/`: the process that serves names and IPv6 ports, and its supervision

mod cluster;
mod concurrency;
mod config;
mod context;
mod diagnosis;
mod dns;
mod docker;
mod edge;
mod error;
mod files;
#[doc(hidden)]
pub mod fuzz;
mod helper_process;
mod host;
mod lifecycle;
mod live;
mod mesh;
mod pause;
mod rule_failures;
mod sandbox;
mod served;
mod service_tasks;
mod standby;
mod store;
mod streams;
#[cfg(test)]
mod tests;
mod tunnels;

pub use cluster::departure::CopyMark;
pub use cluster::dial::Dial;
pub use cluster::gossip::NodeLiveness;
pub use config::{
    DockerConfig, HOST_RESOLV_CONF, NodeAddresses, OuterDataPath, PLUGIN_SOCKET, READ_SOCKET, ServicesMode,
    WorkerConfig,
};
pub use context::health_board::{Examination, HealthBoard};
pub use diagnosis::figures::NetworkFigures;
pub use diagnosis::reboot::needs_reboot;
pub use diagnosis::status::{Tunnel, WorkerStatus};
pub use docker::{Standby, move_plugin_link, swarm_mode_conflict};
pub use edge::{PROXY_NAME, stop_proxies};
pub use error::WorkerError;
pub use lifecycle::handle::{PendingRun, WorkerHandle};
pub use lifecycle::leave::LeaveOutcome;
pub use lifecycle::start::Worker;
pub use pause::{PAUSE_GUARD_NAME, run_pause_guard};
pub use service_tasks::TaskFigures;
pub use standby::{STANDBY_NAME, StandbyServer, stop_standbys};
pub use swarm_gossip::Verdict;
pub use swarm_kernel::{CachedReading, addresses_in_use, host_routes};
// Sets the mount namespace in which network namespaces get their names, takes over what systemd has kept, and mounts sockets into containers.
pub use swarm_kernel::wireguard::{check_port as check_tunnel_port, check_support as check_wireguard};
pub use swarm_netns::{make_names_in_mounts_of, passed_descriptor, remount_sockets};
pub use swarm_overlay::esp::PeerState;
pub use swarm_overlay::{NetworkTraffic, Traffic};
