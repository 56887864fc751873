//! Tests of the reversal of a failed transfer.

use super::*;
use swarm_model::Reversal::{Nothing, PortsAndRoutes, Recreation, Removal, Rollback};

/// `old` has made way for `new`, which has failed.
fn failed_transfer(holder: StepKind) -> Stack {
    let mut stack = Stack::default();
    stack.add("old", holder, Done).handback = Handback::Possible;
    stack.add("new", Deploy, failed()).handback = Handback::Possible;
    stack.steps[1].takes_from.push("old".into());
    stack
}

fn with_data(mut stack: Stack) -> Stack {
    stack.steps[1].takeover = Some(Takeover { predecessors: vec!["old".into()], may_be_shared: true });
    stack
}

fn reverses(step: usize, ways: &[Reversal]) -> Next {
    only(Action::HandBack(step, "new".into(), ways.into()))
}

fn ends() -> Next {
    Next::End(ReleaseResult::Failed("service new: a crash".into()))
}

#[test]
fn taker_keeps_a_port_only_while_a_task_serves_it() {
    let mut stack = failed_transfer(Remove);
    assert_eq!(stack.at(0), reverses(1, &[Removal, Nothing, PortsAndRoutes]));
    stack.service("new").has_stable_task = true;
    assert_eq!(stack.at(0), ends());
    stack.steps[1].undo = Undo::Done;
    assert_eq!(stack.at(0), reverses(1, &[Removal, Nothing, PortsAndRoutes]));
}

#[test]
fn holder_with_data_gets_its_ports_back_but_not_its_version() {
    let mut stack = failed_transfer(Deploy);
    stack.steps[1].handback = Handback::Done(Removal);
    assert_eq!(stack.at(0), reverses(0, &[Nothing, PortsAndRoutes]));
    stack.steps[0].rollback = GroupRollback::Follows;
    assert_eq!(stack.at(0), reverses(0, &[Rollback, Nothing, PortsAndRoutes]));
}

#[test]
fn data_returns_only_on_request_or_before_the_taker_starts() {
    let mut stack = with_data(failed_transfer(Remove));
    assert_eq!(stack.at(0), ends());
    stack.service("new").awaits_hook = true;
    assert_eq!(stack.at(0), reverses(1, &[Removal, Rollback]));
    stack.service("new").awaits_hook = false;
    stack.steps[1].rollback = GroupRollback::Asks;
    assert_eq!(stack.at(0), reverses(1, &[Removal, Rollback]));
}

#[test]
fn data_returns_only_after_the_taker_has_exited() {
    let mut stack = with_data(failed_transfer(Remove));
    stack.steps[1].handback = Handback::Done(Removal);
    assert_eq!(stack.at(0), reverses(0, &[Recreation]));
    for (is_reachable, expected) in [(true, Next::Watch), (false, reverses(0, &[]))] {
        stack.facts.leftovers.insert("new".into(), vec![TaskFacts { is_reachable, ..TaskFacts::default() }]);
        assert_eq!(stack.at(0), expected);
    }
}

#[test]
fn holder_that_rolls_back_takes_its_group_along() {
    let mut stack = Stack::default();
    stack.add_member("old", GroupRollback::Follows, Halted("new".into()));
    stack.add_member("worker", GroupRollback::Follows, Done);
    stack.steps[0].undo = Undo::Done;
    stack.steps[0].handback = Handback::Done(Rollback);
    assert_eq!(stack.at(0), only(Action::RollBack(1, "new".into())));
}

#[test]
fn global_taker_without_a_node_is_not_done() {
    let mut stack = failed_transfer(Remove);
    stack.steps[1].state = Running;
    *stack.service("new") =
        ServiceFacts { obstacle: Some("no suitable node".into()), ..ServiceFacts::default() };
    assert_eq!(stack.at(0), Next::Watch);
}
