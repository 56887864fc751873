//! A volume keeps its owner, whichever services mount it.

use super::builders::*;
use super::services::{change, ended, service, service_spec, task_id};
use crate::*;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec;
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use swarm_model::*;

const VOLUME: &str = "shop_data";
const STACKS: [Option<&str>; 3] = [Some("shop"), Some("rescue"), None];

fn mounting(text: &str, stack: Option<&str>) -> StoredSpec {
    let labels = stack.map(|stack| (STACK_LABEL.to_string(), stack.to_string())).into_iter().collect();
    StoredSpec {
        labels: alloc::sync::Arc::new(labels),
        local_volumes: vec![VOLUME.into()],
        ..service_spec(text, &[])
    }
}

fn records(log: &Log) -> impl Iterator<Item = &Volume> {
    log.state.volumes().chain(log.state.global_volumes())
}

fn owners(log: &Log) -> BTreeSet<Option<String>> {
    records(log).map(|volume| volume.stack.as_deref().map(String::from)).collect()
}

fn only(stack: &str) -> BTreeSet<Option<String>> {
    BTreeSet::from([Some(stack.to_string())])
}

/// Creates the service `n`, and starts its task `n` on `h1`.
fn start(log: &mut Log, n: u64, spec: StoredSpec) {
    log.ask(service(n, spec));
    assert_eq!(log.place(n, n, (1, 1)), []);
    log.report(1, n, TaskState::Running);
}

fn remove(log: &mut Log, n: u64) {
    log.ask(Command::RemoveService { service: id(n) });
    log.report(1, n, TaskState::Shutdown);
}

#[test]
fn volume_of_a_removed_stack_keeps_its_owner_from_tenant_level_on() {
    for (level, owner) in [(TENANT_LEVEL - 1, "rescue"), (TENANT_LEVEL, "shop")] {
        let mut log = Log::with_engines();
        log.set_level(level);
        start(&mut log, 1, mounting("shop_db", Some("shop")));
        remove(&mut log, 1);
        start(&mut log, 2, mounting("rescue_look", Some("rescue")));
        remove(&mut log, 2);
        assert_eq!(owners(&log), only(owner));
    }
}

#[test]
fn volume_belongs_to_its_stack_although_another_task_starts_first() {
    let mut log = Log::with_engines();
    log.ask(service(1, mounting("shop_db", Some("shop"))));
    start(&mut log, 2, mounting("rescue_look", Some("rescue")));
    assert_eq!(owners(&log), only("shop"));
}

#[test]
fn owner_from_a_lower_level_is_not_superseded_by_another_stack() {
    let mut log = Log::with_engines();
    log.set_level(TENANT_LEVEL - 1);
    start(&mut log, 1, mounting("shop_db", Some("shop")));
    log.ask(service(2, mounting("rescue_look", Some("rescue"))));
    assert_eq!(log.place(2, 2, (1, 1)), []);
    log.set_level(TENANT_LEVEL);
    remove(&mut log, 1);
    log.report(1, 2, TaskState::Running);
    assert!(owners(&log).is_superset(&only("shop")));
}

fn random_spec(text: &str, choice: usize) -> StoredSpec {
    let mode = match choice / 3 % 4 {
        0 => ServiceMode::Global,
        1 => ServiceMode::ReplicatedJob { concurrent: 2, completions: 2 },
        _ => ServiceMode::Replicated { replicas: 2 },
    };
    StoredSpec { mode, leaves_volumes: choice / 12 == 1, ..mounting(text, STACKS[choice % 3]) }
}

fn report_any(log: &mut Log, choice: usize, state: TaskState) {
    let unfinished = log.state.tasks().filter(|task| !task.status.state.is_final());
    let Some((task, node)) = unfinished.take(choice % 4 + 1).last().map(|task| (task.id, task.node)) else {
        return;
    };
    log.ask(Command::ReportTasks(ReportTasks { node, tasks: vec![(task, ended(state))] }));
}

/// `step` is the ID of a new service or task. `apply` may reject the command.
fn act(log: &mut Log, step: u64, (action, which, choice): (u8, usize, usize)) {
    let text = ["a", "b", "c"][which];
    let existing = log.state.service_named(&name(text)).cloned();
    let node: NodeId = id(1 + choice as u64 % 2);
    let command = match (action, existing) {
        (0..=2, _) => return report_any(log, choice, TaskState::Running),
        (3, _) => return report_any(log, choice, TaskState::Shutdown),
        (4, _) => {
            let stack = STACKS[choice % 3].map(Into::into);
            Command::NoteImport(NoteImport { name: VOLUME.into(), node, stack })
        }
        (_, None) => service(step, random_spec(text, choice)),
        (5, Some(existing)) => Command::RemoveService { service: existing.id },
        (6, Some(existing)) => {
            let labels = random_spec(text, choice).labels;
            change(existing.id.as_str().parse().unwrap(), StoredSpec { labels, ..(*existing.spec).clone() })
        }
        (_, Some(existing)) => Command::PlaceTasks(vec![NewTask {
            id: task_id(step),
            service: existing.id,
            version: existing.version,
            slot: if existing.spec.mode.is_global() { 0 } else { 1 + choice as u32 / 12 },
            node,
            endpoints: vec![],
            earlier_failures: 0,
        }]),
    };
    log.ask(command);
}

fn check_owner_stays(actions: &[(u8, usize, usize)]) -> Result<(), TestCaseError> {
    let mut log = Log::with_engines();
    for (step, action) in (100..).zip(actions) {
        let (before, has_data) = (owners(&log), records(&log).any(|volume| volume.has_data));
        act(&mut log, step, *action);
        let after = owners(&log);
        prop_assert!(after.len() <= 1, "several owners: {:?}", after);
        prop_assert!(!has_data || before == after, "{:?} became {:?}", before, after);
    }
    Ok(())
}

#[test]
fn owner_of_a_volume_never_changes() {
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let actions = prop::collection::vec((0..10_u8, 0..3_usize, 0..24_usize), 0..60);
    runner.run(&actions, |actions| check_owner_stays(&actions)).unwrap();
}
