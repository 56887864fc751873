//! Edits a stack file at random, and follows each plan in a model that knows only numbers for services, storage and targets.

use crate::plan::tests::{cluster_with, execute};
use crate::plan::{Action, Deployed, Part, Plan, plan};
use crate::release::{restore, tests::release};
use crate::tests::one;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::Until;

/// Each storage as a file names it, and as a warning does.
const SOURCES: [(&str, &str); 5] = [
    ("a", "shop_a"),
    ("b", "shop_b"),
    ("nfs", "shop_nfs"),
    ("slot", "d-{{.Task.Slot}}"),
    ("/srv/x", "/srv/x"),
];
const VOLUMES: &str =
    "volumes: {a: , b: , nfs: {driver_opts: {type: nfs}}, slot: {name: 'd-{{.Task.Slot}}'}}";

#[derive(Debug, Clone, Default)]
struct Service {
    /// The storage at each target.
    mounts: BTreeMap<usize, usize>,
    is_stopped: bool,
}

type Services = BTreeMap<String, Service>;

#[derive(Debug, Clone)]
enum Edit {
    RenameService(String, String),
    SwapStorage(usize, usize),
    Mount { service: String, target: usize, storage: usize },
    MoveMount { from: String, to: String, target: usize },
    StopOrStart(String),
}

#[derive(Debug, Clone)]
enum Command {
    Deploy(Vec<Edit>),
    RollBack(prop::sample::Index),
}

fn command() -> impl Strategy<Value = Command> {
    let name = || (0..4).prop_map(|number| format!("s{number}"));
    let storage = || 0..SOURCES.len();
    let edit = prop_oneof![
        (name(), name()).prop_map(|(from, to)| Edit::RenameService(from, to)),
        (storage(), storage()).prop_map(|(a, b)| Edit::SwapStorage(a, b)),
        (name(), 0..2usize, storage()).prop_map(|(service, target, storage)| Edit::Mount {
            service,
            target,
            storage
        }),
        (name(), name(), 0..2usize).prop_map(|(from, to, target)| Edit::MoveMount { from, to, target }),
        name().prop_map(Edit::StopOrStart),
    ];
    prop_oneof![
        3 => prop::collection::vec(edit, 1..4).prop_map(Command::Deploy),
        1 => any::<prop::sample::Index>().prop_map(Command::RollBack),
    ]
}

fn edited(mut file: Services, edit: Edit) -> Services {
    match edit {
        Edit::RenameService(from, to) => {
            let service = file.remove(&from).unwrap_or_default();
            file.insert(to, service);
        }
        Edit::SwapStorage(a, b) => {
            let all = file.values_mut().flat_map(|service| service.mounts.values_mut());
            for storage in all.filter(|storage| [a, b].contains(storage)) {
                *storage = a + b - *storage;
            }
        }
        Edit::Mount { service, target, storage } => {
            file.entry(service).or_default().mounts.insert(target, storage);
        }
        Edit::MoveMount { from, to, target } => {
            let moved = file.get_mut(&from).and_then(|service| service.mounts.pop_first());
            file.entry(to).or_default().mounts.extend(moved.map(|(_, storage)| (target, storage)));
        }
        Edit::StopOrStart(name) => file.entry(name).or_default().is_stopped ^= true,
    }
    file
}

fn text(file: &Services) -> String {
    let mut text = format!("{VOLUMES}\nservices:\n");
    for (name, Service { mounts, is_stopped }) in file {
        let mounts = Vec::from_iter(
            mounts.iter().map(|(target, storage)| format!("{}:/t{target}", SOURCES[*storage].0)),
        );
        let replicas = u8::from(!is_stopped);
        text += &format!("  {name}: {{image: i, volumes: {mounts:?}, deploy: {{replicas: {replicas}}}}}\n");
    }
    text
}

fn mounted(services: &Services, name: &str) -> BTreeSet<usize> {
    services.get(name).into_iter().flat_map(|service| service.mounts.values().copied()).collect()
}

