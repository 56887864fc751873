//! Only the canaries get a new container until an operator promotes it.

use super::hooks::{MINUTE_MS, THREE, read};
use super::*;

const ONE_CANARY: &str = r#""swarm.canary": "1""#;

fn staged(image: &str) -> StoredSpec {
    read(image, ONE_CANARY, THREE, "")
}

/// The canary of `v2` is stable beside two tasks of `v1`.
fn awaiting_promotion() -> Cluster {
    let mut cluster = Cluster::serving(staged("v1"));
    assert_eq!(cluster.images(), "v1 v1 v1", "a first deploy has no canaries");
    cluster.deploy(staged("v2"));
    cluster.assert_waits_with("v1 v1 v2");
    cluster
}

impl Cluster {
    #[track_caller]
    fn assert_waits_with(&mut self, images: &str) {
        self.run_for(15 * MINUTE_MS);
        assert_eq!((self.images().as_str(), self.phase()), (images, Some(UpdatePhase::Updating)));
        assert!(self.service(1).promotable_since_ms().is_some());
    }

    /// False if the promotion is rejected.
    fn promote(&mut self, version: Revision) -> bool {
        let reply = self.ask(Command::Promote(Promote { service: id(1), version }));
        self.run_for(MINUTE_MS);
        reply == Reply::Done
    }
}

#[test]
fn canaries_wait_for_days_across_elections_and_redeploys() {
    let mut cluster = awaiting_promotion();
    let (revision, since_ms) = (cluster.state.revision(), cluster.service(1).promotable_since_ms());
    for _ in 0..3 {
        cluster.timers.clear();
        cluster.run_for(24 * 60 * MINUTE_MS);
    }
    assert_eq!(cluster.state.revision(), revision);
    cluster.deploy(staged("v2"));
    cluster.assert_waits_with("v1 v1 v2");
    assert_eq!(cluster.service(1).promotable_since_ms(), since_ms);
    assert_eq!(cluster.message(), "waiting for promotion of the canaries");
}

#[test]
fn promotion_keeps_the_canary_and_replaces_the_others() {
    let mut cluster = awaiting_promotion();
    let canary = cluster.ids_with("v2")[0];
    assert!(cluster.promote(cluster.service(1).version));
    assert_eq!((cluster.images().as_str(), cluster.phase()), ("v2 v2 v2", Some(UpdatePhase::Completed)));
    assert!(cluster.ids().contains(&canary));
}

#[test]
fn removing_the_label_promotes() {
    let mut cluster = awaiting_promotion();
    cluster.deploy(read("v2", "", THREE, ""));
    cluster.run_for(MINUTE_MS);
    assert_eq!(cluster.images(), "v2 v2 v2");
}

#[test]
fn task_lost_while_waiting_returns_with_the_version_of_its_slot() {
    for image in ["v1", "v2"] {
        let mut cluster = awaiting_promotion();
        let lost = cluster.tasks_with(image).remove(0);
        cluster.lose(cluster.node_number(&lost));
        cluster.assert_waits_with("v1 v1 v2");
        assert!(!cluster.ids().contains(&lost.id), "{image}");
    }
}

#[test]
fn crash_of_an_old_task_does_not_end_the_wait() {
    let mut cluster = awaiting_promotion();
    cluster.fail(cluster.ids_with("v1")[0]);
    cluster.assert_waits_with("v1 v1 v2");
}

#[test]
fn failing_canary_stops_no_further_old_task() {
    use {FailureAction::*, UpdatePhase::*};
    for (action, phase) in [(Pause, Paused), (Continue, Paused), (Rollback, RolledBack)] {
        let mut cluster = Cluster::serving(staged("v1"));
        let (old, mut spec) = (cluster.ids(), staged("v2"));
        (spec.update.on_failure, cluster.broken) = (action, "v2");
        cluster.deploy(spec);
        cluster.run_for(MINUTE_MS);
        let kept = cluster.ids().iter().filter(|id| old.contains(id)).count();
        assert_eq!((cluster.phase(), kept), (Some(phase), 2), "{action}");
        assert!(!cluster.promote(cluster.service(1).version));
    }
}

#[test]
fn canary_without_node_or_image_fails_the_rollout() {
    for spec in [staged("tpyo"), constrained(staged("v2"), "node.hostname == tpyo")] {
        let mut cluster = Cluster::serving(staged("v1"));
        cluster.missing = "tpyo";
        cluster.deploy(spec);
        cluster.run_for(11 * MINUTE_MS);
        assert_eq!((cluster.images().as_str(), cluster.phase()), ("v1 v1 v1", Some(UpdatePhase::Paused)));
    }
}

