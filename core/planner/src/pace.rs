//! Determines how long a new task is monitored before the next step.

use crate::slots::{ServiceView, SlotView};
use crate::strategy::Strategy;
use crate::timers::Timers;
use core::cell::OnceCell;
use swarm_model::{StoredSpec, Task, UpdateRules};
use swarm_services::{RESET_FAILURES_AFTER, has_update_config};

/// Without an `update_config`, a rollout does not wait for `monitor` between tasks. It watches the first task for this long …
const FIRST_TASK_MS: u64 = 2_500;
/// … and each further one for this long. A later failure still stops it, and the last task is watched for the whole `monitor`.
const FURTHER_TASK_MS: u64 = 1_000;

pub struct Pace<'t> {
    timers: &'t Timers,
    is_rollout: bool,
    pub rules: UpdateRules,
    pub is_side_by_side: bool,
    /// How long a task of a rollout runs before the next slot is replaced.
    between_tasks_ms: u64,
    spec: &'t StoredSpec,
    /// Read from the service's document when a drain first needs it.
    has_own_pace: OnceCell<bool>,
    /// The time until the earliest pending wait ends.
    pub due_in_ms: Option<u64>,
}

impl<'t> Pace<'t> {
    pub fn new(view: &ServiceView<'t>, timers: &'t Timers) -> Self {
        let service = view.service;
        let is_rollout = service.is_in_update();
        let strategy = is_rollout.then(|| Strategy::of(view.state, service));
        let rules = strategy.map_or(service.spec.update, |strategy| strategy.rules);
        let is_side_by_side = strategy.is_some_and(|strategy| strategy.is_side_by_side);
        let between_tasks_ms = match strategy {
            Some(strategy) if strategy.has_default_pace && !is_side_by_side => default_pace_ms(view),
            _ => rules.monitor_ms.max(rules.delay_ms),
        };
        let (spec, has_own_pace) = (&*service.spec, OnceCell::new());
        Self {
            timers,
            is_rollout,
            rules,
            is_side_by_side,
            between_tasks_ms,
            spec,
            has_own_pace,
            due_in_ms: None,
        }
    }

    /// True if the task has been running for this long. If it has to run longer, lowers `due_in_ms` to the remaining time.
    fn has_run_for(&mut self, task: &Task, duration_ms: u64) -> bool {
        let Some(left_ms) = self.timers.until_run_for(task, duration_ms) else { return false };
        if left_ms > 0 {
            self.wake_in(left_ms);
        }
        left_ms == 0
    }

    pub fn wake_in(&mut self, left_ms: u64) {
        self.due_in_ms = Some(self.due_in_ms.map_or(left_ms, |due_ms| due_ms.min(left_ms)));
    }

    /// True if the task has run, and been healthy, for `monitor`, and no site speaks against its version.
    pub fn is_stable(&mut self, task: &Task) -> bool {
        (task.was_good || self.has_run_for_monitor(task)) && !self.timers.site_findings().is_unproven
    }

    /// Like `is_stable`, but only the task's current container counts.
    pub fn has_run_for_monitor(&mut self, task: &Task) -> bool {
        has_finished_periodic_run(task) || self.has_run_for(task, self.rules.monitor_ms)
    }

    /// True if a task that has paused the last rollout has run well since.
    pub fn has_recovered(&mut self, task: &Task) -> bool {
        let duration_ms = u64::try_from(RESET_FAILURES_AFTER.as_millis()).unwrap_or(u64::MAX);
        (has_finished_periodic_run(task) || self.has_run_for(task, duration_ms))
            && !self.timers.site_findings().is_unproven
    }

    /// True if a drain or a rebalance may begin the next replacement while one starts beside its predecessor. That gives up no task, and a
    /// node with many tasks would otherwise take minutes. A service with its own settings gets those.
    pub fn may_overlap(&self) -> bool {
        let read = || self.rules != UpdateRules::default() || has_update_config(self.spec);
        !self.is_rollout && !*self.has_own_pace.get_or_init(read)
    }

    /// True if the next slot need not wait for this task. Outside of a rollout, it only holds up stops (see `unstable`).
    pub fn is_settled(&mut self, task: &Task) -> bool {
        if !self.is_rollout {
            return task.is_running() || has_been_tried(task);
        }
        let was_stable_before_exit = task.was_good && !task.is_running();
        was_stable_before_exit
            || has_finished_periodic_run(task)
            || self.has_run_for(task, self.between_tasks_ms)
    }
}

fn default_pace_ms(view: &ServiceView<'_>) -> u64 {
    let service = view.service;
    let live_tasks = view.wanted.iter().flat_map(SlotView::live);
    let new_tasks = live_tasks.filter(|task| task.version == service.version).take(2).count();
    if new_tasks > 1 { FURTHER_TASK_MS } else { FIRST_TASK_MS }
}

/// One successful run makes a periodic program stable, however short it was.
fn has_finished_periodic_run(task: &Task) -> bool {
    task.was_good && task.status.is_periodic()
}

/// True if a container of the task has exited, could not start, or waits for its data.
pub fn has_been_tried(task: &Task) -> bool {
    task.status.failures > 0 || task.status.exit_code.is_some() || task.status.data.missing.is_some()
}