fn written(services: &Services, name: &str) -> BTreeSet<usize> {
    mounted(services, name).into_iter().filter(|_| !services[name].is_stopped).collect()
}

fn key(name: &str) -> &str {
    name.strip_prefix("shop_").unwrap()
}

/// Returns the services after the plan. Old tasks exit as late as they may: only for a step that waits for them.
fn check_writers(plan: &Plan, before: &Services, file: &Services) -> Services {
    let mut after = before.clone();
    let mut done = BTreeSet::new();
    for step in plan.all_steps().filter(|step| step.part != Part::Prepare) {
        let name = key(&step.name);
        let awaited = step.after.iter().filter(|wait| wait.is_required && wait.until == Until::Finished);
        let exited: Vec<&str> =
            awaited.map(|wait| key(&wait.service)).filter(|name| done.contains(name)).collect();
        for storage in &written(file, name) - &written(before, name) {
            for other in before.keys().filter(|other| written(before, other).contains(&storage)) {
                let is_asked_for = mounted(file, other).contains(&storage);
                assert!(
                    is_asked_for || exited.contains(&other.as_str()),
                    "{name} and {other} write to {storage}"
                );
            }
        }
        match step.action {
            Action::RemoveService { .. } => after.remove(name),
            _ => after.insert(name.to_owned(), file[name].clone()),
        };
        done.insert(name);
    }
    after
}

fn check_warnings(plan: &Plan, before: &Services, after: &Services) {
    for (name, service) in before {
        for (target, storage) in &service.mounts {
            let is_left = match after.get(name) {
                Some(service) => service.mounts.get(target) != Some(storage),
                None => after.keys().all(|other| !mounted(after, other).contains(storage)),
            };
            let source = format!("\"{}\"", SOURCES[*storage].1);
            let is_named = plan.warnings.iter().any(|warning| warning.text.contains(&source));
            assert!(is_named || !is_left, "{name} leaves {source} in silence");
        }
    }
}

/// A rejection needs storage that one service mounts and another one writes to, although the file says otherwise.
fn check_rejection(before: &Services, file: &Services) {
    let mut given_up = before.keys().flat_map(|name| &written(before, name) - &mounted(file, name));
    assert!(given_up.any(|storage| file.keys().any(|name| mounted(file, name).contains(&storage))));
}

struct World {
    deployed: Deployed,
    running: Services,
    releases: Vec<Services>,
}

impl World {
    fn new() -> Self {
        let mounts = (0..3).map(|storage| Edit::Mount { service: format!("s{storage}"), target: 0, storage });
        let file = mounts.fold(Services::new(), edited);
        Self { deployed: cluster_with(&text(&file)), running: file.clone(), releases: vec![file] }
    }

    fn run(&mut self, command: Command, prune: bool) {
        let mut file;
        let stack = match command {
            Command::Deploy(edits) => {
                file = edits.into_iter().fold(self.releases.last().unwrap().clone(), edited);
                one(&text(&file))
            }
            Command::RollBack(index) => {
                file = index.get(&self.releases).clone();
                for (name, service) in &mut file {
                    service.is_stopped = self.running.get(name).unwrap_or(service).is_stopped;
                }
                restore(&release(&text(&file)), &self.deployed).stack
            }
        };
        let Ok(plan) = plan("shop", &stack, &self.deployed, prune) else {
            return check_rejection(&self.running, &file);
        };
        let after = check_writers(&plan, &self.running, &file);
        check_warnings(&plan, &self.running, &after);
        plan.all_steps().for_each(|step| execute(&mut self.deployed, step));
        self.running = after;
        self.releases.push(file);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::with_cases(128) })]

    #[test]
    fn no_plan_adds_a_writer_or_leaves_data_behind_in_silence(commands in prop::collection::vec((command(), any::<bool>()), 1..8)) {
        let mut world = World::new();
        for (command, prune) in commands {
            world.run(command, prune);
        }
    }
}
