//! Keeps services on one node if they share a volume or a host directory, or find each other through the Docker socket.
//!
//! A link only guides the choice of a node for a new task. It stops no task. If the group's node cannot take the task,
//! `Affinity::waits_for` decides whether it waits or starts elsewhere. `warnings` reports the groups that are split, or will be.

mod affinity;
mod group;
mod warnings;

pub use affinity::Affinity;
pub use group::Group;
pub use warnings::{link_warnings, split_groups};
