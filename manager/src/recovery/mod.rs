//! Lets a cluster continue with a single manager, from that manager's files or from a backup. May import `backup`,
//! `peers` and `replica`.
//!
//! Each recovery or restore begins a new epoch. `peers/epochs` tells the former managers about it.

mod alone;
mod quorum_watch;
mod recover;
mod repository;
mod restore;
mod single_manager;

pub use alone::{OtherManagers, prepare_to_continue_alone};
pub use recover::recover;
pub use restore::{FormerManager, OpenedBackup, restore, running_former_managers};
pub use single_manager::{PreparedRecovery, RecoverError, Successor};
