//! Tests of what a node does next for a task.

use super::*;
use swarm_spec::RestartCondition;

const SECOND: Duration = Duration::from_secs(1);

fn task() -> AssignedTask {
    let task = crate::testing::task("{}");
    AssignedTask { status: TaskStatus { since_ms: 7, ..task.status.clone() }, ..task }
}

fn container(id: &str, state: ContainerState) -> Container {
    Container { id: id.into(), state, output: "last log line".into(), ports: Vec::new(), lost_network: None }
}

fn ended(id: &str, exit_code: i32) -> Container {
    container(id, ContainerState::Ended { exit_code, cause: ExitCause::Process })
}

fn policy(condition: RestartCondition) -> RestartPolicy {
    RestartPolicy { condition, ..RestartPolicy::default() }
}

#[test]
fn failed_container_restarts_with_backoff() {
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
    let next =
        |container| TaskHistory::default().next(&task, &RestartPolicy::default(), Some(&container), SECOND);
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
fn restart_policy_decides_the_final_state() {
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
fn engine_restarts_use_up_no_attempts() {
    let policy = RestartPolicy { max_attempts: 1, ..RestartPolicy::default() };
    let mut history = TaskHistory::default();
    let mut end = |container| {
        let (_, status) = history.next(&task(), &policy, Some(&container), SECOND);
        (status.state, status.attempts, status.failures)
    };
    for id in ["a", "b", "c"] {
        let stopped = ContainerState::Ended { exit_code: 255, cause: ExitCause::EngineStopped };
        assert_eq!(end(container(id, stopped)), (TaskState::Starting, 0, 0));
    }
    assert_eq!(end(ended("d", 1)), (TaskState::Starting, 1, 1));
    assert_eq!(end(ended("e", 1)), (TaskState::Failed, 2, 2));
}

#[test]
fn only_attempts_within_the_window_count() {
    let policy = RestartPolicy { max_attempts: 1, window: 60_000_000_000, ..RestartPolicy::default() };
    let mut history = TaskHistory::default();
    let mut end = |id, second| history.next(&task(), &policy, Some(&ended(id, 1)), SECOND * second).1.state;
    assert_eq!(end("a", 1), TaskState::Starting);
    assert_eq!(end("b", 100), TaskState::Starting);
    assert_eq!(end("c", 130), TaskState::Failed);
}

/// The engine reports more about a container after it exits, and the managers' response takes a moment.
#[test]
fn a_finished_task_does_not_start_again_before_the_managers_know() {
    for exit_code in [0, 1] {
        let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::None));
        let end = history.next(&task(), &policy, Some(&ended("a", exit_code)), SECOND);
        for container in [Some(ended("a", exit_code)), None] {
            assert_eq!(history.next(&task(), &policy, container.as_ref(), SECOND * 2), end, "{exit_code}");
        }
    }
}

#[test]
fn unwanted_task_reports_shutdown_after_it_stops() {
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
    let policy = policy(RestartCondition::Any);
    let task = AssignedTask { wanted: false, hands_over: true, ..task() };
    let running = container("a", ContainerState::Running(Health::Healthy));
    for (stop_delay, end) in [(StopDelay::Fixed, SECOND * 3), (StopDelay::Acknowledgments, SECOND * 11)] {
        let mut history = TaskHistory { stop_delay, ..TaskHistory::default() };
        let mut action = |now| history.next(&task, &policy, Some(&running), now).0;
        assert_eq!(action(SECOND), Action::WaitUntil(end));
        assert_eq!(action(SECOND * 2), Action::WaitUntil(end));
        assert_eq!(action(end), Action::Stop);
    }
}

#[test]
fn last_task_of_a_route_stops_after_thirty_seconds_without_the_leader() {
    let running = container("a", ContainerState::Running(Health::Healthy));
    let task = AssignedTask { wanted: false, hands_over: true, ..task() };
    let mut history = TaskHistory { stop_delay: StopDelay::HeldRequests, ..TaskHistory::default() };
    let mut action =
        |second| history.next(&task, &RestartPolicy::default(), Some(&running), SECOND * second).0;
    action(1);
    assert_eq!(action(30), Action::WaitUntil(SECOND * 31));
    assert_eq!(action(31), Action::Stop);
}

