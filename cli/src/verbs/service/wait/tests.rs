use super::*;
use swarm_model::UpdatePhase;
use swarm_proto::v1::TaskState;
use swarm_release::MAX_FAILURES;

fn service() -> v1::Service {
    v1::Service { version: 5, wanted: 2, ..Default::default() }
}

fn task(state: TaskState, failures: u32) -> v1::Task {
    let message = if failures > 0 { "task: non-zero exit (3)" } else { "" };
    let end = v1::AttemptEnd {
        failure: v1::FailureReason::ExitCode.into(),
        message: message.into(),
        ..Default::default()
    };
    let status = v1::TaskStatus {
        message: message.into(),
        last_attempt: (failures > 0).then_some(end),
        exit_code: (failures > 0).then_some(3),
        failures,
        output: "no licence".into(),
        ..Default::default()
    };
    let status = v1::TaskStatus {
        state: state.into(),
        output: if failures > 0 { status.output } else { String::new() },
        ..status
    };
    v1::Task { version: 5, wanted: true, node: "n".into(), status: Some(status), ..Default::default() }
}

fn of(service: &v1::Service, tasks: &[v1::Task]) -> Status {
    status(service, tasks, &nodes(v1::NodeState::Ready), &Baseline::default(), &mut Clock::default())
}

fn failure(status: Status) -> StepFailure {
    let Status::Failed(failure) = status else { panic!("{status:?}") };
    failure
}

#[test]
fn service_converges_when_it_is_stable_and_all_tasks_run() {
    let both = [task(TaskState::Running, 0), task(TaskState::Running, 0)];
    let good = v1::Service { is_good: true, ..service() };
    assert_eq!(of(&service(), &both), Status::Waiting("2 of 2 running".into()));
    assert_eq!(of(&good, &both), Status::Converged("2 of 2 running".into()));
    assert_eq!(of(&good, &both[..1]), Status::Waiting("1 of 2 running".into()), "it was scaled");
}

#[test]
fn task_without_its_image_is_said_to_pull_it() {
    let mut starting = [task(TaskState::Starting, 0)];
    assert_eq!(of(&service(), &starting), Status::Waiting("0 of 2 running: pulling the image".into()));
    starting[0].status.as_mut().unwrap().container = "c".into();
    assert_eq!(of(&service(), &starting), Status::Waiting("0 of 2 running".into()));
}

#[test]
fn periodic_task_counts_as_converged_between_runs() {
    let mut idle = task(TaskState::Starting, 0);
    idle.status.as_mut().unwrap().last_attempt =
        Some(v1::AttemptEnd { is_periodic: true, ..Default::default() });
    let good = v1::Service { is_good: true, ..service() };
    assert_eq!(of(&good, &[idle, task(TaskState::Running, 0)]), Status::Converged("1 of 2 running".into()));
}

fn nodes(state: v1::NodeState) -> Nodes {
    let status = Some(v1::NodeStatus { state: state.into(), ..Default::default() });
    let engine = Some(v1::Engine::default());
    Nodes::new(vec![v1::Node { id: "n".into(), hostname: "h1".into(), status, engine, ..Default::default() }])
}

#[test]
fn scaling_to_zero_ends_only_when_the_container_has_exited() {
    let (service, before) = (v1::Service { wanted: 0, ..service() }, Baseline::new(&service(), Vec::new()));
    let with = |wanted, state, node| {
        let task = v1::Task { slot: 1, wanted, ..task(state, 0) };
        status(&service, &[task], &nodes(node), &before, &mut Clock::default())
    };
    let stopping = Status::Waiting("0 of 0 running, 1 stopping".into());
    assert_eq!(with(true, TaskState::Starting, v1::NodeState::Ready), stopping);
    assert_eq!(with(false, TaskState::Running, v1::NodeState::Ready), stopping);
    assert_eq!(
        with(false, TaskState::Shutdown, v1::NodeState::Ready),
        Status::Converged("0 of 0 running".into())
    );
    let lost = with(false, TaskState::Running, v1::NodeState::Down);
    assert!(failure(lost).error.starts_with("1 container on h1 may still"));
}

