//! Tests what a stack's history records about the logins of its routes.

use super::builders::*;
use super::release_runs::{deploy, keep, stack};
use super::releases::{app, history_change};
use super::secrets_and_configs::file;
use super::services::*;
use crate::*;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

const OPEN: &str = "a.test:80";
const LOGIN: &str = "host=a.test,target=80,basic_auth=users";

fn document() -> Arc<str> {
    format!(r#"{{"Labels":{{"{STACK_LABEL}":"stack0"}}}}"#).into()
}

fn routed(route: &str) -> StoredSpec {
    StoredSpec { routes: vec![route.parse().unwrap()], ..app(1, 1) }
}

fn new_users(data: &str) -> Command {
    let data = Some(SecretOrConfigData(data.into()).into());
    Command::UpdateFile(UpdateFile {
        file: id(5),
        document: document(),
        data,
        if_revision: None,
        deferred: Vec::new(),
    })
}

/// `s1` has this route from a release that has succeeded.
fn serving(route: &str) -> Log {
    let mut log = stack();
    let Command::CreateFile(users) = file(5, SecretOrConfigKind::Secret, "users", 1) else { panic!() };
    log.ask(Command::CreateFile(CreateFile { document: document(), ..users }));
    log.ask(new_users("first"));
    log.ask(log.planned(1, vec![deploy(1, routed(route))]));
    log.ask(log.taking(0));
    log.end_rollout(1, Verdict::Good);
    log.ask(log.decided(RunStep::End(ReleaseResult::Succeeded)));
    log
}

fn behind(log: &Log) -> Vec<NodeId> {
    log.state.nodes_behind_on_logins("stack0").iter().map(|node| node.id).collect()
}

#[test]
fn release_records_the_new_data_of_a_secret_that_only_a_route_uses() {
    let mut log = serving(LOGIN);
    let step = ReleaseStep::new("users".into(), StepKind::Provide);
    log.ask(log.planned(2, vec![StagedStep { step, command: Some(new_users("new")), ..keep(1) }, keep(1)]));
    log.ask(log.taking(0));
    let history = log.state.history("stack0").unwrap();
    let current = [(id(5), log.state.file(&id(5)).unwrap().version)];
    assert_eq!(history.releases[1].services.values().next().unwrap().files, current);
    assert_eq!(Vec::from_iter(history.files_of(&history.releases[1]).map(ReleasedFile::key)), current);
}

#[test]
fn only_a_login_on_a_path_that_was_open_needs_confirmation() {
    for (before, steps, is_awaited) in [
        (OPEN, &[LOGIN][..], true),
        (OPEN, &["b.test:80", LOGIN], true),
        ("b.test:80", &[LOGIN], false),
        (LOGIN, &[OPEN], false),
        (OPEN, &[LOGIN, OPEN], false),
    ] {
        let mut log = serving(before);
        log.ask(log.planned(2, steps.iter().map(|route| deploy(1, routed(route))).collect()));
        for step in 0..steps.len() {
            log.ask(log.taking(step));
        }
        assert_eq!(!behind(&log).is_empty(), is_awaited, "{before} {steps:?}");
    }
}

#[test]
fn later_deploy_waits_until_each_node_has_the_newest_users() {
    let mut log = serving(LOGIN);
    assert_eq!(log.ask(log.planned(2, vec![keep(1)])), Reply::Done);
    log.ask(new_users("second"));
    let outdated = log.state.revision();
    log.ask(new_users("third"));
    let all = Vec::from_iter(log.state.edge_nodes().map(|node| node.id));
    for (nodes, seen) in [(&all[..1], log.state.revision()), (&all[..], outdated)] {
        log.ask(history_change(HistoryChange::ConfirmLogins { nodes: nodes.to_vec(), seen }));
    }
    assert_eq!(log.ask(log.planned(3, vec![keep(1)])), Reply::Release(2));
    assert_eq!(behind(&log), all[1..]);
}

#[test]
fn route_is_opened_only_if_it_is_still_served() {
    for (route, opened) in [(OPEN, &["a.test"][..]), ("b.test:80", &[]), (LOGIN, &[])] {
        let mut log = serving(LOGIN);
        log.ask(change(1, routed(route)));
        assert_eq!(log.state.routes_opened_since(&log.state.history("stack0").unwrap().releases[0]), opened);
    }
}
