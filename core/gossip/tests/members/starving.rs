//! Compares local health awareness with plain SWIM, when some members get hardly any CPU time.

use crate::scenarios::seeds;
use std::thread;
use swarm_gossip::{Gossip, Settings};

type World = crate::world::World<Gossip>;

/// For this long, ten of a hundred members run only for some milliseconds every few seconds.
const LASTS_MS: u64 = 300_000;
const RUNS_MS: u64 = 20;
const WAITS_MS: u64 = 12_000;

fn false_deaths(settings: &Settings, seed: u64) -> u64 {
    let mut world = World::new(100, settings.clone(), seed);
    world.run_for(2_000);
    (0..10).for_each(|member| world.members[member].starves = true);
    let mut wakes = [0; 10];
    while world.now < LASTS_MS {
        for (member, wakes) in wakes.iter_mut().enumerate() {
            if world.now >= *wakes {
                let until = world.now + world.random_below(WAITS_MS);
                world.members[member].starved_until = until;
                *wakes = until + 1 + world.random_below(RUNS_MS);
            }
        }
        world.run_for(1);
    }
    world.false_deaths
}

/// When a starved member runs again, its timers are due before it has read the messages that arrived in the meantime.
#[test]
fn starved_members_kill_few_healthy_ones() {
    let plain = Settings { max_awareness: 0, exchange_period_ms: 0, ..Settings::default() };
    let sum = |settings: &Settings| -> u64 {
        // The seeds run in parallel, because this is the longest test of `core`.
        thread::scope(|scope| {
            let runs = seeds().take(5).map(|seed| scope.spawn(move || false_deaths(settings, seed)));
            let runs: Vec<_> = runs.collect();
            runs.into_iter().map(|run| run.join().unwrap()).sum()
        })
    };
    let (with, without) = (sum(&Settings::default()), sum(&plain));
    println!("false deaths, 10 of 100 starved: {with} with local health, {without} by plain SWIM");
    assert!(
        without > 0,
        "plain SWIM declares no living member dead, so the load is too low for a comparison"
    );
    assert!(with * 50 <= without, "{with} false deaths with local health, {without} by plain SWIM");
}
