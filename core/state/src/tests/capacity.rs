//! The limits of all services together.

use super::builders::*;
use super::services::*;
use crate::limits::{MAX_SERVICE_BYTES, MAX_SPEC_BYTES, MAX_TASKS};
use crate::*;
use alloc::format;
use alloc::string::ToString;
use swarm_model::*;

fn scaled(text: &str, replicas: usize) -> StoredSpec {
    let mode = ServiceMode::Replicated { replicas: replicas.try_into().unwrap() };
    StoredSpec { mode, ..service_spec(text, &[]) }
}

fn accept(log: &mut Log, command: Command) {
    let reply = log.ask_unchecked(None, command);
    assert!(matches!(reply, Reply::Service { .. }), "{reply:?}");
}

#[test]
fn pending_replicas_count_against_the_limit() {
    let mut log = Log::new();
    accept(&mut log, service(1, scaled("a", MAX_TASKS - 1)));
    assert_eq!(
        log.refused(service(2, scaled("b", 2))).to_string(),
        "service \"b\" cannot have 2 replicas: the other services have 19999, and the limit of the cluster is 20000"
    );
    accept(&mut log, service(2, scaled("b", 1)));
    assert!(matches!(log.refused(change(2, scaled("b", 2))), Refusal::TooManyReplicas { .. }));
    accept(&mut log, change(1, scaled("a", 0)));
    accept(&mut log, change(2, scaled("b", 2)));
    assert!(matches!(log.refused(back(1)), Refusal::TooManyReplicas { .. }));
}

#[test]
fn cluster_that_an_earlier_release_overfilled_can_update_and_scale_down() {
    let mut log = Log::new();
    log.set_level(SERVICES_LEVEL);
    accept(&mut log, service(1, scaled("a", MAX_TASKS)));
    accept(&mut log, service(2, scaled("b", MAX_TASKS)));
    log.set_level(FEATURE_LEVEL);
    accept(&mut log, change(2, StoredSpec { template: "new".into(), ..scaled("b", MAX_TASKS) }));
    accept(&mut log, change(2, scaled("b", 5)));
}

#[test]
fn specs_are_limited_together_but_scaling_and_removal_stay_possible() {
    let mut log = Log::new();
    let large = StoredSpec { template: "x".repeat(MAX_SERVICE_BYTES - 514).into(), ..scaled("s", 1) };
    let named = |n: u64| StoredSpec { name: name(&format!("s{n}")), ..large.clone() };
    let fitting = (MAX_SPEC_BYTES / MAX_SERVICE_BYTES / 3) as u64;
    (0..fitting).for_each(|n| accept(&mut log, service(n, named(n))));
    assert_eq!(
        log.refused(service(fitting, named(fitting))).to_string(),
        "the cluster has no room for the spec of service \"s256\": the specs of all services would take 202113024 bytes, and the limit is \
         201326592"
    );
    // An update also keeps the spec of the tasks that it replaces.
    assert!(matches!(
        log.refused(change(
            0,
            StoredSpec { template: "y".repeat(MAX_SERVICE_BYTES - 514).into(), ..named(0) }
        )),
        Refusal::SpecsTooLarge { .. }
    ));
    (0..fitting)
        .for_each(|n| accept(&mut log, change(n, StoredSpec { mode: scaled("s", 0).mode, ..named(n) })));
    assert_eq!(log.state.indices.spec_bytes, MAX_SPEC_BYTES);
    assert_eq!(log.ask(Command::RemoveService { service: id(0) }), Reply::Done);
    accept(&mut log, service(fitting, named(fitting)));
}

#[test]
fn service_past_one_of_its_own_limits_is_named_with_that_limit() {
    let error = |spec: StoredSpec| check_service_size(&spec).unwrap_err().to_string();
    let ports = alloc::vec![on_every_node(None); MAX_PORTS + 1];
    assert_eq!(
        error(StoredSpec { ports, ..scaled("a", 1) }),
        "service a has 65 published ports, and the limit is 64"
    );
    let mode = ServiceMode::ReplicatedJob { concurrent: 1, completions: 20_001 };
    assert_eq!(
        error(StoredSpec { mode, ..scaled("a", 1) }),
        "service a has 20001 completions, and the limit is 20000"
    );
}
