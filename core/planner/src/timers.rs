//! Measures how long tasks have run and how long a rollout has stalled.
//!
//! The times in records come from the wall clocks of several managers, which differ and can jump. So the leader measures on its own
//! steady clock, and uses a recorded time only for a task that was running before it first looked.

use crate::backend_wait::BackendWait;
use crate::copies::Copies;
use crate::joint_update::JointUpdate;
use crate::memory::MemoryReports;
use crate::site_findings::SiteFindings;
use crate::site_trial::SiteTrial;
use crate::slots::ServiceView;
use alloc::collections::BTreeMap;
use swarm_model::{JobRun, NodeId, Revision, Task, TaskId, TaskStatus};

/// A run may have succeeded while there was no leader. Its nodes get this long to report that to a new one.
const REPORT_GRACE_MS: u64 = 30_000;
/// A new leader watches the tasks of an unproven version for this long itself. Its clock may be ahead, and a task may have failed while
/// there was no leader.
const OWN_WATCH_MS: u64 = 5_000;

#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// Milliseconds since 1970.
    pub wall_ms: u64,
    /// From a clock that never jumps.
    pub steady_ms: u64,
}

/// When `reunion` has asked for the move of a task to a node, on the steady clock.
pub(crate) type AskedMoves = BTreeMap<(TaskId, NodeId), u64>;

/// The leader's timers for one service.
#[derive(Debug, Clone, Default)]
pub struct Timers {
    steady_ms: u64,
    tasks: BTreeMap<TaskId, Seen>,
    /// The last progress of the rollout, and when it was first seen.
    progress: Option<(Progress, u64)>,
    run: Option<SeenRun>,
    /// Since when the open run has been waiting only for lost nodes.
    lost_since_ms: Option<u64>,
    pub(crate) memory: MemoryReports,
    pub copies: Copies,
    pub(crate) asked_moves: AskedMoves,
    site_trial: SiteTrial,
    joint_update: JointUpdate,
    backend_wait: BackendWait,
    site_findings: SiteFindings,
}

#[derive(Debug, Clone, Copy)]
struct Seen {
    state: RunState,
    at_ms: u64,
    /// How long the task had been in that state by then.
    head_start_ms: u64,
    /// The part of a watch that the head start cannot replace.
    own_watch_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct SeenRun {
    id: Revision,
    at: Now,
}

/// A task's timer restarts when one of these changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RunState {
    is_running: bool,
    /// Nobody has seen a lost task run, so its watch begins again when its node returns.
    is_lost: bool,
    since_ms: u64,
    failures: u32,
}

impl RunState {
    fn of(view: &ServiceView<'_>, task: &Task) -> Self {
        let TaskStatus { since_ms, failures, .. } = task.status;
        Self { is_running: task.is_running(), is_lost: view.is_lost(task), since_ms, failures }
    }
}

/// Changes whenever a rollout gets further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    pub service: Revision,
    pub open_slots: usize,
    pub last_report: Revision,
}

impl Timers {
    /// For an explanation, which decides nothing and so has no watch to keep.
    pub(crate) fn from_records(view: &ServiceView<'_>) -> Self {
        let mut timers = Self::default();
        timers.observe(view, Now { wall_ms: view.now_ms, steady_ms: 0 });
        for seen in timers.tasks.values_mut() {
            seen.own_watch_ms = 0;
        }
        timers
    }

