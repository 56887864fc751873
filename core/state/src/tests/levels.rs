//! The feature levels of commands. They are literals here, because a released level must not change.

use super::builders::*;
use super::services::{back, change, on_every_node, service, service_spec};
use crate::*;
use alloc::boxed::Box;
use alloc::{format, vec};
use swarm_model::*;

#[test]
fn service_needs_the_level_of_its_newest_field() {
    let plain = service_spec("web", &[]);
    let port = ServicePort { ip: Some(ip("127.0.0.1")), ..on_every_node(None) };
    let bound = StoredSpec { ports: vec![port], ..plain.clone() };
    let image = format!("cluster.invalid/shop/web@sha256:{}", "a".repeat(64)).parse().unwrap();
    for (spec, level) in [
        (plain, 9),
        (bound.clone(), 10),
        (StoredSpec { images: vec![image], ..bound.clone() }, 11),
        (StoredSpec { hook_steps: 1, ..bound.clone() }, 11),
        (StoredSpec { has_project_files: true, ..bound.clone() }, 12),
        (StoredSpec { has_project_volumes: true, ..bound.clone() }, 13),
        (StoredSpec { canaries: 1, ..bound }, 11),
    ] {
        assert_eq!(service(1, spec.clone()).level(), level, "{spec:?}");
        assert_eq!(change(1, spec.clone()).level(), level, "{spec:?}");
    }
}

#[test]
fn redeploy_and_confinement_raise_a_level_but_never_lower_it() {
    let staged = StoredSpec { canaries: 1, ..service_spec("web", &[]) };
    assert_eq!(back(1).level(), 9);
    for (command, level) in [(back(1), 10), (change(1, staged), 11)] {
        let confined = Confined { user: id(1), checked_at: 0, command: command.clone() };
        assert_eq!(Command::Confined(Box::new(confined)).level(), level);
        let Command::UpdateService(mut update) = command else { panic!("expected an update") };
        update.is_redeploy = true;
        assert_eq!(Command::UpdateService(update).level(), level);
    }
}

#[test]
fn settings_need_the_level_of_the_newest_setting() {
    let history = SettingsChange { task_history: Some(1), ..SettingsChange::default() };
    let paused = SettingsChange { is_scheduling_paused: Some(true), ..history.clone() };
    let http = HttpSettingsChange { http_port: Some(8080), ..HttpSettingsChange::default() };
    for (change, level) in [
        (SettingsChange::default(), 6),
        (history, 9),
        (paused.clone(), 10),
        (SettingsChange { added_addr_pools: vec!["10.0.0.0/8".parse().unwrap()], ..paused.clone() }, 11),
        (SettingsChange { http, ..paused.clone() }, 11),
        (SettingsChange { image_retention_ms: Some(1), ..paused }, 11),
    ] {
        assert_eq!(Command::UpdateSettings(change.clone()).level(), level, "{change:?}");
    }
}

#[test]
fn endpoints_need_the_highest_level_among_them() {
    let plain = endpoint(1, 1, "a");
    let router = NewEndpoint { is_router: true, ..plain.clone() };
    let restarted = NewEndpoint { existed: true, ..router.clone() };
    let labeled = NewEndpoint { labels: Some(Default::default()), ..restarted.clone() };
    assert_eq!(attach(1, vec![]).level(), 1);
    for (new, level) in [(plain.clone(), 1), (router, 6), (restarted, 8), (labeled, 11)] {
        assert_eq!(attach(1, vec![plain.clone(), new, plain.clone()]).level(), level);
    }
}

#[test]
fn rollout_result_needs_the_level_that_introduced_it() {
    for (verdict, level) in [(Verdict::Good, 9), (Verdict::Untested, 10), (Verdict::CanariesStable, 11)] {
        let judge = JudgeVersion { service: id(1), version: 1, verdict, cause: None, if_revision: None };
        assert_eq!(Command::JudgeVersion(judge).level(), level);
    }
}

#[test]
fn drain_needs_a_newer_level_to_keep_stuck_tasks() {
    for (keeps_stuck_tasks, level) in [(false, 6), (true, 12)] {
        let update = NodeUpdate {
            availability: Some(Availability::Drain),
            keeps_stuck_tasks,
            ..NodeUpdate::default()
        };
        assert_eq!(Command::UpdateNode(UpdateNode { node: id(1), update, if_revision: None }).level(), level);
    }
}
