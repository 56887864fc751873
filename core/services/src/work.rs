//! Decides what a node does next for one of its tasks, from what its engine says about the task's last container.

mod watch;

pub use watch::StartRules;

use crate::first_check::FirstCheck;
use crate::health::Health;
use crate::output::with_check_output;
use crate::probe_gate::ProbeGate;
use crate::restart::{AfterExit, Attempts, CountedAttempts, after_exit, is_periodic, is_used_up, pause};
use crate::stop_delay::StopDelay;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use swarm_model::{
    AssignedTask, AttemptEnd, DataStatus, FailureReason, Headroom, MissingData, PublishedPort, RegistryLogin,
    StartStatus, TaskState, TaskStatus,
};
use swarm_spec::RestartPolicy;
use watch::{Lateness, StartProgress};

/// After a container has run this long, its earlier failures no longer count.
pub const RESET_FAILURES_AFTER: Duration = Duration::from_secs(300);

/// The last container of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    pub id: String,
    pub state: ContainerState,
    /// Its last log lines if it has exited or [`TaskHistory::needs_log`], else the output of its last health check.
    pub output: String,
    /// The host ports that are mapped to it.
    pub ports: Vec<PublishedPort>,
    /// A task network from which the container was disconnected.
    pub lost_network: Option<String>,
}

