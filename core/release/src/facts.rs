//! The facts from which a release is decided. Both the replicated state and the API of every released manager provide them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{FailureReason, HookState, ServiceUpdate, TaskState, TaskStatus};

/// How long a service waits for the health of one on which it depends without a condition.
const COURTESY_MS: u64 = 10_000;
/// A database takes longer, and is not restarted in the meantime. Its status may change each minute, which begins the wait again.
const COURTESY_WITH_DATA_MS: u64 = 45_000;

#[derive(Debug, Clone, Default)]
pub struct StackFacts {
    /// By name.
    pub services: BTreeMap<String, ServiceFacts>,
    /// The tasks of the stack's removed services that have not exited, by the service's name.
    pub leftovers: BTreeMap<String, Vec<TaskFacts>>,
    pub is_scheduling_paused: bool,
    /// No service may change yet. Only the leader needs this.
    pub awaits_restore_point: bool,
    /// The hostnames of the edge nodes that have yet to confirm new logins. Only the leader needs this.
    pub behind_on_logins: Vec<String>,
}

/// The fields without a comment are those of [`swarm_model::Service`].
#[derive(Debug, Clone, Default)]
pub struct ServiceFacts {
    pub is_job: bool,
    pub is_scheduled: bool,
    /// 0 unless a schedule has a next run.
    pub next_run_ms: u64,
    pub is_good: bool,
    /// A task of the current version has been running for `monitor`. Only the leader needs this.
    pub has_stable_task: bool,
    pub update: Option<ServiceUpdate>,
    /// The number of tasks or completions that it should have.
    pub wanted: usize,
    /// The slots that have completed.
    pub completed: usize,
    /// The slots whose restart policy allows no further attempt.
    pub given_up: usize,
    /// From the restart policy; 0 for no limit.
    pub max_attempts: u64,
    pub awaits_hook: bool,
    /// True if the start is held, and no step of the hook is left to run.
    pub awaits_start: bool,
    /// The last one that has begun.
    pub hook: Option<HookFacts>,
    /// A step of this hook or of an earlier one has not exited.
    pub is_step_running: bool,
    pub awaits_promotion: bool,
    /// True if the canaries are stable.
    pub is_promotable: bool,
    /// Why the scheduler cannot place or start a task.
    pub obstacle: Option<String>,
    /// Says how a site has stopped working during the service's update.
    pub site_failure: Option<String>,
    /// The obstacle is a node without its daemon. The rollout outlasts that, so the release has to as well.
    pub awaits_daemon: bool,
    /// It is a site that keeps its old tasks until other steps have succeeded. Those have their own limits.
    pub awaits_backend: bool,
    /// The service whose failure has ended that wait. No task has run the site's new version.
    pub failed_backend: Option<String>,
    /// A version between the stable and the current one has run last, and may have migrated data. Only the leader needs this.
    pub has_unproven_predecessor: bool,
    pub has_volumes: bool,
    /// Some slots were down before the change, and do not count against it.
    pub may_lack_tasks: bool,
    /// Its new tasks run beside the old ones, and nothing need wait for the exit of those.
    pub is_side_by_side: bool,
    /// Those with a node, the most recently changed one last.
    pub tasks: Vec<TaskFacts>,
}

#[derive(Debug, Clone)]
pub struct HookFacts {
    /// It belongs to the current version.
    pub is_current: bool,
    pub state: HookState,
    /// The number of steps that have begun.
    pub begun: usize,
    pub steps: u32,
}

/// The fields without a comment are those of [`swarm_model::Task`].
#[derive(Debug, Clone, Default)]
pub struct TaskFacts {
    pub hostname: String,
    /// False while its node or the node's engine is down.
    pub is_reachable: bool,
    /// True if the task has not ended and its node is lost. `status` is then the last one that the node reported.
    pub is_lost: bool,
    /// It has the service's current version.
    pub is_current: bool,
    pub slot: u32,
    pub wanted: bool,
    pub status: TaskStatus,
    /// The time since its node last reported a change.
    pub status_age_ms: u64,
}

impl ServiceFacts {
    pub(crate) fn current(&self) -> impl DoubleEndedIterator<Item = &TaskFacts> {
        self.live().filter(|task| task.is_current)
    }

    /// The tasks that are wanted, and are not lost.
    pub(crate) fn live(&self) -> impl DoubleEndedIterator<Item = &TaskFacts> {
        self.tasks.iter().filter(|task| task.wanted && !task.is_lost)
    }

    /// The tasks that have not exited, and that its spec has no place for.
    pub(crate) fn outgoing(&self) -> impl Iterator<Item = &TaskFacts> {
        self.tasks
            .iter()
            .filter(|task| task.is_active() && !(task.is_current && task.wanted && self.wanted > 0))
    }

    /// A slot counts once, even while a task that has returned runs beside its replacement.
    pub(crate) fn running(&self) -> usize {
        let running = self.current().filter(|task| task.is_running());
        let (global, replicas): (Vec<_>, Vec<_>) = running.map(|task| task.slot).partition(|slot| *slot == 0);
        global.len() + BTreeSet::from_iter(replicas).len()
    }

    pub(crate) fn is_in_update(&self) -> bool {
        self.update.as_ref().is_some_and(|update| update.phase.is_open())
    }

    /// True if a rollout needs no operator to end. A restart can turn a rollback into an update with canaries.
    pub(crate) fn is_moving(&self) -> bool {
        self.is_in_update() && !self.is_promotable
    }

    /// True if a service that depends on this one without a condition may start. The wait for its health is only a courtesy, because the
    /// health check may need that very service.
    pub(crate) fn has_started<'t>(&self, mut tasks: impl Iterator<Item = &'t TaskFacts>) -> bool {
        let courtesy_ms = if self.has_volumes { COURTESY_WITH_DATA_MS } else { COURTESY_MS };
        tasks.any(|task| {
            task.is_running()
                || task.status.failure() == Some(FailureReason::Unhealthy)
                || (task.status.has_running_container() && task.status_age_ms >= courtesy_ms)
        })
    }

    /// True if it can serve those that depend on it, in whichever version.
    pub fn is_up(&self) -> bool {
        if self.is_job {
            return self.is_scheduled || self.completed >= self.wanted;
        }
        let is_working = |task: &TaskFacts| task.is_running() || task.is_between_runs();
        self.wanted == 0 || self.completed > 0 || self.live().any(is_working)
    }
}

impl TaskFacts {
    pub(crate) fn is_running(&self) -> bool {
        self.status.state == TaskState::Running
    }

    /// True if it has a container, or may get one.
    pub(crate) fn is_active(&self) -> bool {
        !self.status.state.is_final()
    }

    pub(crate) fn is_between_runs(&self) -> bool {
        self.status.state == TaskState::Starting && self.status.is_periodic()
    }
}