#[test]
fn task_stops_only_when_the_leader_says_so() {
    let running = container("a", ContainerState::Running(Health::Healthy));
    let policy = RestartPolicy::default();
    let waiting = AssignedTask { wanted: false, hands_over: true, ..task() };
    let released = AssignedTask { hands_over: false, ..waiting.clone() };
    for (stop_delay, next_message) in [(StopDelay::Callers, 11), (StopDelay::OpenRequests, 31)] {
        let mut history = TaskHistory { stop_delay, ..TaskHistory::default() };
        let mut action = |task, second| history.next(task, &policy, Some(&running), SECOND * second).0;
        action(&waiting, 1);
        assert_eq!(action(&waiting, 3), Action::WaitUntil(SECOND * next_message));
        assert_eq!(action(&waiting, 600), Action::Wait);
        assert_eq!(action(&released, 601), Action::Stop);
    }
}

#[test]
fn backoff_keeps_growing_after_a_task_moves() {
    let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::Any));
    let task = AssignedTask { earlier_failures: 5, ..task() };
    let (action, status) = history.next(&task, &policy, Some(&ended("a", 3)), SECOND);
    assert_eq!((action, status.failures), (Action::WaitUntil(SECOND * 161), 1));
    assert_eq!(status.output, "last log line");
}

#[test]
fn waiting_for_a_network_is_not_a_failure() {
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
    assert_eq!(
        (action, status.failure()),
        (Action::WaitUntil(SECOND * 7), Some(FailureReason::ContainerRemoved))
    );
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
    assert_eq!(status.output, "last log line / health check: no answer");
}

#[test]
fn broken_container_fails_although_it_exits_with_zero() {
    let running = |health| container("a", ContainerState::Running(health));
    let disconnected = Container { lost_network: Some("back".into()), ..running(Health::Healthy) };
    for (broken, reason) in [
        (running(Health::Unhealthy), "unhealthy container"),
        (disconnected, "container was disconnected from network back"),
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
fn restart_limit_covers_containers_that_cannot_start() {
    let (mut history, task) = (TaskHistory::default(), task());
    let policy = RestartPolicy { max_attempts: 1, ..RestartPolicy::default() };
    let mut refuse = |now| {
        assert_eq!(history.next(&task, &policy, None, now).0, Action::Start);
        history.note_refusal(&task, &policy, (FailureReason::StartError, "no such file".into()), now);
        let (action, status) = history.next(&task, &policy, None, now);
        (action, status.state, status.message)
    };
    assert_eq!(refuse(SECOND), (Action::WaitUntil(SECOND * 6), TaskState::Starting, "no such file".into()));
    assert_eq!(refuse(SECOND * 6), (Action::Wait, TaskState::Failed, "no such file".into()));
}

#[test]
fn new_registry_login_is_tried_at_once() {
    let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::Any));
    let corrected = AssignedTask { login: Some(RegistryLogin("new".into()).into()), ..task() };
    let refusal = || (FailureReason::RegistryLogin, "denied".into());
    assert_eq!(history.next(&task(), &policy, None, SECOND).0, Action::Start);
    history.note_refusal(&task(), &policy, refusal(), SECOND);
    assert!(matches!(history.next(&task(), &policy, None, SECOND).0, Action::WaitUntil(_)));
    assert_eq!(history.next(&corrected, &policy, None, SECOND).0, Action::Start);
    history.note_refusal(&corrected, &policy, refusal(), SECOND);
    assert!(matches!(history.next(&corrected, &policy, None, SECOND).0, Action::WaitUntil(_)));
}

#[test]
fn held_task_gets_its_image_and_starts_when_released() {
    let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::None));
    let held = AssignedTask { is_held: true, ..task() };
    assert_eq!(history.next(&held, &policy, None, SECOND).0, Action::Prepare);
    history.note_refusal(&held, &policy, (FailureReason::ImagePull, "No such image".into()), SECOND);
    let (action, status) = history.next(&held, &policy, None, SECOND);
    assert_eq!((action, status.is_prepared, status.attempts), (Action::WaitUntil(SECOND * 6), false, 0));
    assert_eq!(history.next(&held, &policy, None, SECOND * 6).0, Action::Prepare);
    history.note_prepared(None);
    let (action, status) = history.next(&held, &policy, None, SECOND * 7);
    assert_eq!((action, status.is_prepared), (Action::Wait, true));
    assert_eq!(history.next(&task(), &policy, None, SECOND * 8).0, Action::Start);
}

#[test]
fn attempts_on_other_nodes_count() {
    let policy = RestartPolicy { max_attempts: 5, ..RestartPolicy::default() };
    let next = |earlier_attempts, container: Option<Container>| {
        let task = AssignedTask { earlier_attempts, ..task() };
        let (action, status) = TaskHistory::default().next(&task, &policy, container.as_ref(), SECOND);
        (action, status.state, status.attempts)
    };
    assert_eq!(next(5, None), (Action::Start, TaskState::Starting, 5));
    assert_eq!(next(5, Some(ended("a", 1))), (Action::Wait, TaskState::Failed, 6));
    assert_eq!(next(6, None), (Action::Wait, TaskState::Failed, 6));
}

