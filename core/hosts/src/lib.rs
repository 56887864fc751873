//! Plans `swarmctl host init`, `add`, `rm`, `upgrade` and `reboot`.
//!
//! A plan follows from what the hosts and the cluster report, and nothing records how far a command got. So a repeated command plans only
//! what is still missing. Each planner returns either all obstacles, or steps that `swarmctl` carries out over ssh.
//!
//! Entry points:
//!
//! - `facts.rs`, `host.rs` and `cluster.rs`: the inputs
//! - `setup/`: `init` and `add`, with `requirements.rs`, `network.rs`, `firewall.rs` and `package_choice.rs`
//! - `removal.rs`: `rm`
//! - `upgrade.rs` and `reboot.rs`, with `rolling.rs`: the commands that restart one host at a time
#![no_std]

extern crate alloc;

mod cluster;
mod destination;
mod facts;
mod firewall;
mod host;
mod network;
mod notes;
mod outline;
mod package;
mod package_choice;
pub mod reboot;
pub mod removal;
mod requirements;
pub mod rolling;
pub mod setup;
#[cfg(test)]
mod tests;
pub mod upgrade;
mod version;

pub use cluster::{Cluster, Duties, Member, Ports, Voter};
pub use destination::{NamedDestination, SshDestination};
pub use facts::Facts;
pub use firewall::FirewallChange;
pub use host::{Host, Membership, NodeInfo, mark_copies};
pub use network::{Network, Probe, ProbeResult, ProbeVerdict};
pub use notes::{Baseline, BegunReboot, Inheritance, Notes, RebootNote};
pub use outline::{Obstacle, Outline};
pub use package::Package;
pub use package_choice::{PackageChoice, PackageSource};
pub use version::Version;