#[test]
fn scaling_while_waiting_promotes_nothing() {
    let mut cluster = awaiting_promotion();
    cluster.scale(1, 5);
    cluster.assert_waits_with("v1 v1 v1 v1 v2");
    cluster.scale(1, 2);
    cluster.assert_waits_with("v1 v2");
    cluster.scale(1, 0);
    cluster.run_for(15 * MINUTE_MS);
    assert_eq!(cluster.images(), "");
    cluster.scale(1, 3);
    cluster.assert_waits_with("v1 v1 v2");
}

#[test]
fn canary_that_is_lost_before_it_is_stable_cannot_be_promoted() {
    let global = |image| read(image, ONE_CANARY, r#"{"Global": {}}"#, "");
    let mut cluster = Cluster::serving(global("v1"));
    cluster.deploy(global("v2"));
    let canary = cluster.tasks_with("v2").remove(0);
    cluster.lose(cluster.node_number(&canary));
    cluster.run_for(1_000);
    assert_eq!(cluster.service(1).promotable_since_ms(), None);
}

#[test]
fn newer_version_takes_the_canary_and_a_late_promotion_fails() {
    let mut cluster = awaiting_promotion();
    let (former, old) = (cluster.service(1).version, cluster.ids_with("v1"));
    cluster.deploy(staged("v3"));
    assert!(!cluster.promote(cluster.service(1).version), "the new canary is not stable yet");
    assert!(!cluster.promote(former));
    cluster.assert_waits_with("v1 v1 v3");
    assert_eq!(cluster.ids_with("v1"), old);
}

#[test]
fn canaries_need_no_spare_node() {
    let (protocol, mode) = (Protocol::Tcp, PublishMode::Host);
    let port = ServicePort { protocol, target: 80, published: Some(80), mode, ip: None };
    let five = StoredSpec { mode: ServiceMode::Replicated { replicas: 5 }, ..staged("v1") };
    for first in [
        StoredSpec { mode: ServiceMode::Global, ..five.clone() },
        StoredSpec { ports: vec![port], ..five.clone() },
        StoredSpec { local_volumes: vec!["data{{.Task.Slot}}".into()], ..five },
    ] {
        let mut cluster = Cluster::serving(first.clone());
        cluster.deploy(StoredSpec { template: staged("v2").template, ..first });
        cluster.assert_waits_with("v1 v1 v1 v1 v2");
        assert!(cluster.promote(cluster.service(1).version));
        assert_eq!(cluster.images(), "v2 v2 v2 v2 v2");
    }
}

#[test]
fn rollback_while_waiting_replaces_only_the_canary() {
    let mut cluster = awaiting_promotion();
    let old = cluster.ids_with("v1");
    cluster.change(1, ServiceChange::Back);
    cluster.run_for(MINUTE_MS);
    assert_eq!((cluster.images().as_str(), cluster.phase()), ("v1 v1 v1", Some(UpdatePhase::RolledBack)));
    assert!(old.iter().all(|id| cluster.ids().contains(id)));
    let (change, release) = (ServiceChange::Back, ReleasePart::default());
    let undo = UpdateService {
        service: id(1),
        change,
        if_revision: None,
        same_container: Vec::new(),
        is_redeploy: false,
        release,
    };
    let reply = cluster.ask(Command::UpdateService(Box::new(undo)));
    assert!(matches!(reply, Reply::Refused(_)), "a second rollback must not promote: {reply:?}");
}

#[test]
fn rollback_of_a_stack_has_no_canary_stage() {
    let mut cluster = awaiting_promotion();
    cluster.deploy_as(staged("v0"), ReleasePart { is_rollback: true, ..ReleasePart::default() });
    cluster.run_for(MINUTE_MS);
    assert_eq!(cluster.images(), "v0 v0 v0");
}

#[test]
fn superseded_canary_is_still_a_canary_but_not_a_current_one() {
    let cluster = awaiting_promotion();
    let mut service = cluster.service(1);
    let canary = cluster.live(1).into_iter().find(|task| task.version == service.version).unwrap();
    assert!(service.is_current_canary(&canary));
    assert!(!service.is_current_canary(&Task { is_held: true, ..canary.clone() }));
    service.version += 1;
    service.gates.awaiting_promotion.insert(service.version);
    assert!(service.is_canary(&canary));
    assert!(!service.is_current_canary(&canary));
}
