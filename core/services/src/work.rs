//! Decides what a node does next for one of its tasks, from what its engine says about the task's last container.

use crate::restart::{AfterExit, Attempts, after_exit};
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use swarm_model::{AssignedTask, PublishedPort, TaskState, TaskStatus};
use swarm_spec::RestartPolicy;

/// After a container has run this long, its earlier failures no longer count.
pub const RESET_FAILURES_AFTER: Duration = Duration::from_secs(300);
/// Within this time all nodes know that a task gets no new connections any more.
const HAND_OVER: Duration = Duration::from_secs(2);
const UNHEALTHY: &str = "unhealthy container";

/// The last container of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    pub id: String,
    pub state: ContainerState,
    /// The last output of a failed container, or the output of an unhealthy container's health check.
    pub output: String,
    /// The ports of the host that lead to it.
    pub ports: Vec<PublishedPort>,
    /// A network of the task from which somebody has disconnected it.
    pub lost_network: Option<String>,
}

impl Container {
    /// Why this running container has to be replaced.
    fn fault(&self) -> Option<String> {
        match (&self.lost_network, &self.state) {
            (Some(network), _) => Some(format!("its container was disconnected from network {network}")),
            (None, ContainerState::Running(Health::Unhealthy)) => Some(UNHEALTHY.to_string()),
            (None, _) => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerState {
    /// It has not started yet.
    Created,
    Running(Health),
    /// `error`: why the engine could not run it; empty if it has run.
    Ended {
        exit_code: i32,
        error: String,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// A container without a health check counts as healthy too.
    Healthy,
    /// It has not passed a health check yet.
    Starting,
    Unhealthy,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Do nothing until something changes.
    Wait,
    WaitUntil(Duration),
    /// Make a new container and start it.
    Start,
    Stop,
}

/// The state of a task that a node keeps in memory. Times are from a monotonic clock.
#[derive(Debug, Clone, Default)]
pub struct TaskHistory {
    /// Failures since the container last ran well.
    failures: u32,
    /// When containers have ended. Holds only the ends that count against the policy's limit.
    ends: VecDeque<Duration>,
    /// The container whose end has been counted.
    counted: String,
    /// The container that this node is stopping because it does not work. Its end is a failure, whatever its exit code.
    broken: Option<String>,
    started: Option<Duration>,
    next_start: Option<Duration>,
    /// Why the task does not run.
    reason: String,
    output: String,
    exit_code: Option<i32>,
    /// The final status of the task. The managers learn that a moment later, and until then nothing may start it again.
    end: Option<TaskStatus>,
    /// When the task stops, after others have taken over its connections.
    stops_at: Option<Duration>,
}

impl TaskHistory {
    /// Call this when a container has been started.
    pub fn note_start(&mut self, now: Duration) {
        (self.started, self.next_start) = (Some(now), None);
    }

    /// Call this when something that the container needs is not there yet. That is no failure of the task.
    pub fn note_wait(&mut self, reason: String, until: Duration) {
        (self.reason, self.next_start) = (reason, Some(until));
    }

    /// True if `next` will count the end of this container.
    pub fn is_new_end(&self, container: &Container) -> bool {
        matches!(container.state, ContainerState::Ended { .. }) && self.counted != container.id
    }

    /// Call this when a container could not be made or started.
    pub fn note_refusal(
        &mut self,
        task: &AssignedTask,
        policy: &RestartPolicy,
        reason: String,
        now: Duration,
    ) {
        self.reason = reason;
        self.output.clear();
        self.failures = self.failures.saturating_add(1);
        // The restart policy's condition and limit do not apply, because the container has never run.
        let never_ran = Attempts { ended: 0, ..self.all_attempts(task) };
        let endless = RestartPolicy { condition: Default::default(), ..policy.clone() };
        if let AfterExit::RestartAfter(pause) = after_exit(&endless, false, false, never_ran) {
            self.next_start = Some(now + pause);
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
        let status = |state, message: &str, history: &Self| TaskStatus {
            state,
            message: message.to_string(),
            container: container.map(|container| container.id.clone()).unwrap_or_default(),
            exit_code: history.exit_code,
            output: history.output.clone(),
            ports: match state {
                TaskState::Running => container.map(|container| container.ports.clone()).unwrap_or_default(),
                _ => Vec::new(),
            },
            failures: history.failures,
            since_ms: task.status.since_ms,
        };
        if task.status.state.is_final() {
            // The engine may have completed a start that was cancelled.
            return (stop_if_running(container), task.status.clone());
        }
        if let Some(end) = &self.end {
            return (Action::Wait, end.clone());
        }
        if let Some(container) = container
            && let ContainerState::Ended { exit_code, error } = &container.state
            && self.counted != container.id
        {
            let is_success = self.count_end(container, *exit_code, error, now);
            self.count_attempt(policy, now);
            if task.wanted {
                match after_exit(policy, task.is_job, is_success, self.all_attempts(task)) {
                    AfterExit::Complete => {
                        self.reason.clear();
                        let end = status(TaskState::Complete, "", self);
                        self.end = Some(end.clone());
                        return (Action::Wait, end);
                    }
                    AfterExit::Failed => {
                        let end = status(TaskState::Failed, &self.reason.clone(), self);
                        self.end = Some(end.clone());
                        return (Action::Wait, end);
                    }
                    AfterExit::RestartAfter(pause) => self.next_start = Some(now + pause),
                }
            }
        }
        // A container was started and has disappeared before its end was seen.
        if container.is_none() && task.wanted && self.started.is_some() {
            self.started = None;
            self.reason = "its container was removed".to_string();
            self.next_start = Some(now + policy.delay());
        }
        let state = container.map(|container| &container.state);
        match (task.wanted, state) {
            (false, Some(ContainerState::Running(_))) => {
                let stops_at = *self.stops_at.get_or_insert(now + HAND_OVER);
                if task.hands_over && now < stops_at {
                    let message = "others take over its connections";
                    return (Action::WaitUntil(stops_at), status(task.status.state, message, self));
                }
                (Action::Stop, status(task.status.state, "stopping", self))
            }
            // The task was failing, and had no running container when it was told to stop.
            (false, _) if self.stops_at.is_none() && self.failures > 0 => {
                (Action::Wait, status(TaskState::Failed, &self.reason.clone(), self))
            }
            (false, _) => (Action::Wait, status(TaskState::Shutdown, "", self)),
            (true, Some(ContainerState::Running(health))) => {
                self.broken = None;
                match (container.and_then(|container| Some((container, container.fault()?))), health) {
                    (Some((container, fault)), _) => {
                        (self.broken, self.reason) = (Some(container.id.clone()), fault);
                        self.output.clone_from(&container.output);
                        (Action::Stop, status(TaskState::Starting, &self.reason.clone(), self))
                    }
                    (None, Health::Starting) => {
                        let message = "waits for its first health check to pass";
                        (Action::Wait, status(TaskState::Starting, message, self))
                    }
                    (None, _) => (Action::Wait, status(TaskState::Running, "", self)),
                }
            }
            (true, _) => match self.next_start.filter(|at| *at > now) {
                Some(at) => (Action::WaitUntil(at), status(TaskState::Starting, &self.reason.clone(), self)),
                None => (Action::Start, status(TaskState::Starting, &self.reason.clone(), self)),
            },
        }
    }

    /// The attempts, including the failures of the task that this one has replaced.
    fn all_attempts(&self, task: &AssignedTask) -> Attempts {
        let failures = self.failures.saturating_add(task.earlier_failures);
        Attempts { ended: self.ends.len() as u64, failures }
    }

    fn count_attempt(&mut self, policy: &RestartPolicy, now: Duration) {
        if policy.max_attempts > 0 {
            let window = Duration::from_nanos(policy.window);
            self.ends.retain(|end| window.is_zero() || now.saturating_sub(*end) < window);
            self.ends.push_back(now);
        }
    }

    /// Returns true if the container has ended well.
    fn count_end(&mut self, container: &Container, exit_code: i32, error: &str, now: Duration) -> bool {
        self.counted.clone_from(&container.id);
        self.exit_code = Some(exit_code);
        let ran = self.started.take().map_or(Duration::ZERO, |started| now.saturating_sub(started));
        if ran >= RESET_FAILURES_AFTER {
            self.failures = 0;
        }
        let was_broken = self.broken.take().is_some_and(|id| id == container.id) && error.is_empty();
        if exit_code == 0 && error.is_empty() && !was_broken {
            self.reason = "ended well, and starts again".to_string();
            self.output.clear();
            return true;
        }
        self.failures = self.failures.saturating_add(1);
        // The output of the health check says more than that of the container, which was stopped.
        if !was_broken {
            self.output.clone_from(&container.output);
        }
        // The same message as Docker's, because scripts look for it.
        let exit = format!("task: non-zero exit ({exit_code})");
        self.reason = match error {
            "" if was_broken && exit_code == 0 => self.reason.clone(),
            "" if was_broken => format!("{exit}: {}", self.reason),
            "" => exit,
            error => error.to_string(),
        };
        false
    }
}

/// The next action, and the status to report, on a node that takes no tasks. It ends those that it has, whatever the managers want.
pub fn refuse_task(task: &AssignedTask, container: Option<&Container>) -> (Action, TaskStatus) {
    let (action, status) = (stop_if_running(container), task.status.clone());
    if status.state.is_final() {
        return (action, status);
    }
    let state = if action == Action::Stop { status.state } else { TaskState::Shutdown };
    (
        action,
        TaskStatus { state, message: "its node takes no tasks".to_string(), ports: Vec::new(), ..status },
    )
}

fn stop_if_running(container: Option<&Container>) -> Action {
    match container.map(|container| &container.state) {
        Some(ContainerState::Running(_)) => Action::Stop,
        _ => Action::Wait,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_spec::RestartCondition;

    const SECOND: Duration = Duration::from_secs(1);

    fn task() -> AssignedTask {
        let task = crate::testing::task("{}");
        AssignedTask { status: TaskStatus { since_ms: 7, ..task.status.clone() }, ..task }
    }

    fn container(id: &str, state: ContainerState) -> Container {
        Container { id: id.into(), state, output: "last words".into(), ports: Vec::new(), lost_network: None }
    }

    fn ended(id: &str, exit_code: i32) -> Container {
        container(id, ContainerState::Ended { exit_code, error: String::new() })
    }

    fn policy(condition: RestartCondition) -> RestartPolicy {
        RestartPolicy { condition, ..RestartPolicy::default() }
    }

    #[test]
    fn a_failed_container_starts_again_after_a_growing_pause() {
        let (mut history, task, policy) = (TaskHistory::default(), task(), policy(RestartCondition::Any));
        assert_eq!(history.next(&task, &policy, None, SECOND).0, Action::Start);
        history.note_start(SECOND);
        let running = container("a", ContainerState::Running(Health::Healthy));
        assert_eq!(history.next(&task, &policy, Some(&running), SECOND * 2).1.state, TaskState::Running);
        let (action, status) = history.next(&task, &policy, Some(&ended("a", 3)), SECOND * 3);
        assert_eq!((action, status.state), (Action::WaitUntil(SECOND * 8), TaskState::Starting));
        assert_eq!((status.message.as_str(), status.exit_code), ("task: non-zero exit (3)", Some(3)));
        assert_eq!(history.next(&task, &policy, Some(&ended("a", 3)), SECOND * 8).0, Action::Start);
        history.note_start(SECOND * 8);
        let (action, status) = history.next(&task, &policy, Some(&ended("b", 3)), SECOND * 9);
        assert_eq!((action, status.failures), (Action::WaitUntil(SECOND * 19), 2));
    }

    #[test]
    fn container_of_an_ended_task_is_stopped() {
        let status = TaskStatus { state: TaskState::Shutdown, ..task().status };
        let task = AssignedTask { wanted: false, status: status.clone(), ..task() };
        let next = |container| {
            TaskHistory::default().next(&task, &RestartPolicy::default(), Some(&container), SECOND)
        };
        assert_eq!(
            next(container("a", ContainerState::Running(Health::Healthy))),
            (Action::Stop, status.clone())
        );
        assert_eq!(next(ended("a", 137)), (Action::Wait, status));
    }

    #[test]
    fn node_that_takes_no_tasks_stops_them_and_starts_none() {
        let next = |container: Option<Container>| {
            let (action, status) = refuse_task(&task(), container.as_ref());
            (action, status.state)
        };
        let running = container("a", ContainerState::Running(Health::Healthy));
        assert_eq!(next(Some(running)), (Action::Stop, task().status.state));
        assert_eq!(next(Some(ended("a", 137))), (Action::Wait, TaskState::Shutdown));
        assert_eq!(next(None), (Action::Wait, TaskState::Shutdown));
    }

    #[test]
    fn the_policy_decides_how_a_task_ends_for_good() {
        for (condition, exit_code, expected) in [
            (RestartCondition::OnFailure, 0, TaskState::Complete),
            (RestartCondition::None, 0, TaskState::Complete),
            (RestartCondition::None, 1, TaskState::Failed),
            (RestartCondition::OnFailure, 1, TaskState::Starting),
        ] {
            let mut history = TaskHistory::default();
            let (_, status) = history.next(&task(), &policy(condition), Some(&ended("a", exit_code)), SECOND);
            assert_eq!(status.state, expected, "{condition:?} {exit_code}");
        }
    }

    #[test]
    fn only_attempts_within_the_window_count() {
        let policy = RestartPolicy { max_attempts: 1, window: 60_000_000_000, ..RestartPolicy::default() };
        let mut history = TaskHistory::default();
        let mut end =
            |id, second| history.next(&task(), &policy, Some(&ended(id, 1)), SECOND * second).1.state;
        assert_eq!(end("a", 1), TaskState::Starting);
        assert_eq!(end("b", 100), TaskState::Starting);
        assert_eq!(end("c", 130), TaskState::Failed);
    }

    /// The engine reports more about a container after its end, and the managers' answer takes a moment.
    #[test]
    fn a_finished_task_does_not_start_again_before_the_managers_know() {
        for exit_code in [0, 1] {
            let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::None));
            let end = history.next(&task(), &policy, Some(&ended("a", exit_code)), SECOND);
            for container in [Some(ended("a", exit_code)), None] {
                assert_eq!(
                    history.next(&task(), &policy, container.as_ref(), SECOND * 2),
                    end,
                    "{exit_code}"
                );
            }
        }
    }

    #[test]
    fn an_unwanted_task_stops_and_says_so_once_it_has() {
        let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::Any));
        let task = AssignedTask { wanted: false, ..task() };
        let running = container("a", ContainerState::Running(Health::Starting));
        assert_eq!(history.next(&task, &policy, Some(&running), SECOND).0, Action::Stop);
        let (action, status) = history.next(&task, &policy, Some(&ended("a", 143)), SECOND);
        assert_eq!((action, status.state, status.exit_code), (Action::Wait, TaskState::Shutdown, Some(143)));
        assert_eq!(history.next(&task, &policy, None, SECOND).1.state, TaskState::Shutdown);
    }

    #[test]
    fn a_task_stops_once_others_have_taken_over_its_connections() {
        let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::Any));
        let task = AssignedTask { wanted: false, hands_over: true, ..task() };
        let running = container("a", ContainerState::Running(Health::Healthy));
        let mut action = |now| history.next(&task, &policy, Some(&running), now).0;
        assert_eq!(action(SECOND), Action::WaitUntil(SECOND * 3));
        assert_eq!(action(SECOND * 2), Action::WaitUntil(SECOND * 3));
        assert_eq!(action(SECOND * 3), Action::Stop);
    }

