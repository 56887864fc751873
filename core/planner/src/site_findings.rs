//! Holds the conclusions from the rechecks of sites. `site_trial` draws them for a backend, and `joint_update` and
//! `backend_wait` for the site itself.

use alloc::string::String;
use alloc::vec::Vec;
use swarm_state::TaskChange;

/// The sites have to work for this long with only the new tasks.
pub const WATCH_MS: u64 = 5_000;
/// The time from the first failure until another one fails the version.
pub const LAST_TRY_MS: u64 = 45_000;
/// No event tells a service of another one's reports.
pub const POLL_MS: u64 = 100;

/// The default is for an update that no site can judge.
#[derive(Debug, Clone, Default)]
pub struct SiteFindings {
    pub due_in_ms: Option<u64>,
    pub changes: Vec<TaskChange>,
    /// Some site has yet to say what works, so the old tasks stay untouched.
    pub awaits_report: bool,
    /// The new tasks are the fallback of the old ones.
    pub is_withdrawn: bool,
    /// No new task is stable yet.
    pub is_unproven: bool,
    /// The old tasks may stop, but the rollout has to stay open.
    pub awaits_exits: bool,
    /// The old tasks have kept failing.
    pub is_old_broken: bool,
    /// The old tasks have been unable to reach a backend.
    pub was_old_cut_off: bool,
    /// Why the version has failed.
    pub failure: Option<String>,
}

impl SiteFindings {
    /// A service with a published port can be both a site and a backend.
    pub fn and(self, other: Self) -> Self {
        Self {
            due_in_ms: self.due_in_ms.into_iter().chain(other.due_in_ms).min(),
            changes: [self.changes, other.changes].concat(),
            awaits_report: self.awaits_report || other.awaits_report,
            is_withdrawn: self.is_withdrawn || other.is_withdrawn,
            is_unproven: self.is_unproven || other.is_unproven,
            awaits_exits: self.awaits_exits || other.awaits_exits,
            is_old_broken: self.is_old_broken || other.is_old_broken,
            was_old_cut_off: self.was_old_cut_off || other.was_old_cut_off,
            failure: self.failure.or(other.failure),
        }
    }
}
