//! Tests of the turns, the groups and the limits. The planner's simulation runs whole releases.

mod handback;

use crate::health::{STALL_MS, failure};
use crate::*;
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::StepKind::{Deploy, Keep, Prepare, Prune, Remove};
use swarm_model::StepState::{Done, Halted, Pending, Running, Skipped, Unchanged};
use swarm_model::*;

#[derive(Default)]
struct Stack {
    steps: Vec<ReleaseStep>,
    facts: StackFacts,
    patience: Patience,
}

impl Stack {
    /// Adds a step whose service wants one task, and has none.
    fn add(&mut self, name: &str, kind: StepKind, state: StepState) -> &mut ReleaseStep {
        self.facts.services.insert(name.into(), ServiceFacts { wanted: 1, ..ServiceFacts::default() });
        self.steps.push(ReleaseStep { state, ..ReleaseStep::new(name.into(), kind) });
        self.steps.last_mut().unwrap()
    }

    fn add_member(&mut self, name: &str, rollback: GroupRollback, state: StepState) {
        let step = self.add(name, Deploy, state);
        step.group = Some(0);
        step.rollback = rollback;
        step.undo = Undo::Possible;
        self.service(name).update = update(UpdatePhase::Updating);
    }

    fn service(&mut self, name: &str) -> &mut ServiceFacts {
        self.facts.services.get_mut(name).unwrap()
    }

    fn at(&mut self, now_ms: u64) -> Next {
        next(&self.steps, &self.facts, &mut self.patience, now_ms)
    }

    fn failure_at(&mut self, now_ms: u64) -> Option<FailureCause> {
        let Next::Act(actions) = self.at(now_ms) else { return None };
        let [Action::Mark(_, StepState::Failed(failure))] = actions.as_slice() else { return None };
        Some(failure.cause)
    }
}

fn after(service: &str, until: Until) -> Vec<StepWait> {
    vec![StepWait { service: service.into(), until, is_required: true }]
}

fn failed() -> StepState {
    StepState::Failed(failure(FailureCause::TaskFailed, "a crash"))
}

fn update(phase: UpdatePhase) -> Option<ServiceUpdate> {
    let message = "".into();
    Some(ServiceUpdate {
        restore_rules: None,
        phase,
        message,
        started_ms: 0,
        ended_ms: None,
        cause: None,
        started: None,
        completed_after: None,
    })
}

fn only(action: Action) -> Next {
    Next::Act(vec![action])
}

#[test]
fn release_fails_if_a_login_stays_unconfirmed_after_its_steps() {
    let mut stack = Stack::default();
    stack.facts.behind_on_logins.push("h2".into());
    stack.add("web", Deploy, Pending);
    assert_eq!(stack.at(0), only(Action::Take(0)));
    stack.steps[0].state = Done;
    assert_eq!([stack.at(60_000), stack.at(89_999)], [Next::Watch, Next::Watch]);
    assert!(matches!(stack.at(90_000), Next::End(ReleaseResult::Failed(error)) if error.ends_with("on h2")));
    stack.facts.behind_on_logins.clear();
    assert_eq!(stack.at(90_000), Next::End(ReleaseResult::Succeeded));
}

#[test]
fn dependency_holds_through_a_kept_service() {
    let mut stack = Stack::default();
    stack.add("web", Deploy, Running);
    stack.add("api", Keep, Unchanged).after = after("web", Until::Migrated);
    stack.add("worker", Deploy, Pending).after = after("api", Until::Migrated);
    stack.service("web").awaits_hook = true;
    assert_eq!(stack.at(0), Next::Watch);
    stack.service("web").awaits_hook = false;
    assert_eq!(stack.at(0), only(Action::Take(2)));
    stack.steps[0].state = failed();
    assert_eq!(stack.at(0), only(Action::Mark(2, Skipped("web".into()))));
    stack.steps[2].after[0].is_required = false;
    assert_eq!(stack.at(0), only(Action::Take(2)));
}

#[test]
fn late_failure_stops_a_prune_but_not_a_begun_rename() {
    let mut stack = Stack::default();
    stack.add("db", Deploy, failed());
    stack.add("old", Remove, Done).after = after("db", Until::Started);
    stack.add("new", Deploy, Pending).after =
        [after("db", Until::Started), after("old", Until::Finished)].concat();
    assert_eq!(stack.at(0), only(Action::Take(2)));
    stack.add("extra", Prune, Pending);
    assert_eq!(stack.at(0), only(Action::Mark(3, Skipped("db".into()))));
}

#[test]
fn group_rolls_back_only_if_asked_and_never_with_data() {
    let mut stack = Stack::default();
    stack.add_member("web", GroupRollback::Follows, failed());
    stack.add_member("worker", GroupRollback::Follows, Running);
    stack.add_member("store", GroupRollback::Never, Running);
    let halt = |index| Action::Mark(index, Halted("web".into()));
    let back = |index| Action::RollBack(index, "web".into());
    assert_eq!(stack.at(0), Next::Act(vec![halt(1), halt(2)]));
    stack.steps[1].rollback = GroupRollback::Asks;
    assert_eq!(stack.at(0), Next::Act(vec![back(0), back(1), halt(2)]));
}

#[test]
fn prepared_service_that_will_not_start_rolls_back() {
    for state in [Running, Done] {
        let mut stack = Stack::default();
        stack.add("web", Prepare, state).undo = Undo::Possible;
        stack.add("web", Deploy, Skipped("db".into()));
        stack.service("web").awaits_hook = true;
        assert_eq!(stack.at(0), only(Action::RollBack(0, "db".into())));
        stack.service("web").has_unproven_predecessor = true;
        assert_eq!(stack.at(0), only(Action::Mark(0, Halted("db".into()))));
    }
}

