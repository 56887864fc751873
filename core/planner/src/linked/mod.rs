//! Keeps services on one node if they share a volume or a host directory, or find each other through the Docker socket.
//!
//! `group` finds them, and `ties` says which of them cannot leave their node. `affinity` draws a new task to the others, and lets it wait
//! for their node. `warnings` reports the groups that are split, or will be.

mod affinity;
mod group;
mod ties;
mod warnings;

pub use affinity::Affinity;
pub use group::{Group, proxy_nodes};
pub use ties::{
    Tie, Ties, firmest, has_moving_volume, has_running_user, holding_tie, is_displaced, ties_of_needed,
};
pub use warnings::{link_warnings, split_groups};
