//! Commands about the cluster as a whole, and about this host's membership.

pub mod backup;
pub mod ca;
mod encryption;
pub mod events;
mod http_settings;
pub mod info;
pub mod init;
pub mod join;
pub mod join_token;
pub mod leave;
mod notifications;
mod progress;
pub mod rejoin;
pub mod restore;
mod restore_site;
pub mod unlock;
pub mod unlock_key;
pub mod update;

use crate::args::swarm::{AvailabilityArg, RoleArg};
use crate::error::CliError;
use ipnet::{Ipv4Net, Ipv6Net};
use std::net::Ipv6Addr;
use swarm_model::{ClusterSettings, SettingsChange};
use swarm_proto::v1;

impl From<AvailabilityArg> for v1::Availability {
    fn from(arg: AvailabilityArg) -> Self {
        match arg {
            AvailabilityArg::Active => Self::Active,
            AvailabilityArg::Pause => Self::Pause,
            AvailabilityArg::Drain => Self::Drain,
        }
    }
}

impl From<RoleArg> for v1::Role {
    fn from(arg: RoleArg) -> Self {
        match arg {
            RoleArg::Worker => Self::Worker,
            RoleArg::Manager => Self::Manager,
        }
    }
}

/// The default settings. Typed values are put into them and checked by the same rules that the cluster uses.
fn default_settings() -> ClusterSettings {
    let pool: Result<Ipv4Net, _> = ClusterSettings::DEFAULT_POOL.parse();
    ClusterSettings::with_defaults(pool.into_iter().collect(), Ipv6Net::from(Ipv6Addr::UNSPECIFIED))
}

/// Rejects settings that no cluster can have, as a usage error.
pub fn check(change: &SettingsChange) -> Result<(), CliError> {
    change
        .applied_to(&default_settings())
        .check_requested()
        .map_err(|e| CliError::from_message(CliError::Usage, &e.to_string()))
}

/// `3 nodes, 2 networks and 7 endpoints`.
fn contents(backup: &v1::BackupSummary) -> String {
    let count = |number: u32, what: &str| match number {
        1 => format!("1 {what}"),
        more => format!("{more} {what}s"),
    };
    let (nodes, networks) = (count(backup.nodes, "node"), count(backup.networks, "network"));
    format!("{nodes}, {networks} and {}", count(backup.endpoints, "endpoint"))
}

/// The command to run on a host that is to join.
fn join_command(token: &str, manager: &str) -> String {
    format!("    swarmctl join --token {token} {manager}\n")
}
