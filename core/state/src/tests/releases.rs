//! The history of a stack.

use super::builders::*;
use super::images::{add, image, remove, running, set_storage};
use super::quota::in_stack;
use super::secrets_and_configs::{file, used};
use super::services::*;
use crate::*;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

const SUCCEEDED: Option<ReleaseResult> = Some(ReleaseResult::Succeeded);

pub fn history_change(change: HistoryChange) -> Command {
    Command::ChangeHistory(ChangeHistory { stack: "stack0".into(), change }.into())
}

pub fn new_release(changed: &[&str], kept: &[&str]) -> NewRelease {
    let names = |names: &[&str]| -> Vec<DnsName> { names.iter().map(|text| name(text)).collect() };
    NewRelease {
        user: "ann".into(),
        message: String::new(),
        restores: None,
        changes: Vec::new(),
        changed: names(changed),
        kept: names(kept),
        orphans: Vec::new(),
        removed: Vec::new(),
    }
}

/// The service `s{n}` with the image `tag`.
pub fn app(n: u64, tag: u32) -> StoredSpec {
    StoredSpec { template: format!("{{\"image\":{tag}}}").into(), ..in_stack(0, n, 2) }
}

impl Log {
    /// Makes a release that creates or updates the service `n`.
    pub fn deploy_release(&mut self, n: u64, spec: StoredSpec, kept: &[&str]) {
        let begin = history_change(HistoryChange::Begin(new_release(&[spec.name.as_str()], kept)));
        let Reply::Release(number) = self.ask(begin) else { panic!("no release has begun") };
        let mut command =
            if self.state.service(&id(n)).is_some() { change(n, spec) } else { service(n, spec) };
        match &mut command {
            Command::CreateService(create) => create.release.number = Some(number),
            Command::UpdateService(update) => update.release.number = Some(number),
            _ => panic!(),
        }
        assert!(matches!(self.ask(command), Reply::Service { .. }));
    }

    pub fn end_rollout(&mut self, n: u64, verdict: Verdict) {
        self.ask(judge(n, self.state.service(&id(n)).unwrap().version, verdict));
    }

    fn deploy_stable(&mut self, spec: StoredSpec) {
        self.deploy_release(1, spec, &[]);
        self.end_rollout(1, Verdict::Good);
    }

    fn stack_release(&self, number: u32) -> &Release {
        self.state.history("stack0").unwrap().release(number).unwrap()
    }

    pub fn release_numbers(&self) -> Vec<u32> {
        self.state.history("stack0").unwrap().releases.iter().map(|release| release.number).collect()
    }
}

#[test]
fn release_keeps_the_requested_spec_after_an_automatic_rollback() {
    let mut log = Log::new();
    log.deploy_stable(app(1, 1));
    log.deploy_release(1, StoredSpec { login: Some(Arc::new(RegistryLogin("x".into()))), ..app(1, 2) }, &[]);
    log.end_rollout(1, Verdict::RollBack("a crash".into()));
    assert_eq!(log.stack_release(1).result, SUCCEEDED);
    assert!(matches!(log.stack_release(2).result, Some(ReleaseResult::Failed(_))));
    assert_eq!(*log.stack_release(2).services[&name("s1")].spec, app(1, 2));
    log.end_rollout(1, Verdict::Good);
    log.deploy_release(2, app(2, 1), &["s1"]);
    log.end_rollout(2, Verdict::Good);
    assert_eq!(log.stack_release(3).result, SUCCEEDED);
}