impl Container {
    /// Why this running container has to be replaced.
    fn fault(&self, may_be_unhealthy: bool) -> Option<(FailureReason, String)> {
        match (&self.lost_network, &self.state) {
            (Some(network), _) => Some((
                FailureReason::NetworkLost,
                format!("container was disconnected from network {network}"),
            )),
            (None, ContainerState::Running(Health::Unhealthy)) if !may_be_unhealthy => {
                Some((FailureReason::Unhealthy, "unhealthy container".to_string()))
            }
            (None, _) => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerState {
    /// It has not started yet.
    Created,
    Running(Health),
    Ended {
        exit_code: i32,
        cause: ExitCause,
    },
}

/// What the engine knows about an exit, besides its code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExitCause {
    Process,
    /// The kernel has killed a process of the container for exceeding the memory limit.
    OutOfMemory,
    /// It was stopped together with the engine.
    EngineStopped,
    /// The engine could not run it, for this reason.
    Error(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Do nothing until something changes.
    Wait,
    WaitUntil(Duration),
    /// Pull the image, but start nothing.
    Prepare,
    /// Create a new container and start it.
    Start,
    Stop,
}

/// The state of a task that a node keeps in memory. After a restart of the daemon, it continues from the managers' record. Times are from
/// a monotonic clock.
#[derive(Debug, Clone, Default)]
pub struct TaskHistory {
    /// The task's `earlier_attempts` when they were taken over. `None` until the task has been seen.
    inherited: Option<u32>,
    attempts: CountedAttempts,
    /// Failures since the container was last stable.
    failures: u32,
    /// True once a container has run for `RESET_FAILURES_AFTER`, or has finished a periodic run. The failures of earlier tasks no longer
    /// count then.
    has_run_well: bool,
    last_attempt: Option<AttemptEnd>,
    /// The container that this node is stopping because it is broken, and why. Its exit is a failure, whatever its code.
    broken: Option<(String, FailureReason)>,
    /// When the current container was started, or first seen running.
    started: Option<Duration>,
    /// The end of the start period of a container that was paused before it was healthy.
    start_period_end: Option<Duration>,
    next_start: Option<Duration>,
    /// The login of the last attempt that could not start.
    refused_login: Option<Arc<RegistryLogin>>,
    is_prepared: bool,
    /// Why the task does not run.
    reason: String,
    output: String,
    exit_code: Option<i32>,
    /// The state in which the restart policy has left the task.
    result: Option<TaskState>,
    /// The final status of the task. The managers learn that a moment later, and until then nothing may start it again.
    end: Option<TaskStatus>,
    /// When the task was first seen running after it was told to stop.
    stopping_since: Option<Duration>,
    pub stop_delay: StopDelay,
    is_signaled: bool,
    data: DataStatus,
    pub probe_gate: ProbeGate,
    pub first_check: FirstCheck,
    pub start_rules: StartRules,
    start: StartProgress,
    headroom: Option<Headroom>,
}

impl TaskHistory {
    /// Call this when a container has been started.
    pub fn note_start(&mut self, now: Duration) {
        self.started = Some(now);
        self.next_start = None;
        self.data.missing = None;
    }

    /// Call this when the node has the image of a held task.
    pub fn note_prepared(&mut self, headroom: Option<Headroom>) {
        self.headroom = headroom;
        self.is_prepared = true;
        self.data.missing = None;
        self.next_start = None;
        self.reason.clear();
        // Failed pulls say nothing about the container.
        if self.exit_code.is_none() {
            self.failures = 0;
        }
    }

    /// Call this when something that the container needs is not there yet. That does not count as a task failure.
    pub fn note_wait(&mut self, reason: String, until: Duration) {
        self.reason = reason;
        self.next_start = Some(until);
        self.data.missing = None;
    }

    /// Like `note_wait`, for data without which the container must not start.
    pub fn note_missing_data(&mut self, missing: MissingData, until: Duration) {
        self.note_wait(missing.to_string(), until);
        self.data.missing = Some(missing);
    }

    /// Takes what `found` says about the anonymous volumes and bind mounts of the last container.
    pub fn note_data(&mut self, found: DataStatus) {
        self.data = DataStatus { missing: self.data.missing.take(), ..found };
    }

    /// True if `next` will report this container's last log lines.
    pub fn needs_log(&self, container: &Container) -> bool {
        self.is_new_end(container)
            || (self.start.container == container.id && self.start.lateness == Lateness::Late)
    }

    /// True if `next` will count this container's exit.
    pub fn is_new_end(&self, container: &Container) -> bool {
        let is_counted = self.last_attempt.as_ref().is_some_and(|attempt| attempt.container == container.id);
        // A user can start an exited container again.
        let has_run_again = self.started.is_some();
        matches!(container.state, ContainerState::Ended { .. }) && (!is_counted || has_run_again)
    }

    /// Call this when the image could not be pulled, or a container could not be created or started.
    pub fn note_refusal(
        &mut self,
        task: &AssignedTask,
        policy: &RestartPolicy,
        (failure, message): (FailureReason, String),
        now: Duration,
    ) {
        self.output.clear();
        self.data.missing = None;
        self.refused_login.clone_from(&task.login);
        // An earlier container may still be there, and its exit must not be counted again.
        let container =
            self.last_attempt.as_ref().map(|attempt| attempt.container.clone()).unwrap_or_default();
        self.end_attempt(Some(failure), message, container);
        if task.is_held {
            // The previous task still holds the slot, so this uses up none of the slot's attempts.
            self.next_start = Some(now + pause(policy, self.failures).max(Duration::from_secs(1)));
        } else {
            self.apply_policy(task, policy, now);
        }
    }

    /// The next action, and the status to report.
    pub fn next(
        &mut self,
        task: &AssignedTask,
        policy: &RestartPolicy,
        container: Option<&Container>,
        now: Duration,
    ) -> (Action, TaskStatus) {
        if task.status.state.is_final() {
            // The engine may have completed a start that was canceled.
            return (stop_if_running(container), task.status.clone());
        }
        if let Some(end) = &self.end {
            return (stop_if_running(container), end.clone());
        }
        self.continue_from_record(task, policy, now);
        let next_expiry = self.attempts.expire(policy, now);
        self.count_exit(task, policy, container, now);
        let running = container.filter(|container| matches!(container.state, ContainerState::Running(_)));
        let (action, state, message) = match (self.result, running) {
            (Some(state), _) => (Action::Wait, state, self.reason.clone()),
            (None, _) if !task.wanted => self.stop(task, running.is_some(), now),
            (None, Some(container)) => self.watch(task, container, next_expiry, now),
            (None, None) => self.start(task, policy, now),
        };
        let is_starting = running.is_some() && state == TaskState::Starting && task.wanted;
        let check_output = self
            .start
            .check_output
            .as_ref()
            .filter(|_| is_starting && self.start.lateness == Lateness::InTime);
        let status = TaskStatus {
            state,
            start: StartStatus {
                headroom: self.headroom.or(task.status.start.headroom),
                time_left_s: if is_starting && self.start.announced.0 == message {
                    self.start.announced.1
                } else {
                    0
                },
                ..self.probe_gate.findings()
            },
            message: if state == TaskState::Complete { String::new() } else { message },
            container: container.map(|container| container.id.clone()).unwrap_or_default(),
            exit_code: self.exit_code,
            output: check_output.unwrap_or(&self.output).clone(),
            ports: match running {
                Some(container) if state == TaskState::Running => container.ports.clone(),
                Some(_) | None => Vec::new(),
            },
            failures: self.failures,
            since_ms: task.status.since_ms,
            is_prepared: self.is_prepared,
            attempts: self.attempts.count(),
            last_attempt: self.last_attempt.clone(),
            data: DataStatus {
                missing: self.data.missing.clone().filter(|_| running.is_none() && !state.is_final()),
                ..self.data.clone()
            },
            has_exited_unattended: false,
        };
        self.end = state.is_final().then(|| status.clone());
        (action, status)
    }

    /// Takes over the counts in the managers' record: all of them on the first call, and later only a changed `earlier_attempts`.
    fn continue_from_record(&mut self, task: &AssignedTask, policy: &RestartPolicy, now: Duration) {
        match self.inherited {
            None => self.restore(task, policy, now),
            // A held task gets the final count of its predecessor when it is released.
            Some(inherited) if inherited != task.earlier_attempts => {
                self.attempts = CountedAttempts::inherited(task.earlier_attempts, now);
            }
            Some(_) => {}
        }
        self.inherited = Some(task.earlier_attempts);
    }

    fn restore(&mut self, task: &AssignedTask, policy: &RestartPolicy, now: Duration) {
        let recorded = &task.status;
        // Once the task has reported an attempt or a container, its own count includes those of its predecessors.
        let has_counted = recorded.attempts > 0 || !recorded.container.is_empty();
        self.attempts = CountedAttempts::inherited(
            if has_counted { recorded.attempts } else { task.earlier_attempts },
            now,
        );
        if self.started.is_none() && task.wanted && recorded.state == TaskState::Running {
            self.started = Some(now);
        }
        if self.last_attempt.is_none()
            && let Some(attempt) = &recorded.last_attempt
        {
            self.failures = recorded.failures;
            self.exit_code = recorded.exit_code;
            self.reason.clone_from(&attempt.message);
            self.output.clone_from(&recorded.output);
            self.next_start = Some(now + pause(policy, self.all_failures(task)));
            self.last_attempt = Some(attempt.clone());
        }
    }

    /// Counts the attempt if its container has exited or disappeared since the last call.
    fn count_exit(
        &mut self,
        task: &AssignedTask,
        policy: &RestartPolicy,
        container: Option<&Container>,
        now: Duration,
    ) {
        // After a restart of the daemon, a task that has to stop has no start time, and may have been signaled already.
        let may_have_signaled = self.is_signaled || self.started.is_none();
        let is_own_stop = !task.wanted && may_have_signaled;
        match container.map(|container| (container, &container.state)) {
            Some((container, ContainerState::Ended { exit_code, cause })) if self.is_new_end(container) => {
                self.exit_code = Some(*exit_code);
                self.forgive_after_long_run(now);
                let (failure, message) = self.judge_exit(container, *exit_code, cause);
                let is_early = self.started.is_none_or(|started| now < started + RESET_FAILURES_AFTER);
                // An early exit with 0 can fail a rollout, unless it is what the service is for.
                if failure.is_none()
                    && (!is_early || !task.wanted || task.is_job || is_periodic(policy, task.is_job))
                {
                    self.output.clear();
                }
                // An exit after the stop signal is not a failure, whatever its code.
                let failure = if self.is_signaled { None } else { failure };
                self.end_attempt(failure, message, container.id.clone());
            }
            None if self.started.is_some() && !is_own_stop => {
                self.forgive_after_long_run(now);
                self.output.clear();
                self.end_attempt(
                    Some(FailureReason::ContainerRemoved),
                    "container was removed".to_string(),
                    String::new(),
                );
            }
            _ => return,
        }
        if !is_own_stop {
            self.apply_policy(task, policy, now);
        }
    }

    /// Returns the failure, if the exit is one, and a message. Also records the output that explains the exit.
    fn judge_exit(
        &mut self,
        container: &Container,
        exit_code: i32,
        cause: &ExitCause,
    ) -> (Option<FailureReason>, String) {
        let broken = self.broken.take().filter(|(id, _)| *id == container.id).map(|(_, failure)| failure);
        // The same message as Docker's, because scripts look for it.
        let exit = format!("task: non-zero exit ({exit_code})");
        if matches!(cause, ExitCause::Process | ExitCause::OutOfMemory) {
            if let Some(failure) = broken {
                let check_output =
                    if failure == FailureReason::Unhealthy { self.output.as_str() } else { "" };
                self.output = with_check_output(&container.output, check_output);
                let has_own_code = exit_code != 0 && failure != FailureReason::NoHttpResponse;
                return (
                    broken,
                    if has_own_code { format!("{exit}: {}", self.reason) } else { self.reason.clone() },
                );
            }
            if exit_code == 0 {
                self.output.clone_from(&container.output);
                return (None, "exited with code 0, restarting".to_string());
            }
        }
        self.output.clone_from(&container.output);
        let (failure, message) = match cause {
            ExitCause::Process => (FailureReason::ExitCode, exit),
            ExitCause::OutOfMemory => {
                (FailureReason::OutOfMemory, format!("{exit}: out of memory (OOM killed)"))
            }
            ExitCause::EngineStopped => {
                self.output.clear();
                (FailureReason::EngineStopped, "container was stopped with the Docker engine".to_string())
            }
            ExitCause::Error(error) => (FailureReason::StartError, error.clone()),
        };
        (Some(failure), message)
    }

    fn end_attempt(&mut self, failure: Option<FailureReason>, message: String, container: String) {
        self.started = None;
        self.start_period_end = None;
        self.start = StartProgress::default();
        self.record_attempt(failure, message, container);
    }

    fn record_attempt(&mut self, failure: Option<FailureReason>, message: String, container: String) {
        let number = self.last_attempt.as_ref().map_or(0, |attempt| attempt.number).saturating_add(1);
        self.failures = self.failures.saturating_add(failure.is_some_and(FailureReason::is_own).into());
        self.reason.clone_from(&message);
        self.last_attempt = Some(AttemptEnd { number, failure, message, container, is_periodic: false });
    }

    /// Decides what follows the attempt that has just ended.
    fn apply_policy(&mut self, task: &AssignedTask, policy: &RestartPolicy, now: Duration) {
        let failure = self.last_attempt.as_ref().and_then(|attempt| attempt.failure);
        if failure.is_none_or(FailureReason::is_own) {
            self.attempts.add(policy, now);
        }
        let is_success = failure.is_none();
        if let Some(attempt) = &mut self.last_attempt
            && is_success
            && is_periodic(policy, task.is_job)
        {
            // A periodic run may be shorter than `RESET_FAILURES_AFTER`, so its success resets the failures instead.
            attempt.is_periodic = true;
            self.failures = 0;
            self.has_run_well = true;
        }
        let attempts = Attempts { ended: self.attempts.count().into(), failures: self.all_failures(task) };
        match after_exit(policy, task.is_job, is_success, attempts) {
            AfterExit::Complete => self.result = Some(TaskState::Complete),
            AfterExit::Failed => self.result = Some(TaskState::Failed),
            AfterExit::RestartAfter(pause) => self.next_start = Some(now + pause),
        }
    }

    /// Includes the failures of the tasks that this one has replaced.
    fn all_failures(&self, task: &AssignedTask) -> u32 {
        self.failures.saturating_add(if self.has_run_well { 0 } else { task.earlier_failures })
    }

    /// Resets the failure count if the container has run for `RESET_FAILURES_AFTER`. Returns the time of a reset that is still due.
    fn forgive_after_long_run(&mut self, now: Duration) -> Option<Duration> {
        let has_never_been_healthy = !self.start.container.is_empty() && !self.start.has_been_healthy;
        let is_starting = self.probe_gate.is_closed() || has_never_been_healthy;
        let forgiven_at = self.started.filter(|_| !is_starting)? + RESET_FAILURES_AFTER;
        if now >= forgiven_at {
            self.failures = 0;
            self.has_run_well = true;
        }
        (self.failures > 0).then_some(forgiven_at)
    }

    fn stop(&mut self, task: &AssignedTask, is_running: bool, now: Duration) -> (Action, TaskState, String) {
        if !is_running {
            let was_already_down = self.stopping_since.is_none();
            let has_failed = self.last_attempt.as_ref().is_some_and(|attempt| attempt.failure.is_some());
            if was_already_down && has_failed {
                return (Action::Wait, TaskState::Failed, self.reason.clone());
            }
            return (Action::Wait, TaskState::Shutdown, String::new());
        }
        let since = *self.stopping_since.get_or_insert(now);
        if task.hands_over
            && let Some((limit, message)) = self.stop_delay.stage(now.saturating_sub(since))
        {
            let action = limit.map_or(Action::Wait, |limit| Action::WaitUntil(since + limit));
            return (action, task.status.state, message.to_string());
        }
        self.is_signaled = true;
        (Action::Stop, task.status.state, "stopping".to_string())
    }

    fn start(
        &self,
        task: &AssignedTask,
        policy: &RestartPolicy,
        now: Duration,
    ) -> (Action, TaskState, String) {
        let failure = self.last_attempt.as_ref().and_then(|attempt| attempt.failure);
        // Another login may be able to pull the image, so it ends the backoff.
        let has_new_login =
            failure.is_some_and(FailureReason::is_missing_image) && task.login != self.refused_login;
        let starting = |action: Action| (action, TaskState::Starting, self.reason.clone());
        if let Some(at) = self.next_start
            && at > now
            && !has_new_login
        {
            return starting(Action::WaitUntil(at));
        }
        if task.is_held {
            return starting(if self.is_prepared { Action::Wait } else { Action::Prepare });
        }
        if self.last_attempt.is_none() && is_used_up(policy, self.attempts.count().into()) {
            let reason = "earlier tasks reached the restart policy's maximum number of attempts";
            return (Action::Wait, TaskState::Failed, reason.to_string());
        }
        starting(Action::Start)
    }
}

/// The next action, and the status to report, on a node that accepts no tasks. The node stops its tasks regardless of their desired state.
pub fn refuse_task(task: &AssignedTask, container: Option<&Container>) -> (Action, TaskStatus) {
    let (action, status) = (stop_if_running(container), task.status.clone());
    if status.state.is_final() {
        return (action, status);
    }
    let state = if action == Action::Stop { status.state } else { TaskState::Shutdown };
    (
        action,
        TaskStatus { state, message: "node does not accept tasks".to_string(), ports: Vec::new(), ..status },
    )
}

fn stop_if_running(container: Option<&Container>) -> Action {
    match container.map(|container| &container.state) {
        Some(ContainerState::Running(_)) => Action::Stop,
        _ => Action::Wait,
    }
}

#[cfg(test)]
mod tests;
