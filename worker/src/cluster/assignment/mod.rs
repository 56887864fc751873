//! Keeps what managers have assigned to this node, in memory and on disk.

mod current;
mod disk;
mod former_callers;
pub(crate) mod fuzz;
mod gossip_keys;
mod saved;
mod task_specs;
mod zones;

pub(crate) use current::{Assignments, ExpectedEpoch, Unsubmitted};
pub(crate) use disk::keep;
pub(crate) use former_callers::FormerCallers;
pub(crate) use saved::{AssignmentFiles, SavedAssignment, load};
