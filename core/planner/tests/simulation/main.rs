//! Simulates services under random operator actions and faults, and checks the invariants O1 to O14 and R1 to R7 of
//! `docs/development/invariants.md`.
//!
//! The scheduler, the replicated state, the reading of specs and the nodes' restart logic are the real code. Engines, registries, sessions
//! and clocks are models. A seed always gives the same run.
//!
//! `SIM_SEEDS=n` runs seeds 0 to n-1 (default 150, and 16 for releases). `SIM_SEED=s` runs only that seed. A failure prints the events that led to it.
#![cfg(test)]

mod actions;
mod app;
mod checks;
mod data;
mod disk;
mod drains;
mod gates;
mod hiccups;
mod host;
mod rebalance;
mod releases;
mod safe_defaults;
mod world;

use std::collections::BTreeMap;
use std::thread;
use world::{Checked, World};

/// Steps with operator actions and faults. After them, the cluster must come to rest.
const STEPS: usize = 400;

/// These events must occur in a run of many seeds. Without them, the checks would prove nothing.
const EXPECTED: [&str; 31] = [
    "lost task kept its slot",
    "lost task outlived the start of its replacement",
    "site replaced side by side",
    "site scaled down by an update",
    "site stopped first for room",
    "canaries promoted",
    "canaries waited at rest",
    "canary started",
    "hook failed",
    "hook lost its node",
    "hook succeeded",
    "hook timed out",
    "job completed",
    "late promotion rejected",
    "level raised",
    "rollout Completed",
    "rollout Paused",
    "rollout RolledBack",
    "second writer on request",
    "slot taken down",
    "step shared a volume",
    "task adopted",
    "task rebalanced",
    "task stayed in a rebalance",
    "task waited for its volume",
    "volume adopted",
    "volume forgotten",
    "volume imported",
    "volume imported elsewhere",
    "volume reused",
    "working task given up",
];
/// Only about one seed in 200 gets this far.
const RARE: [&str; 1] = ["restart limit reached"];

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{variable}={text:?} is not a number")))
}

fn change_services(world: &mut World) -> Checked {
    (0..STEPS).try_for_each(|_| world.random_step())?;
    world.converge()
}

fn release_stack(world: &mut World) -> Checked {
    world.begin_releases()?;
    (0..STEPS).try_for_each(|_| world.random_step())?;
    world.converge_releases()
}

fn run(seed: u64, scenario: fn(&mut World) -> Checked) -> Result<Vec<String>, (u64, String)> {
    let mut world = World::new(seed);
    match scenario(&mut world) {
        Ok(()) => Ok(world.seen.into_iter().chain(world.gate_ledger.outcomes).collect()),
        Err(problem) => Err((seed, format!("{}\nseed {seed}: {problem}", world.recent_events()))),
    }
}

#[test]
fn every_seed_keeps_the_invariants() {
    let rare: &[_] = if number("SIM_SEEDS") >= Some(1_000) { &RARE } else { &[] };
    run_seeds(change_services, 150, &[&EXPECTED, rare].concat());
}

#[test]
fn every_seed_keeps_the_invariants_of_releases() {
    let rare: &[_] = if number("SIM_SEEDS") >= Some(100) { &releases::RARE } else { &[] };
    run_seeds(release_stack, 16, &[&releases::EXPECTED, rare].concat());
}

fn run_seeds(scenario: fn(&mut World) -> Checked, default_seeds: u64, expected: &[&str]) {
    let seeds =
        number("SIM_SEED").map_or(0..number("SIM_SEEDS").unwrap_or(default_seeds), |seed| seed..seed + 1);
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let run_share = |core| {
        seeds.clone().skip(core).step_by(cores).map(|seed| run(seed, scenario)).collect::<Result<Vec<_>, _>>()
    };
    let shares: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|core| scope.spawn(move || run_share(core))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    if let Some((seed, problem)) = shares.iter().filter_map(|share| share.as_ref().err()).min() {
        panic!("{problem}\nreproduce: SIM_SEED={seed} cargo test -p swarm-planner --test simulation");
    }
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for event in shares.into_iter().flatten().flatten().flatten() {
        *counts.entry(event).or_default() += 1;
    }
    println!("{counts:#?}");
    let missing = expected.iter().copied().find(|what| !counts.contains_key(*what));
    assert!(
        seeds.end - seeds.start < default_seeds || missing.is_none(),
        "over all seeds this never happened: {missing:?}"
    );
}
