//! Decides when backups are due, which ones to keep, and what a restore does. `docs/development/design/backups.md` has the design.

mod callers;
mod outcome;
mod problems;
mod protected;
mod restore_plan;
mod retention;
mod schedule;

pub use crate::prerequisites::missing_prerequisite;
pub use callers::obstacle_to_stop;
pub use outcome::{Comeback, after_failed_attempt, comeback};
pub use problems::{BackupStanding, backup_standings, may_ping};
pub use protected::{Capture, captures, unprotected_volumes};
pub use restore_plan::{
    Replacement, RestoreError, RestoreWish, choose_state_backup, plan_replacement, plan_restore,
    shrinkage_warnings,
};
pub use retention::expired_backups;
pub use schedule::{BackupDuty, due_duties, state_fingerprint};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
