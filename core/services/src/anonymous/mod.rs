//! Decides which anonymous volumes a container gets, so that a slot keeps its data on its node and still gets a new image's files.
//! See docs/development/design/anonymous-volumes.md.

mod files;
mod mounts;
mod record;
#[cfg(test)]
mod tests;

pub use files::{Baseline, Carry, FileStamp, FileTree};
pub(crate) use mounts::STARTS_FIRST_LABEL;
pub use mounts::{AnonymousMount, anonymous_mounts, hidden_volumes, task_after_step};
pub use record::{Claimant, Handover, SlotPath, SlotVolume, SlotVolumes, VolumeClaim, VolumeRole};
