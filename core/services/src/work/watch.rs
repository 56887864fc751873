//! Watches a task's running container: it becomes ready, takes too long to start, or has to be replaced.

use super::{Action, Container, ContainerState, TaskHistory};
use crate::health::Health;
use crate::output::with_check_output;
use crate::start_wait::StartWait;
use alloc::string::String;
use core::time::Duration;
use swarm_model::{AssignedTask, FailureReason, TaskState};

/// These facts decide how long the node waits for the last container to become ready.
#[derive(Debug, Clone, Copy, Default)]
pub struct StartRules {
    /// The container may be migrating its data, so the node does not stop it for a slow start.
    pub holds_data: bool,
    pub start_period: Duration,
}

/// How far the last container has come.
#[derive(Debug, Clone, Default)]
pub(super) struct StartProgress {
    pub(super) container: String,
    pub(super) has_been_healthy: bool,
    /// The output of the health check when that used up its retries.
    pub(super) check_output: Option<String>,
    pub(super) lateness: Lateness,
    /// The last message, and the seconds that were left when it was new. A countdown would cost a report each second.
    pub(super) announced: (String, u32),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Lateness {
    #[default]
    InTime,
    /// The next step has the log lines for the report.
    Late,
    Reported,
}

impl TaskHistory {
    /// `next_expiry` is when the attempt count next drops, which the managers need to know.
    pub(super) fn watch(
        &mut self,
        task: &AssignedTask,
        container: &Container,
        next_expiry: Option<Duration>,
        now: Duration,
    ) -> (Action, TaskState, String) {
        let started = *self.started.get_or_insert(now);
        self.broken = None;
        self.note_health(task, container);
        let start_period_end = self.repeat_start_period(&container.state, now);
        let is_spared = self.start_rules.holds_data && !self.start.has_been_healthy;
        if let Some((failure, mut reason)) = container.fault(start_period_end.is_some() || is_spared) {
            if failure == FailureReason::Unhealthy && task.has_safe_defaults && !self.start.has_been_healthy {
                reason.push_str(" (set healthcheck.start_period for a slow start)");
            }
            return self.stop_broken(container, failure, reason);
        }
        // A restart does not help a program that runs, and only does less than before.
        let may_stop = !self.start_rules.holds_data && !self.probe_gate.has_regressed();
        let (action, state, message) = match self.probe_gate.wait(self.all_failures(task)) {
            Some(wait) if may_stop && wait.end().is_some_and(|end| end <= now) => {
                return self.stop_broken(container, FailureReason::NoHttpResponse, wait.error);
            }
            Some(wait) => self.wait_for_start(container, &wait, now),
            None if container.state == ContainerState::Running(Health::Healthy) => {
                (Action::Wait, TaskState::Running, String::new())
            }
            None => {
                let is_unhealthy = is_spared && self.start.check_output.is_some();
                let wait = StartWait::for_health_check(started, self.start_rules.start_period, is_unhealthy);
                self.wait_for_start(container, &wait, now)
            }
        };
        let start_due = if let Action::WaitUntil(at) = action { Some(at) } else { None };
        let next_reset = self.forgive_after_long_run(now);
        let wake_at = [next_reset, next_expiry, start_period_end, start_due].into_iter().flatten().min();
        (wake_at.map_or(Action::Wait, Action::WaitUntil), state, message)
    }

    fn note_health(&mut self, task: &AssignedTask, container: &Container) {
        if self.start.container != container.id {
            // The managers' record outlives the daemon.
            let has_been_healthy =
                task.status.state == TaskState::Running && task.status.container == container.id;
            self.start = StartProgress {
                container: container.id.clone(),
                has_been_healthy,
                ..StartProgress::default()
            };
        }
        match container.state {
            ContainerState::Running(Health::Healthy) => {
                self.start.has_been_healthy = true;
                self.start.check_output = None;
            }
            ContainerState::Running(Health::Unhealthy)
                if self.start_rules.holds_data && !self.start.has_been_healthy =>
            {
                self.start.check_output.get_or_insert_with(|| container.output.clone());
            }
            _ => {}
        }
    }

    /// A container that misses its deadline counts as failed once, and keeps running.
    fn wait_for_start(
        &mut self,
        container: &Container,
        wait: &StartWait,
        now: Duration,
    ) -> (Action, TaskState, String) {
        let (message, wake_at) = wait.at(now);
        let left = wait.end().map(|end| end.saturating_sub(now));
        match self.start.lateness {
            Lateness::InTime if left == Some(Duration::ZERO) => {
                self.start.lateness = Lateness::Late;
                (Action::WaitUntil(now), TaskState::Starting, message)
            }
            Lateness::InTime => {
                if self.start.announced.0 != message {
                    let seconds = left.map_or(0, |left| left.as_secs().try_into().unwrap_or(u32::MAX));
                    self.start.announced = (message.clone(), seconds);
                }
                (wake_at.map_or(Action::Wait, Action::WaitUntil), TaskState::Starting, message)
            }
            Lateness::Late => {
                self.start.lateness = Lateness::Reported;
                self.output = with_check_output(
                    &container.output,
                    self.start.check_output.as_deref().unwrap_or_default(),
                );
                // An attempt that names its container has ended.
                self.record_attempt(Some(FailureReason::StartTimeout), wait.error.clone(), String::new());
                (Action::Wait, TaskState::Starting, self.reason.clone())
            }
            Lateness::Reported => (Action::Wait, TaskState::Starting, self.reason.clone()),
        }
    }

    fn stop_broken(
        &mut self,
        container: &Container,
        failure: FailureReason,
        reason: String,
    ) -> (Action, TaskState, String) {
        self.broken = Some((container.id.clone(), failure));
        self.reason.clone_from(&reason);
        self.output.clone_from(&container.output);
        (Action::Stop, TaskState::Starting, reason)
    }

    /// The engine ignores the start period after a pause, so it begins again here. Returns its end if it excuses an unhealthy container.
    fn repeat_start_period(&mut self, state: &ContainerState, now: Duration) -> Option<Duration> {
        self.start_period_end = match state {
            ContainerState::Running(Health::Unhealthy) => {
                return self.start_period_end.filter(|end| *end > now);
            }
            ContainerState::Running(Health::Interrupted { start_period }) => Some(now + *start_period),
            _ => None,
        };
        None
    }
}