    #[test]
    fn the_pauses_of_a_task_that_moved_go_on_to_grow() {
        let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::Any));
        let task = AssignedTask { earlier_failures: 5, ..task() };
        let (action, status) = history.next(&task, &policy, Some(&ended("a", 3)), SECOND);
        assert_eq!((action, status.failures), (Action::WaitUntil(SECOND * 161), 1));
        assert_eq!(status.output, "last words");
    }

    #[test]
    fn waiting_for_a_network_is_no_failure() {
        let (mut history, task, policy) = (TaskHistory::default(), task(), policy(RestartCondition::None));
        history.note_wait("the engine has no network front yet".into(), SECOND * 2);
        let (action, status) = history.next(&task, &policy, None, SECOND);
        assert_eq!((action, status.failures), (Action::WaitUntil(SECOND * 2), 0));
        assert!(status.message.contains("front"));
    }

    #[test]
    fn a_container_that_was_removed_starts_again_after_the_delay() {
        let (mut history, task, policy) = (TaskHistory::default(), task(), policy(RestartCondition::Any));
        history.note_start(SECOND);
        let running = container("a", ContainerState::Running(Health::Healthy));
        assert_eq!(history.next(&task, &policy, Some(&running), SECOND).0, Action::Wait);
        let (action, status) = history.next(&task, &policy, None, SECOND * 2);
        assert_eq!((action, status.failures), (Action::WaitUntil(SECOND * 7), 0));
        assert_eq!(history.next(&task, &policy, None, SECOND * 7).0, Action::Start);
    }

    #[test]
    fn a_task_that_has_to_stop_after_a_failure_keeps_the_reason() {
        let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::Any));
        assert_eq!(history.next(&task(), &policy, Some(&ended("a", 3)), SECOND).1.state, TaskState::Starting);
        let task = AssignedTask { wanted: false, ..task() };
        let (_, status) = history.next(&task, &policy, Some(&ended("a", 3)), SECOND * 2);
        assert_eq!((status.state, status.message.as_str()), (TaskState::Failed, "task: non-zero exit (3)"));
    }

    #[test]
    fn an_unhealthy_container_is_stopped_and_counts_as_failed() {
        let (mut history, task, policy) = (TaskHistory::default(), task(), policy(RestartCondition::Any));
        let unhealthy = container("a", ContainerState::Running(Health::Unhealthy));
        let unhealthy = Container { output: "no answer".into(), ..unhealthy };
        assert_eq!(history.next(&task, &policy, Some(&unhealthy), SECOND).0, Action::Stop);
        let (_, status) = history.next(&task, &policy, Some(&ended("a", 137)), SECOND);
        assert_eq!(status.message, "task: non-zero exit (137): unhealthy container");
        assert_eq!(status.output, "no answer", "that of the health check");
    }

    #[test]
    fn broken_container_fails_although_it_exits_with_zero() {
        let running = |health| container("a", ContainerState::Running(health));
        let disconnected = Container { lost_network: Some("back".into()), ..running(Health::Healthy) };
        for (broken, reason) in [
            (running(Health::Unhealthy), "unhealthy container"),
            (disconnected, "its container was disconnected from network back"),
        ] {
            let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::OnFailure));
            assert_eq!(history.next(&task(), &policy, Some(&broken), SECOND).0, Action::Stop);
            let (action, status) = history.next(&task(), &policy, Some(&ended("a", 0)), SECOND);
            assert_eq!(
                (action, status.message.as_str(), status.failures),
                (Action::WaitUntil(SECOND * 6), reason, 1)
            );
            let (_, status) = history.next(&task(), &policy, Some(&ended("b", 0)), SECOND * 9);
            assert_eq!(status.state, TaskState::Complete, "the next container is judged by itself");
        }
    }

    #[test]
    fn a_container_that_cannot_be_made_is_tried_again_whatever_the_policy_says() {
        let (mut history, task, policy) = (TaskHistory::default(), task(), policy(RestartCondition::None));
        history.note_refusal(&task, &policy, "No such image: nope".into(), SECOND);
        let (action, status) = history.next(&task, &policy, None, SECOND);
        assert_eq!((action, status.message.as_str()), (Action::WaitUntil(SECOND * 6), "No such image: nope"));
        assert_eq!(history.next(&task, &policy, None, SECOND * 6).0, Action::Start);
    }
}
