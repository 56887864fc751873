//! The services of stacks in assignments.

use super::builders::*;
use super::services::*;
use crate::*;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::*;

fn database(alias: &str) -> StoredSpec {
    StoredSpec {
        labels: Labels::from([("com.docker.stack.namespace".into(), "shop".into())]).into(),
        networks: vec![ServiceNetwork { network: id(10), aliases: vec![name(alias)], macvlan: None }],
        ..service_spec("shop_db", &[])
    }
}

/// Applies the last command's changes to the assignment of `h2`, and returns the aliases in it.
fn aliases_in(log: &Log, held: &mut NodeAssignment) -> Vec<String> {
    let changes = match log.state.affected_nodes(&log.events) {
        AffectedNodes::Nodes(nodes) if !nodes.contains(&id(2)) => Vec::new(),
        _ => log.state.changes_for(&id(2), &log.events),
    };
    let (applies_to, results_in) = (held.revision, log.state.revision());
    held.apply(Assignment::Incremental { applies_to, results_in, changes }).unwrap();
    assert_eq!(held.stack_services, log.state.assigned(&id(2)).stack_services);
    let services = held.stack_services.values().flat_map(|all| all.values());
    services.flat_map(|service| &service.aliases).map(ToString::to_string).collect()
}

fn with_database() -> Log {
    let mut log = Log::with_engines();
    log.ask(service(1, service_spec("web", &[10])));
    log.ask(service(2, database("db")));
    log
}

#[test]
fn node_on_the_network_follows_a_service_without_tasks() {
    let mut log = with_database();
    let mut held = log.state.assigned(&id(2));
    assert!(held.stack_services.is_empty());
    log.place(1, 1, (1, 2));
    assert_eq!(aliases_in(&log, &mut held), ["db"]);
    log.ask(change(2, database("postgres")));
    assert_eq!(aliases_in(&log, &mut held), ["postgres"]);
    log.ask(Command::RemoveService { service: id(2) });
    assert_eq!(aliases_in(&log, &mut held), [""; 0]);
}

#[test]
fn existing_service_is_assigned_when_the_level_rises() {
    let mut log = Log::with_engines();
    log.set_level(STACK_NAMES_LEVEL - 1);
    log.ask(service(1, database("db")));
    log.place(1, 1, (1, 2));
    let mut held = log.state.assigned(&id(2));
    assert!(held.stack_services.is_empty());
    assert_eq!(
        log.ask(Command::SetFeatureLevel { level: STACK_NAMES_LEVEL, leader_records: None }),
        Reply::Done
    );
    assert_eq!(aliases_in(&log, &mut held), ["db"]);
}
