//! Times the wait for a container that runs but is not ready, whether it lacks its first health check or a probe.

use alloc::format;
use alloc::string::String;
use core::time::Duration;
use swarm_model::{AssignedTask, Readiness, TaskState};

/// Less than the ten minutes after which a rollout fails without knowing why.
pub(crate) const START_LIMIT: Duration = Duration::from_secs(9 * 60);
const MINUTE: Duration = Duration::from_secs(60);

/// Times are from the clock of `TaskHistory`.
pub(crate) struct StartWait {
    pub message: String,
    pub since: Duration,
    pub start_period: Duration,
    /// It never ends before the start period does.
    pub deadline: Option<Duration>,
    /// For a container that has missed the deadline.
    pub error: String,
}

impl StartWait {
    pub fn without_limit(message: String) -> Self {
        Self {
            message,
            since: Duration::ZERO,
            start_period: Duration::ZERO,
            deadline: None,
            error: String::new(),
        }
    }

    /// `is_unhealthy`: it has used up its retries, and was spared.
    pub fn for_health_check(since: Duration, start_period: Duration, is_unhealthy: bool) -> Self {
        let message = match is_unhealthy {
            true => "fails its health check, but keeps running because it may be migrating its data",
            false => "waiting for the first health check to pass",
        };
        Self {
            message: message.into(),
            since,
            start_period,
            deadline: Some(since + start_period + START_LIMIT),
            error: "the container has not passed its health check in time; fix the check, or set healthcheck.start_period for a slow start"
                .into(),
        }
    }

    pub fn end(&self) -> Option<Duration> {
        Some(self.deadline?.max(self.since + self.start_period))
    }

    /// The message, and when it changes or the wait ends. A new message counts as progress, so a rollout outlasts a long start period.
    pub fn at(&self, now: Duration) -> (String, Option<Duration>) {
        let waited = now.saturating_sub(self.since);
        if waited >= self.start_period || self.start_period <= MINUTE {
            return (self.message.clone(), self.end());
        }
        let minute = waited.as_secs() / MINUTE.as_secs() + 1;
        let next = self.since + self.start_period.min(Duration::from_secs(minute * MINUTE.as_secs()));
        (format!("{} (minute {minute} of the start period)", self.message), Some(next))
    }
}

/// What a task's runner knows about its container, and the engine does not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StartFindings {
    /// Also true if only the node's own check has passed so far.
    pub is_healthy: bool,
    pub has_passed_probes: bool,
    /// See [`crate::ProbeGate::has_regressed`].
    pub is_last_resort: bool,
}

impl StartFindings {
    /// The readiness of the task's endpoints. `findings` is `None` until a restarted daemon has inspected the container.
    pub fn readiness(
        findings: Option<Self>,
        of_container: Readiness,
        task: &AssignedTask,
        is_gated: bool,
    ) -> Readiness {
        let was_running = task.status.state == TaskState::Running;
        let recorded = Self {
            is_healthy: was_running && of_container == Readiness::Starting,
            has_passed_probes: was_running,
            is_last_resort: false,
        };
        let Self { is_healthy, has_passed_probes, is_last_resort } = findings.unwrap_or(recorded);
        let checked = match of_container {
            Readiness::Starting | Readiness::Unhealthy if is_healthy => Readiness::Ready,
            other => other,
        };
        // An unhealthy endpoint gets requests if no other is ready.
        match checked {
            Readiness::Ready | Readiness::Unhealthy if is_gated && !has_passed_probes => {
                if is_last_resort {
                    Readiness::Unhealthy
                } else {
                    Readiness::Starting
                }
            }
            other => other,
        }
    }
}
