//! With the safe defaults, a route that an update drops is served until the update has succeeded.

use super::builders::*;
use super::routes::{accept, publishing, routed};
use super::services::*;
use crate::*;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::*;

fn served(log: &Log) -> Vec<String> {
    log.state.edge().iter().flat_map(|edge| &edge.routes).map(|one| one.route.name()).collect()
}

fn succeed(log: &mut Log) {
    let version = log.state.service(&id(1)).unwrap().version;
    let judge =
        JudgeVersion { service: id(1), version, verdict: Verdict::Good, cause: None, if_revision: None };
    accept(log, Command::JudgeVersion(judge));
}

/// Service 1 has served a.test and b.test, and is being updated to `spec`.
fn updating_to(spec: StoredSpec) -> Log {
    let mut log = Log::with_engines();
    accept(&mut log, service(1, routed(1, 1, &["a.test:80", "b.test:80"])));
    succeed(&mut log);
    let mut command = change(1, StoredSpec { template: "new".into(), ..spec });
    let Command::UpdateService(update) = &mut command else { panic!() };
    update.release.has_safe_defaults = true;
    accept(&mut log, command);
    log
}

#[test]
fn route_that_an_update_drops_is_served_until_that_has_succeeded() {
    let mut log = updating_to(routed(1, 1, &["c.test:80"]));
    assert_eq!(served(&log), ["a.test", "b.test", "c.test"]);
    accept(&mut log, service(2, routed(2, 2, &["host=b.test,path=/api,target=80"])));
    assert_eq!(served(&log), ["a.test", "b.test/api", "c.test"], "a host belongs to one stack");
    succeed(&mut log);
    assert_eq!(served(&log), ["b.test/api", "c.test"]);
}

#[test]
fn last_routes_stay_too_even_if_the_update_publishes_port_80() {
    for spec in [routed(1, 1, &[]), publishing(1, on_every_node(Some(80)))] {
        let mut log = updating_to(spec);
        assert_eq!(served(&log), ["a.test", "b.test"]);
        succeed(&mut log);
        assert!(log.state.edge().is_none());
    }
}
