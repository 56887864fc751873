//! Keeps services on one node if they share a volume or a host directory, or find each other through the Docker socket.
//!
//! A link only guides the choice of a node for a new task. It stops no task, and yields if the node cannot take the task, so neither a
//! failover nor a drain can get stuck on it. `warnings` reports the groups that are split, or will be.

mod affinity;
mod group;
mod warnings;

pub use affinity::Affinity;
pub use group::Group;
pub use warnings::{link_warnings, split_groups};