#[test]
fn restarted_daemon_neither_forgets_an_exit_nor_counts_it_twice() {
    let policy = RestartPolicy { max_attempts: 1, ..RestartPolicy::default() };
    let (_, status) = TaskHistory::default().next(&task(), &policy, Some(&ended("a", 1)), SECOND);
    let (task, mut history) = (AssignedTask { status: status.clone(), ..task() }, TaskHistory::default());
    assert_eq!(history.next(&task, &policy, Some(&ended("a", 1)), SECOND).1, status);
    assert_eq!(history.next(&task, &policy, Some(&ended("b", 1)), SECOND * 9).1.state, TaskState::Failed);
}

#[test]
fn job_that_ends_before_its_stop_signal_is_complete() {
    let (job, policy) = (AssignedTask { is_job: true, ..task() }, policy(RestartCondition::OnFailure));
    let (unwanted, running) = (
        AssignedTask { wanted: false, ..job.clone() },
        container("a", ContainerState::Running(Health::Healthy)),
    );
    for (is_signaled, expected) in [(false, TaskState::Complete), (true, TaskState::Shutdown)] {
        let mut history = TaskHistory::default();
        history.next(if is_signaled { &unwanted } else { &job }, &policy, Some(&running), SECOND);
        assert_eq!(history.next(&unwanted, &policy, Some(&ended("a", 0)), SECOND).1.state, expected);
    }
}

#[test]
fn oom_kill_is_reported() {
    let killed = container("a", ContainerState::Ended { exit_code: 137, cause: ExitCause::OutOfMemory });
    let (_, status) = TaskHistory::default().next(&task(), &RestartPolicy::default(), Some(&killed), SECOND);
    assert_eq!(status.failure(), Some(FailureReason::OutOfMemory));
    assert_eq!(status.message, "task: non-zero exit (137): out of memory (OOM killed)");
}

#[test]
fn successful_run_of_a_periodic_program_clears_its_failures() {
    for (delay, expected) in [(Some(20_000_000_000), (true, 0)), (Some(0), (false, 1)), (None, (false, 1))] {
        let (mut history, policy) =
            (TaskHistory::default(), RestartPolicy { delay, ..RestartPolicy::default() });
        assert!(!history.next(&task(), &policy, Some(&ended("a", 1)), SECOND).1.is_periodic());
        let (_, status) = history.next(&task(), &policy, Some(&ended("b", 0)), SECOND * 30);
        assert_eq!((status.is_periodic(), status.failures), expected, "{delay:?}");
    }
}

#[test]
fn container_that_was_paused_while_starting_gets_its_start_period_again() {
    let interrupted = Health::Interrupted { start_period: SECOND * 60 };
    let last_step = |observations: &[(Health, u32)]| {
        let mut history = TaskHistory::default();
        let mut last = None;
        for (health, second) in observations {
            let running = container("a", ContainerState::Running(*health));
            let (action, status) =
                history.next(&task(), &RestartPolicy::default(), Some(&running), SECOND * *second);
            last = Some((action, status.state));
        }
        last.unwrap()
    };
    assert_eq!(last_step(&[(interrupted, 1)]), (Action::WaitUntil(SECOND * 541), TaskState::Starting));
    assert_eq!(
        last_step(&[(interrupted, 1), (interrupted, 100), (Health::Unhealthy, 103)]),
        (Action::WaitUntil(SECOND * 160), TaskState::Starting)
    );
    assert_eq!(last_step(&[(interrupted, 100), (Health::Unhealthy, 160)]).0, Action::Stop);
    assert_eq!(last_step(&[(interrupted, 1), (Health::Healthy, 2), (Health::Unhealthy, 9)]).0, Action::Stop);
}

#[test]
fn container_that_a_user_starts_again_follows_the_restart_policy() {
    let (mut history, policy) = (TaskHistory::default(), policy(RestartCondition::OnFailure));
    let running = container("a", ContainerState::Running(Health::Healthy));
    let mut next = |container: &Container| {
        let (action, status) = history.next(&task(), &policy, Some(container), SECOND);
        (action == Action::Stop, status.state)
    };
    assert_eq!(next(&ended("a", 143)), (false, TaskState::Starting));
    assert_eq!(next(&running), (false, TaskState::Running));
    assert_eq!(next(&ended("a", 0)), (false, TaskState::Complete));
    assert_eq!(next(&running), (true, TaskState::Complete));
}
