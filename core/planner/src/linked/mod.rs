//! Keeps services on one node if they share a volume or a host directory, or find each other through the Docker socket.
//!
//! `group` finds them, and `ties` says which of them cannot leave their node. `affinity` draws a new task to the others, and lets it wait
//! for their node. `reunion` moves tasks back that have come apart nonetheless, and `moves` lets a volume take its group along. `warnings`
//! reports the groups that are split, or will be.

mod affinity;
mod group;
mod moves;
mod reunion;
mod ties;
mod warnings;

pub use affinity::Affinity;
pub use group::Group;
pub use moves::{followers_result, left_behind, volumes_moving_with};
pub use reunion::{Reunions, is_off_course};
pub use ties::{Tie, holding_tie, ties_of_needed};
pub use warnings::{link_warnings, split_groups};
