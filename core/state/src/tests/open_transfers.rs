//! Commands that would end a release while it transfers a port, or make it succeed without a running task.

use super::builders::*;
use super::release_runs::{deploy, keep, stack};
use super::releases::{app, history_change, new_release};
use super::services::*;
use crate::*;
use alloc::vec;
use swarm_model::*;

fn removal(n: u64, kind: StepKind) -> StagedStep {
    let kept = keep(n);
    let command = Some(Command::RemoveService { service: id(n) });
    StagedStep { step: ReleaseStep::new(kept.step.name.clone(), kind), command, ..kept }
}

fn taker(n: u64) -> StagedStep {
    let mut taker = deploy(n, app(n, 2));
    taker.step.takes_from.push("s3".into());
    taker
}

fn scale(n: u64, version: u32, replicas: u32) -> Command {
    change(n, StoredSpec { mode: ServiceMode::Replicated { replicas }, ..app(n, version) })
}

/// `s3` has been removed for `s1`, whose new version does not run yet.
fn half_moved(last: StagedStep) -> Log {
    let mut log = stack();
    log.ask(service(3, app(3, 1)));
    log.ask(log.planned(1, vec![removal(3, StepKind::Remove), taker(1), last]));
    log.ask(log.taking(0));
    log.ask(log.decided(RunStep::Mark { step: 0, from: StepState::Running, to: StepState::Done }));
    log.ask(log.taking(1));
    log
}

fn is_superseded(log: &Log) -> bool {
    log.state.history("stack0").unwrap().releases[0].result == Some(ReleaseResult::Superseded)
}

#[test]
fn commands_that_would_lose_the_way_back_are_rejected() {
    let mut log = half_moved(taker(2));
    let relabelled = change(1, StoredSpec { labels: Default::default(), ..app(1, 2) });
    let older_client = history_change(HistoryChange::Begin(new_release(&[], &[])));
    let fix = log.planned(2, vec![deploy(1, app(1, 3)), deploy(2, app(2, 3))]);
    for command in [scale(1, 2, 0), scale(2, 1, 0), relabelled, older_client, fix] {
        assert!(matches!(log.refused(command), Refusal::OpenTransfer { number: 1, .. }));
    }
    assert!(log.state.check_single_removal(log.state.service(&id(1)).unwrap()).is_err());
}

#[test]
fn open_transfer_outlasts_scaling_a_rollback_and_an_unrelated_removal() {
    let mut log = half_moved(keep(2));
    assert_eq!(log.state.check_single_removal(log.state.service(&id(2)).unwrap()), Ok(()));
    for command in [Command::RemoveService { service: id(2) }, scale(1, 2, 5), back(1)] {
        assert!(!matches!(log.ask(command), Reply::Refused(_)));
    }
    assert_eq!(log.open_run().steps[1].undo, Undo::Done);
}

#[test]
fn deploy_that_reverts_an_open_transfer_passes_its_rehearsal_and_commit() {
    let mut log = half_moved(taker(2));
    let entry = Entry { request: None, now_ms: log.now_ms, command: change(1, app(1, 1)) };
    assert!(matches!(rehearse(&mut log.state.clone(), &entry), Reply::Service { .. }));
    let holder = StagedStep { command: Some(service(3, app(3, 1))), ..deploy(3, app(3, 1)) };
    let stuck = log.planned(3, vec![deploy(1, app(1, 2)), keep(2), holder.clone()]);
    assert!(matches!(log.refused(stuck), Refusal::OpenTransfer { .. }));
    assert_eq!(log.ask(log.planned(2, vec![deploy(1, app(1, 1)), keep(2), holder])), Reply::Release(2));
}

#[test]
fn scaling_to_zero_supersedes_a_release_that_tries_the_service() {
    let mut log = stack();
    log.ask(log.planned(1, vec![deploy(1, app(1, 2)), deploy(2, app(2, 2))]));
    log.ask(log.taking(0));
    log.ask(scale(2, 1, 0));
    assert!(!is_superseded(&log));
    log.ask(scale(1, 2, 0));
    assert!(is_superseded(&log));
}

#[test]
fn no_service_gives_way_to_one_that_was_scaled_to_zero() {
    let mut queued = keep(1);
    queued.step.takes_from.push("s3".into());
    for (n, successor) in [(1, taker(1)), (1, queued), (4, keep(4))] {
        let mut log = stack();
        log.ask(service(3, app(3, 1)));
        log.ask(service(4, app(4, 1)));
        log.ask(log.planned(1, vec![successor, removal(3, StepKind::Prune)]));
        log.ask(scale(n, 1, 0));
        assert!(is_superseded(&log));
    }
}

#[test]
fn fix_inherits_a_move_although_it_also_gets_a_pruned_route() {
    let mut log = half_moved(removal(2, StepKind::Prune));
    let mut fix = deploy(1, app(1, 3));
    fix.step.takes_from.push("s2".into());
    assert_eq!(log.ask(log.planned(2, vec![fix, removal(2, StepKind::Prune)])), Reply::Release(2));
    assert_eq!(log.open_run().steps[1].takes_from, ["s2", "s3"]);
}

#[test]
fn move_to_a_service_that_runs_already_is_not_open() {
    let mut log = stack();
    let mut queued = keep(1);
    queued.step.takes_from.push("s2".into());
    log.ask(log.planned(1, vec![queued, deploy(2, app(2, 2))]));
    log.ask(log.taking(1));
    log.ask(change(2, app(2, 3)));
    assert!(is_superseded(&log));
}
