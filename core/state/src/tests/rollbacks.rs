//! The target, the replica counts and the rules of a rollback.

use super::builders::*;
use super::quota::in_stack;
use super::releases::{history_change, new_release};
use super::services::*;
use crate::*;
use alloc::format;
use swarm_model::*;

fn app(tag: u32, replicas: u32) -> StoredSpec {
    StoredSpec { template: format!("{{\"image\":{tag}}}").into(), ..in_stack(0, 1, replicas) }
}

fn deploy(log: &mut Log, spec: StoredSpec) {
    log.deploy_release(1, spec, &[]);
    log.end_rollout(1, Verdict::Good);
}

fn deployed(specs: &[StoredSpec]) -> Log {
    let mut log = Log::new();
    for spec in specs {
        deploy(&mut log, spec.clone());
    }
    log
}

fn begin(log: &mut Log, restores: Option<u32>) {
    log.ask(history_change(HistoryChange::Begin(NewRelease { restores, ..new_release(&["s1"], &[]) })));
}

fn update(log: &mut Log, spec: StoredSpec, edit: fn(&mut UpdateService)) {
    let Command::UpdateService(mut update) = change(1, spec) else { panic!() };
    edit(&mut update);
    assert!(matches!(log.ask(Command::UpdateService(update)), Reply::Service { .. }));
}

fn undo(log: &mut Log) {
    log.ask(back(1));
    log.end_rollout(1, Verdict::Good);
}

fn target(log: &Log) -> Option<u32> {
    rollback_target(&log.state.history("stack0").unwrap().releases)
}

fn stored(log: &Log) -> &Service {
    log.state.service(&id(1)).unwrap()
}

#[test]
fn undone_release_is_no_target_until_it_is_restored() {
    let mut log = deployed(&[app(1, 2), app(2, 2)]);
    for expected in [1, 2, 1] {
        undo(&mut log);
        begin(&mut log, None);
        assert_eq!(target(&log), Some(expected));
    }
}

#[test]
fn target_differs_from_a_successful_latest_release_if_it_can() {
    assert_eq!(target(&deployed(&[app(1, 2), app(2, 2), app(2, 2)])), Some(1));
    assert_eq!(target(&deployed(&[app(1, 2), app(2, 2), app(2, 0)])), Some(2));
    assert_eq!(target(&deployed(&[app(1, 2), app(1, 2)])), Some(1));
}

#[test]
fn repeated_rollback_keeps_its_target_in_a_full_history() {
    let mut log = deployed(&[app(1, 2), app(2, 2)]);
    for _ in 0..=MAX_RELEASES {
        begin(&mut log, Some(1));
        assert_eq!(target(&log), Some(1));
    }
}

#[test]
fn automatic_rollback_keeps_only_the_count_of_an_operator() {
    for (scaled, replicas) in [(3, 2), (4, 4)] {
        let mut log = deployed(&[app(1, 2)]);
        log.deploy_release(1, app(2, 3), &[]);
        log.ask(change(1, app(2, scaled)));
        log.end_rollout(1, Verdict::RollBack("a crash".into()));
        assert_eq!(stored(&log).spec.mode, ServiceMode::Replicated { replicas });
    }
}

#[test]
fn rollback_after_scaling_undoes_the_count_and_no_release() {
    let mut log = deployed(&[app(1, 2), app(2, 2)]);
    log.ask(change(1, app(2, 4)));
    undo(&mut log);
    assert_eq!(*stored(&log).spec, app(2, 2));
    begin(&mut log, None);
    assert_eq!(target(&log), Some(2));
}

#[test]
fn stack_rollback_undoes_only_the_counts_of_releases() {
    // An operator scales to `before`, release 2 sets `released`, and the service now has `replicas`.
    for (before, released, replicas, expected) in
        [(2, 0, 0, Some(2)), (5, 0, 0, Some(5)), (5, 5, 5, None), (2, 3, 0, None), (0, 3, 3, Some(2))]
    {
        let mut log = deployed(&[app(1, 2)]);
        log.ask(change(1, app(1, before)));
        deploy(&mut log, app(2, released));
        let history = log.state.history("stack0").unwrap();
        let rescale = history.rollback_rescale(1, &name("s1"), ServiceMode::Replicated { replicas });
        assert_eq!(rescale.map(|rescale| rescale.to), expected, "{before} {released} {replicas}");
    }
}

#[test]
fn stack_rollback_follows_rollback_config_and_keeps_start_first() {
    let slow = UpdateRules { delay_ms: 60_000, order: UpdateOrder::StartFirst, ..UpdateRules::default() };
    let fast = UpdateRules { parallelism: 0, ..UpdateRules::default() };
    for (restores, rollback, document, expected) in [
        (Some(1), fast, r#"{"RollbackConfig":{"Order":"stop-first"}}"#, fast),
        (Some(1), fast, r#"{"RollbackConfig":{"Order":""}}"#, UpdateRules { order: slow.order, ..fast }),
        (Some(1), UpdateRules::default(), "{}", slow),
        (None, fast, "{}", slow),
    ] {
        let spec = StoredSpec { update: slow, rollback, document: document.into(), ..app(1, 2) };
        let mut log = deployed(&[spec.clone(), app(2, 2)]);
        begin(&mut log, restores);
        update(&mut log, spec, |update| update.release.is_rollback = true);
        assert_eq!(*stored(&log).update_rules(), expected);
        assert_eq!(stored(&log).is_restoring(), restores.is_some());
    }
}

#[test]
fn second_rollback_after_a_failed_release_goes_no_further() {
    let mut log = deployed(&[app(1, 1), app(2, 1)]);
    begin(&mut log, None);
    log.ask(history_change(HistoryChange::Fail { number: 3, reason: "failed".into() }));
    begin(&mut log, Some(2));
    update(&mut log, app(2, 1), |update| update.release.number = Some(4));
    assert_eq!(log.state.history("stack0").unwrap().releases[3].result, Some(ReleaseResult::Succeeded));
    assert_eq!(target(&log), Some(2));
}