#[test]
fn failed_release_waits_for_its_rollback_but_not_for_canaries() {
    let mut stack = Stack::default();
    stack.add("web", Deploy, failed()).undo = Undo::Done;
    stack.service("web").update = update(UpdatePhase::RollingBack);
    assert_eq!(stack.at(0), Next::Watch);
    stack.service("web").update = update(UpdatePhase::Updating);
    stack.service("web").is_promotable = true;
    assert_eq!(stack.at(0), Next::End(ReleaseResult::Failed("service web: a crash".into())));
}

#[test]
fn rollback_of_a_namesake_does_not_reopen_a_removal() {
    let mut stack = Stack::default();
    stack.add("old", Remove, Done).undo = Undo::Done;
    assert_eq!(stack.at(0), Next::End(ReleaseResult::Succeeded));
}

#[test]
fn step_that_waits_for_a_daemon_does_not_stall() {
    let mut stack = Stack::default();
    stack.add("web", Deploy, Running);
    stack.service("web").obstacle = Some("waiting for swarmd".into());
    stack.service("web").awaits_daemon = true;
    assert_eq!([0, 2 * STALL_MS].map(|now_ms| stack.at(now_ms)), [Next::Watch, Next::Watch]);
}

#[test]
fn site_waits_for_its_backend_and_goes_back_with_its_group() {
    let mut stack = Stack::default();
    stack.add_member("site", GroupRollback::Never, Running);
    stack.add_member("worker", GroupRollback::Follows, Running);
    stack.service("site").obstacle = Some("waiting for app".into());
    stack.service("site").awaits_backend = true;
    assert_eq!([0, 2 * STALL_MS].map(|now_ms| stack.at(now_ms)), [Next::Watch, Next::Watch]);
    stack.service("site").failed_backend = Some("app".into());
    assert_eq!(stack.at(2 * STALL_MS), only(Action::RollBack(0, "app".into())));
    stack.steps[0].state = Halted("app".into());
    stack.steps[0].undo = Undo::Done;
    assert_eq!(stack.at(2 * STALL_MS), only(Action::RollBack(1, "app".into())));
}

#[test]
fn only_a_new_situation_restarts_the_stall_timer() {
    let mut stack = Stack::default();
    stack.add("web", Deploy, Running);
    assert_eq!(stack.at(0), Next::Watch);
    stack.service("web").obstacle = Some("no node".into());
    assert_eq!(stack.at(STALL_MS), Next::Watch);
    stack.service("web").obstacle = None;
    assert_eq!(stack.failure_at(2 * STALL_MS), Some(FailureCause::NoProgress));
    stack.facts.is_scheduling_paused = true;
    assert_eq!(stack.at(3 * STALL_MS), Next::Wait(ReleaseWait::SchedulingPaused));
}

#[test]
fn unchanged_service_that_is_down_counts_only_if_needed() {
    let mut stack = Stack::default();
    stack.add("db", Keep, Unchanged);
    stack.add("web", Deploy, Done);
    assert_eq!(stack.at(0), Next::End(ReleaseResult::Succeeded));
    stack.add("api", Deploy, Pending).after = after("db", Until::Started);
    assert_eq!(stack.at(0), Next::Watch);
    assert_eq!(stack.failure_at(STALL_MS), Some(FailureCause::DependencyDown));
}

#[test]
fn adopted_job_delays_only_the_steps_that_need_it() {
    let mut stack = Stack::default();
    stack.add("import", Keep, Running);
    stack.add("web", Deploy, Running);
    stack.add("worker", Deploy, Pending).after = after("import", Until::Finished);
    stack.add("old", Prune, Pending);
    stack.service("import").is_job = true;
    assert_eq!([stack.at(0), stack.at(60_000)], [Next::Watch, Next::Watch]);
    stack.steps[2].after = after("web", Until::Finished);
    assert_eq!(stack.at(60_000), only(Action::Mark(0, Unchanged)));
    stack.service("import").is_job = false;
    assert_eq!(stack.at(60_000), Next::Watch);
}

#[test]
fn scaling_to_zero_does_not_pass_for_a_migration() {
    let mut stack = Stack::default();
    stack.add("web", Deploy, Done);
    stack.add("worker", Deploy, Pending).after = after("web", Until::Migrated);
    *stack.service("web") = ServiceFacts { awaits_hook: true, ..ServiceFacts::default() };
    assert_eq!(stack.failure_at(0), Some(FailureCause::DependencyDown));
}

#[test]
fn global_successor_without_a_node_is_not_prepared() {
    let mut stack = Stack::default();
    stack.add("new", Prepare, Running);
    stack.add("old", Remove, Pending).after = after("new", Until::Converged);
    let obstacle = Some("no suitable node".into());
    *stack.service("new") =
        ServiceFacts { awaits_hook: true, awaits_start: true, obstacle, ..ServiceFacts::default() };
    assert_eq!(stack.at(0), Next::Watch);
    assert_eq!(stack.failure_at(STALL_MS), Some(FailureCause::NoSuitableNode));
}

#[test]
fn skipped_member_stops_its_group() {
    let mut stack = Stack::default();
    stack.add("cache", Deploy, failed());
    stack.add_member("web", GroupRollback::Asks, Running);
    stack.add("worker", Deploy, Skipped("cache".into())).group = Some(0);
    assert_eq!(stack.at(0), only(Action::RollBack(1, "cache".into())));
}

#[test]
fn nothing_makes_way_while_scheduling_is_paused() {
    let mut stack = Stack::default();
    stack.add("old", Remove, Pending);
    stack.facts.is_scheduling_paused = true;
    assert_eq!(stack.at(0), Next::Wait(ReleaseWait::SchedulingPaused));
}
