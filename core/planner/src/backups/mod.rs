//! Decides when backups are due, which ones to keep, and what a restore does. `docs/development/design/backups.md` has the design.

mod callers;
mod choice;
mod inventory;
mod outcome;
mod problems;
mod protected;
mod release_point;
mod replacement;
mod restore_plan;
mod retention;
mod schedule;
mod stack_restore;
mod state_choice;
mod versions;

pub use crate::prerequisites::missing_prerequisite;
pub use callers::obstacle_to_stop;
pub use inventory::{Inventory, Kinship, draft, next_order, noted_orders};
pub use outcome::{Comeback, RestoreAction, after_failed_attempt, comeback, next_restore_action};
pub use problems::{BackupStanding, backup_standings, may_ping};
pub use protected::{Capture, captures, stack_captures, stacks_captured_apart, unprotected_volumes};
pub use release_point::{awaited_captures, has_release_begun, obstacle_to_restore_point};
pub use replacement::{Replacement, ReplacementWish, plan_replacement};
pub use restore_plan::{PlannedRestores, RestoreError, RestoreWish, plan_restore};
pub use schedule::{BackupDuty, due_duties, state_fingerprint};
pub use stack_restore::{StackWish, plan_stack_restore};
pub use state_choice::{choose_state_backup, earlier_state_backup};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
