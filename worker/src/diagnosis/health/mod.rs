//! The checks of this node: each is a task that reads something, and reports to the [`HealthBoard`](crate::HealthBoard) what
//! `swarm_health` decides.

mod control_ports;
mod data_path;
mod duplicates;
mod encryption;
mod engine;
mod engine_egress;
mod host;
mod join;
mod sandboxes;
mod silent_hosts;
mod socket_mounts;
mod stalled_targets;
mod task_resolvers;

pub(crate) use control_ports::check_control_ports;
pub(crate) use data_path::check_data_path;
pub(crate) use encryption::check_encryption;
pub(crate) use engine::check_engine;
pub(crate) use host::{check_host, first_difference};
pub(crate) use join::data_path_warning;
pub(crate) use sandboxes::check_sandboxes;
pub(crate) use silent_hosts::find_silent_hosts;
pub(crate) use socket_mounts::check_socket_mounts;
pub(crate) use stalled_targets::probe_stalled_targets;

use std::time::Duration;
use swarm_health::NodeRef;
use swarm_model::Peer;

/// The pause after a change of the assignment before it is read. Changes come in groups, and reading it takes longer the more nodes
/// there are.
const CHANGES: Duration = Duration::from_secs(1);
/// The time between two readings of the host, and of its sandboxes.
const INTERVAL: Duration = Duration::from_secs(10);
/// A new finding is confirmed by a second reading after this time, or after the shorter one if somebody waits for the result.
const CONFIRM: Duration = Duration::from_secs(5);
const CONFIRM_NOW: Duration = Duration::from_millis(300);

/// Another node, as findings name it.
fn node_ref(peer: &Peer) -> NodeRef {
    NodeRef { id: peer.node, hostname: peer.hostname.clone() }
}