    pub(crate) fn observe(&mut self, view: &ServiceView<'_>, now: Now) {
        // Run times matter while a version has to prove that it is stable, in a slot where one task takes over from another, and for
        // a task that has just started.
        let is_judged = !view.service.is_good || view.service.is_in_update();
        let monitor_ms = view.service.spec.update.monitor_ms;
        let is_young = |task: &Task| match self.tasks.contains_key(&task.id) {
            true => self.has_changed(view, task) || self.until_run_for(task, monitor_ms) != Some(0),
            false => !task.is_running() || now.wall_ms.saturating_sub(task.status.since_ms) < monitor_ms,
        };
        let slots =
            view.wanted.iter().filter(|slot| is_judged || slot.tasks.len() > 1 || slot.live().any(is_young));
        let is_unproven = |task: &Task| is_judged && task.version == view.service.version && !task.was_good;
        let see = |task: &Task| {
            let state = RunState::of(view, task);
            let seen = match self.tasks.get(&task.id) {
                Some(seen) if seen.state == state => *seen,
                Some(_) => Seen { state, at_ms: now.steady_ms, head_start_ms: 0, own_watch_ms: 0 },
                None => Seen {
                    state,
                    at_ms: now.steady_ms,
                    head_start_ms: now.wall_ms.saturating_sub(task.status.since_ms),
                    own_watch_ms: if is_unproven(task) { OWN_WATCH_MS } else { 0 },
                },
            };
            (task.id, seen)
        };
        self.tasks = slots.flat_map(|slot| slot.live()).map(see).collect();
        self.steady_ms = now.steady_ms;
        self.memory.observe(view);
    }

    /// Only a plan of the leader calls this, after `observe`.
    pub(crate) fn observe_sites(&mut self, view: &ServiceView<'_>) {
        let as_backend = self.site_trial.observe(view, self.steady_ms);
        let as_site = self.joint_update.observe(view, self.steady_ms);
        self.site_findings = as_backend.and(as_site).and(self.backend_wait.observe(view, self.steady_ms));
    }

    pub(crate) fn site_findings(&self) -> &SiteFindings {
        &self.site_findings
    }

    fn has_changed(&self, view: &ServiceView<'_>, task: &Task) -> bool {
        self.tasks.get(&task.id).is_some_and(|seen| seen.state != RunState::of(view, task))
    }

    /// The time until a task has been running for `duration_ms`; 0 if it has. `None` if it is not running.
    pub(crate) fn until_run_for(&self, task: &Task, duration_ms: u64) -> Option<u64> {
        if !task.is_running() {
            return None;
        }
        // `observe` skips only tasks that nothing has to wait for.
        let Some(seen) = self.tasks.get(&task.id) else { return Some(0) };
        let left_when_seen_ms =
            duration_ms.saturating_sub(seen.head_start_ms).max(duration_ms.min(seen.own_watch_ms));
        Some(left_when_seen_ms.saturating_sub(self.steady_ms.saturating_sub(seen.at_ms)))
    }

    pub(crate) fn until_timeout(&mut self, run: &JobRun, timeout_ms: u64, now: Now) -> u64 {
        let seen = self.run.filter(|seen| seen.id == run.id).unwrap_or(SeenRun { id: run.id, at: now });
        self.run = Some(seen);
        let head_start_ms = seen.at.wall_ms.saturating_sub(run.started_ms);
        let left_when_seen_ms =
            timeout_ms.saturating_sub(head_start_ms).max(head_start_ms.min(REPORT_GRACE_MS));
        left_when_seen_ms.saturating_sub(now.steady_ms.saturating_sub(seen.at.steady_ms))
    }

    /// How long `is_lost` has been true without interruption.
    pub(crate) fn lost_for(&mut self, is_lost: bool) -> Option<u64> {
        self.lost_since_ms = is_lost.then_some(self.lost_since_ms.unwrap_or(self.steady_ms));
        Some(self.steady_ms.saturating_sub(self.lost_since_ms?))
    }

    /// Call this while there is no rollout, or while it waits for something that will end.
    pub(crate) fn reset_stall(&mut self) {
        self.progress = None;
    }

    /// How long the rollout has been at this point.
    pub(crate) fn stalled_for(&mut self, progress: Progress) -> u64 {
        let since_ms = match self.progress {
            Some((seen, since_ms)) if seen == progress => since_ms,
            _ => self.steady_ms,
        };
        self.progress = Some((progress, since_ms));
        self.steady_ms.saturating_sub(since_ms)
    }
}