#[test]
fn failures_before_the_command_count_only_with_a_new_one() {
    let before = Baseline::new(&service(), vec![task(TaskState::Starting, 9)]);
    for (failures, has_failed) in [(9, false), (10, true)] {
        let (mut service, mut tasks) = (service(), [task(TaskState::Starting, failures)]);
        before.hide_earlier_results(&mut service, &mut tasks);
        assert_eq!(matches!(of(&service, &tasks), Status::Failed(_)), has_failed);
        assert!(!before.had_failed(&service, &tasks));
    }
}

#[test]
fn job_is_known_by_its_mode() {
    let with = |document: &str| of(&v1::Service { document: document.into(), ..service() }, &[]);
    assert_eq!(with(r#"{"Mode": {"GlobalJob": {}}}"#), Status::Waiting("0 of 2 completed".into()));
    assert_eq!(
        with(r#"{"Mode":{"Global":{},"ReplicatedJob":null}}"#),
        Status::Waiting("0 of 2 running".into())
    );
}

#[test]
fn failure_names_the_node_and_the_last_log_lines() {
    let failing = [task(TaskState::Starting, MAX_FAILURES)];
    let StepFailure { error, details, .. } = failure(of(&service(), &failing));
    assert_eq!([error, details], ["task failed on h1: task: non-zero exit (3)", "no licence"]);
    let first = of(&service(), &[task(TaskState::Starting, 1)]);
    assert_eq!(
        first,
        Status::Waiting("0 of 2 running: task: non-zero exit (3); its output: no licence".into())
    );
}

#[test]
fn rollout_is_judged_by_its_phase_and_cause() {
    for (phase, cause, is_good) in [
        (UpdatePhase::RolledBack, RolloutCause::TaskFailed, false),
        (UpdatePhase::RolledBack, RolloutCause::Requested, true),
        (UpdatePhase::Paused, RolloutCause::NoSuitableNode, false),
        (UpdatePhase::Completed, RolloutCause::TaskFailed, false),
        (UpdatePhase::Completed, RolloutCause::Requested, true),
    ] {
        let message = "run the migration manually".to_owned();
        let update = v1::ServiceUpdate {
            phase: phase.to_string(),
            cause: cause.into(),
            message,
            ..Default::default()
        };
        let status = of(&v1::Service { update: Some(update), is_good, ..service() }, &[]);
        assert!(
            matches!((&status, is_good), (Status::Converged(_), true) | (Status::Failed(_), false)),
            "{phase:?} {cause:?}: {status:?}"
        );
    }
}

#[test]
fn next_step_depends_on_the_failure_and_the_rollout() {
    let help = |failure: v1::FailureReason, phase: RolloutPhase| {
        let mut failed = task(TaskState::Failed, 1);
        failed.status.as_mut().unwrap().last_attempt =
            Some(v1::AttemptEnd { failure: failure.into(), ..Default::default() });
        let update = Some(v1::ServiceUpdate { state: phase.into(), ..Default::default() });
        next_step(&v1::Service { update, previous: "{}".into(), ..service() }, &[failed])
    };
    let denied = help(v1::FailureReason::RegistryLogin, RolloutPhase::RolledBack);
    assert!(denied.contains("--with-registry-auth") && !denied.contains("rollback"), "{denied}");
    let not_started = help(v1::FailureReason::StartError, RolloutPhase::Paused);
    assert!(not_started.contains("service rollback") && !not_started.contains("logs"), "{not_started}");
    assert!(help(v1::FailureReason::ExitCode, RolloutPhase::Paused).contains("service logs"));
}

#[test]
fn next_step_for_an_image_of_the_cluster_names_no_registry() {
    let mut failed = task(TaskState::Failed, 1);
    failed.status.as_mut().unwrap().last_attempt =
        Some(v1::AttemptEnd { failure: v1::FailureReason::ImagePull.into(), ..Default::default() });
    let image = format!("cluster.invalid/web@sha256:{:064}", 1);
    let document = serde_json::json!({"TaskTemplate": {"ContainerSpec": {"Image": image}}}).to_string();
    assert!(next_step(&v1::Service { document, ..service() }, &[failed]).contains("image ls"));
}

#[test]
fn rollback_is_suggested_only_if_it_changes_the_container() {
    for has_other_container in [false, true] {
        let update = Some(v1::ServiceUpdate { state: RolloutPhase::Paused.into(), ..Default::default() });
        let rollback = Some(v1::RollbackTarget { document: "{}".into(), has_other_container });
        let service = v1::Service { update, rollback, previous: "{}".into(), ..service() };
        assert_eq!(next_step(&service, &[]).contains("rollback"), has_other_container);
        assert_eq!(undo_or_retry(&service).contains("rollback"), has_other_container);
    }
}

#[test]
fn scaling_during_a_paused_update_waits_only_for_its_own_slots() {
    let update = Some(v1::ServiceUpdate { state: RolloutPhase::Paused.into(), ..Default::default() });
    let paused = v1::Service { update, ..service() };
    let stable = |slot, state, failures| v1::Task {
        id: format!("t{slot}"),
        slot,
        version: 4,
        ..task(state, failures)
    };
    let old = vec![stable(1, TaskState::Running, 0), v1::Task { slot: 2, ..task(TaskState::Starting, 9) }];
    let before = Baseline::new(&paused, old.clone());
    let scaled = |wanted, added: &[v1::Task]| {
        let (mut service, mut tasks) =
            (v1::Service { wanted, ..paused.clone() }, [old.as_slice(), added].concat());
        before.hide_earlier_results(&mut service, &mut tasks);
        status(&service, &tasks, &nodes(v1::NodeState::Ready), &before, &mut Clock::default())
    };
    assert_eq!(scaled(3, &[]), Status::Waiting("1 of 3 running".into()));
    assert_eq!(scaled(3, &[stable(3, TaskState::Running, 0)]), Status::Converged("2 of 3 running".into()));
    let failed = scaled(3, &[stable(3, TaskState::Starting, MAX_FAILURES)]);
    assert!(failure(failed).error.starts_with("task failed"));
    assert_eq!(scaled(1, &[]), Status::Waiting("1 of 1 running, 1 stopping".into()));
}

fn with_hook(started: u64, state: v1::HookState, is_current: bool) -> v1::Service {
    let (jobs, error) = (vec!["j".into()], "exit code 3".into());
    let hook =
        v1::Hook { started, state: state.into(), is_current, steps: 2, jobs, error, ..Default::default() };
    let gates = v1::Gates { awaits_hook: is_current, hook: Some(hook), ..Default::default() };
    v1::Service { gates: Some(gates), ..service() }
}

#[test]
fn running_hook_names_its_step() {
    let service = with_hook(7, v1::HookState::Running, true);
    assert_eq!(of(&service, &[]), Status::Waiting("running pre_start step 1 of 2".into()));
}

#[test]
fn rollout_that_pauses_between_two_steps_fails_the_wait() {
    let update = v1::ServiceUpdate {
        phase: UpdatePhase::Paused.to_string(),
        message: "no suitable node".into(),
        ..Default::default()
    };
    let mut service = v1::Service { update: Some(update), ..with_hook(7, v1::HookState::Running, true) };
    hide_running_hook(&mut service);
    assert_eq!(failure(of(&service, &[])).error, "no suitable node");
}

#[test]
fn failed_hook_fails_a_new_service_and_one_that_was_rolled_back() {
    for is_current in [true, false] {
        let service = with_hook(7, v1::HookState::Failed, is_current);
        assert_eq!(failure(of(&service, &[])).cause, FailureCause::HookFailed);
        assert_eq!(after_failed_hook(&service, "swarmctl").contains("--force"), is_current);
    }
}

#[test]
fn earlier_hook_failure_counts_only_if_it_is_not_retried() {
    let failed = with_hook(7, v1::HookState::Failed, true);
    let before = Baseline::new(&failed, Vec::new());
    let after = |service: &v1::Service| {
        status(service, &[], &nodes(v1::NodeState::Ready), &before, &mut Clock::default())
    };
    assert!(failure(after(&failed)).error.contains("not retried"));
    assert!(matches!(after(&with_hook(7, v1::HookState::Failed, false)), Status::Waiting(_)));
    assert!(matches!(after(&v1::Service { wanted: 0, ..failed.clone() }), Status::Converged(_)));
    assert!(before.new_hook(&failed).is_none());
    assert!(before.new_hook(&with_hook(9, v1::HookState::Running, true)).is_some());
}

#[test]
fn stable_canaries_converge_once_added_slots_run() {
    let gates =
        v1::Gates { awaits_promotion: true, promotable_since_ms: 1, canaries: 1, ..Default::default() };
    let waiting = v1::Service { gates: Some(gates), ..service() };
    let tasks = [1, 2, 3].map(|slot| v1::Task { slot, ..task(TaskState::Running, 0) });
    let before = Baseline::new(&waiting, tasks[..2].to_vec());
    let after = |wanted, tasks: &[v1::Task]| {
        status(
            &v1::Service { wanted, ..waiting.clone() },
            tasks,
            &nodes(v1::NodeState::Ready),
            &before,
            &mut Clock::default(),
        )
    };
    assert_eq!(after(2, &tasks[..2]), Status::Converged("1 of 2 updated, waiting for promotion".into()));
    assert_eq!(after(3, &tasks[..2]), Status::Waiting("2 of 3 running".into()));
    assert_eq!(after(3, &tasks), Status::Converged("3 of 3 running".into()));
}

fn exited(number: u32, is_periodic: bool) -> v1::Task {
    let mut task = task(TaskState::Starting, 0);
    task.status.as_mut().unwrap().last_attempt =
        Some(v1::AttemptEnd { number, is_periodic, ..Default::default() });
    task
}

/// True if the wait ends because of the exits when nothing has changed for this long.
fn keeps_exiting(service: &v1::Service, tasks: &[v1::Task], waited: Duration) -> bool {
    let status = after(service, tasks, waited);
    matches!(status, Status::Failed(failure) if failure.cause == FailureCause::KeepsExiting)
}

fn after(service: &v1::Service, tasks: &[v1::Task], waited: Duration) -> Status {
    let mut clock = Clock::default();
    let nodes = nodes(v1::NodeState::Ready);
    status(service, tasks, &nodes, &Baseline::default(), &mut clock);
    clock.waited_ms = waited.as_millis().try_into().unwrap();
    status(service, tasks, &nodes, &Baseline::default(), &mut clock)
}

#[test]
fn wait_for_a_daemon_has_no_limit() {
    for awaits_daemon in [true, false] {
        let pending = v1::Task { awaits_daemon, ..task(TaskState::Pending, 0) };
        assert_eq!(matches!(after(&service(), &[pending], STALL_TIMEOUT), Status::Waiting(_)), awaits_daemon);
    }
}

#[test]
fn service_that_keeps_exiting_with_zero_ends_the_wait_with_the_remedy() {
    let tasks = [exited(8, false)];
    assert!(!keeps_exiting(&service(), &tasks, Duration::from_secs(10)));
    assert!(keeps_exiting(&service(), &tasks, Duration::from_secs(45)));
    assert!(next_step(&service(), &tasks).contains("restart: \"no\""));
}

#[test]
fn exits_that_can_still_converge_do_not_end_the_wait() {
    let document = r#"{"TaskTemplate": {"RestartPolicy": {"MaxAttempts": 8}}}"#.into();
    for (service, tasks) in [
        (service(), vec![exited(8, true)]),
        (service(), vec![exited(1, false)]),
        (service(), vec![exited(8, false), task(TaskState::Starting, 0)]),
        (v1::Service { is_good: true, ..service() }, vec![exited(8, false)]),
        (v1::Service { document, ..service() }, vec![exited(8, false)]),
    ] {
        assert!(!keeps_exiting(&service, &tasks, STALL_TIMEOUT), "{service:?} {tasks:?}");
    }
}

#[test]
fn only_a_wanted_task_of_another_version_on_a_lost_node_was_skipped() {
    let current = v1::Task { is_lost: true, ..task(TaskState::Running, 0) };
    let skipped = v1::Task { version: 4, ..current.clone() };
    let tasks = [
        current,
        v1::Task { wanted: false, ..skipped.clone() },
        v1::Task { is_lost: false, ..skipped.clone() },
        skipped.clone(),
    ];
    assert_eq!(outdated_on_lost_nodes(&service(), &tasks), [&skipped]);
}