#[test]
fn scaling_and_restarts_keep_a_release_open_and_updates_do_not() {
    let mut log = Log::new();
    log.deploy_release(1, app(1, 1), &[]);
    log.ask(change(1, StoredSpec { mode: ServiceMode::Replicated { replicas: 3 }, ..app(1, 1) }));
    log.ask(change(1, StoredSpec { template: r#"{"image":1,"ForceUpdate":1}"#.into(), ..app(1, 1) }));
    assert_eq!(log.stack_release(1).result, None);
    log.end_rollout(1, Verdict::Accepted);
    assert_eq!(log.stack_release(1).result, SUCCEEDED);
    log.deploy_release(1, app(1, 2), &[]);
    log.ask(change(1, app(1, 3)));
    assert_eq!(log.stack_release(2).result, Some(ReleaseResult::Superseded));
}

#[test]
fn release_with_canaries_outlasts_a_release_of_another_service() {
    let mut log = Log::new();
    log.deploy_stable(app(1, 1));
    log.deploy_release(1, app(1, 2), &[]);
    let waiting = Arc::make_mut(log.state.tables.services.get_mut(&id(1)).unwrap());
    let container = waiting.container();
    waiting.gates.awaiting_promotion.insert(container);
    waiting.gates.canaries_stable_ms = Some(1);
    log.deploy_release(2, app(2, 1), &["s1"]);
    log.end_rollout(2, Verdict::Good);
    assert!([2, 3].iter().all(|number| log.state.awaits_promotion(log.stack_release(*number))));
    log.ask(Command::Promote(Promote { service: id(1), version: container }));
    log.end_rollout(1, Verdict::Good);
    assert!([2, 3].iter().all(|number| log.stack_release(*number).result == SUCCEEDED));
}

#[test]
fn last_successful_release_outlasts_many_abandoned_ones() {
    let mut log = Log::new();
    log.deploy_stable(app(1, 1));
    for _ in 0..11 {
        log.ask(history_change(HistoryChange::Begin(new_release(&["s1"], &[]))));
    }
    assert_eq!(log.release_numbers(), [1, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
    assert_eq!(log.stack_release(11).result, Some(ReleaseResult::Superseded));
}

#[test]
fn history_keeps_only_own_secrets_and_ends_with_its_stack() {
    let (mut log, kind) = (Log::new(), SecretOrConfigKind::Secret);
    log.ask(file(5, kind, "own", 7));
    log.ask(file(6, kind, "external", 7));
    Arc::make_mut(log.state.tables.files.get_mut(&id(5)).unwrap()).stack = Some("stack0".into());
    log.deploy_stable(StoredSpec { files: [used(kind, 5), used(kind, 6)].into(), ..app(1, 1) });
    log.deploy_stable(app(1, 2));
    log.ask(Command::RemoveFile { file: id(5) });
    let history = log.state.history("stack0").unwrap();
    assert_eq!((history.files.len(), history.file(1, kind, "own").unwrap().data.0.len()), (1, 7));
    log.ask(history_change(HistoryChange::Remove { number: 1 }));
    assert!(log.state.history("stack0").unwrap().files.is_empty());
    log.ask(Command::RemoveService { service: id(1) });
    assert!(log.state.history("stack0").is_none());
}

#[test]
fn releases_hold_images_up_to_half_of_the_storage() {
    let mut log = Log::new();
    set_storage(&mut log, 1000);
    for n in 1..=3 {
        log.ask(add(image(0, n, &[100 + n])));
        log.deploy_stable(running(n));
    }
    assert!(matches!(log.refused(remove(1, None)), Refusal::ImageOfRelease { number: 1, .. }));
    for n in 4..=7 {
        log.ask(add(image(0, n, &[100 + n])));
        log.deploy_stable(running(n));
    }
    assert_eq!(log.release_numbers(), [2, 3, 4, 5, 6, 7]);
    assert_eq!(log.ask(remove(1, None)), Reply::Done);
}

#[test]
fn release_that_cannot_fit_is_marked_and_drops_no_other() {
    let mut log = Log::new();
    log.deploy_stable(app(1, 1));
    let mut other = log.state.history("stack0").unwrap().clone();
    (other.stack, other.bytes) = ("stack1".into(), crate::limits::MAX_HISTORY_BYTES - 50_000);
    log.state.tables.histories.insert("stack1".into(), Arc::new(other));
    log.deploy_stable(StoredSpec { template: "x".repeat(60_000).into(), ..app(1, 2) });
    assert_eq!(log.release_numbers(), [1, 2]);
    assert!(log.stack_release(2).is_too_large && log.stack_release(2).result == SUCCEEDED);
}

#[test]
fn long_plan_is_cut_and_a_bad_message_is_rejected() {
    let mut log = Log::new();
    for message in ["a\u{1b}".to_string(), "x".repeat(MAX_RELEASE_MESSAGE_BYTES + 1)] {
        log.refused(history_change(HistoryChange::Begin(NewRelease {
            message,
            ..new_release(&["s1"], &[])
        })));
    }
    let changes = vec!["  a\nb".to_string(); 5000];
    log.ask(history_change(HistoryChange::Begin(NewRelease { changes, ..new_release(&["s1"], &[]) })));
    let lines = &log.stack_release(1).changes;
    assert_eq!(lines[0], "  a\\nb");
    assert_eq!(lines[lines.len() - 1], format!("… and {} more", 5001 - lines.len()));
}

#[test]
fn release_of_a_dead_client_is_abandoned_and_ends_with_its_stack() {
    let (mut log, kind) = (Log::new(), SecretOrConfigKind::Secret);
    log.ask(file(5, kind, "own", 7));
    Arc::make_mut(log.state.tables.files.get_mut(&id(5)).unwrap()).stack = Some("stack0".into());
    log.deploy_stable(StoredSpec { files: [used(kind, 5)].into(), ..app(1, 1) });
    log.ask(history_change(HistoryChange::Begin(new_release(&["s1"], &[]))));
    let release = log.stack_release(2);
    assert_eq!(release.abandoned_at(release.started_ms), None);
    assert_eq!(release.abandoned_at(u64::MAX), Some(&name("s1")));
    log.ask(Command::RemoveService { service: id(1) });
    log.ask(Command::RemoveFile { file: id(5) });
    assert!(log.state.history("stack0").is_none());
}
