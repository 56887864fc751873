//! Members with published ports: how soon their failure is noticed, and that heartbeats declare nobody dead.

use crate::scenarios::seeds;
use crate::world::number;
use swarm_gossip::{Gossip, Settings, Verdict};

type World = crate::world::World<Gossip>;

fn rely_on(world: &mut World, member: usize) {
    let now = world.now;
    let effects = world.members[member].protocol.set_relied_on(now, true);
    world.carry_out(member, effects);
}

/// True if the verdict of every other running member on `of` satisfies `is`.
fn all_think(world: &World, of: usize, is: impl Fn(Verdict) -> bool) -> bool {
    let running = |member: &usize| *member != of && world.members[*member].running;
    (0..world.members.len()).filter(running).all(|member| is(world.verdict(member, of)))
}

/// Connections for published ports must avoid a dead host within 2 s. Loading the rules takes a part of that time.
#[test]
fn dead_member_with_heartbeat_is_suspected_within_two_seconds() {
    for (members, most_ms) in [(2, 1_300), (3, 1_300), (100, 2_000)] {
        for seed in seeds() {
            let mut world = World::settled(members, Settings::default(), seed);
            world.run_for(3_000);
            rely_on(&mut world, 1);
            let until = 5_000 + world.random_below(2_000);
            world.run_for(until);
            world.kill(1);
            let took = world.run_until(most_ms, |world| all_think(world, 1, |v| v != Verdict::Alive));
            assert!(took.is_some(), "seed {seed}: {members} members");
            let died = world.run_until(60_000, |world| all_think(world, 1, |v| v == Verdict::Down));
            assert!(died.is_some(), "seed {seed}: {members} members");
        }
    }
}

/// A member that was cut off considers all others dead. It must still send them its heartbeats.
#[test]
fn member_is_suspected_as_fast_after_a_disconnection() {
    for seed in seeds() {
        let mut world = World::settled(3, Settings::default(), seed);
        rely_on(&mut world, 1);
        for round in 0..8 {
            let up = 1_000 + world.random_below(3_000);
            world.run_for(up);
            let is_back = |world: &World| all_think(world, 1, |v| v == Verdict::Alive);
            assert!(
                world.run_until(30_000, is_back).is_some(),
                "seed {seed}, round {round}: the member is connected again, but not considered alive"
            );
            world.members[1].island = 1;
            let missed = |world: &World| all_think(world, 1, |v| v != Verdict::Alive);
            let took = world.run_until(10_000, missed);
            assert!(took.is_some_and(|ms| ms <= 1_500), "seed {seed}, round {round}: {took:?}");
            let down = world.random_below(3_000);
            world.run_for(down);
            world.members[1].island = 0;
        }
    }
}

#[test]
fn member_that_responds_through_another_is_not_suspected_for_lost_heartbeats() {
    for seed in seeds() {
        let mut world = World::settled(4, Settings::default(), seed);
        rely_on(&mut world, 1);
        world.run_for(3_000);
        world.broken_paths.extend([(0, 1), (1, 0)]);
        world.run_for(1_000);
        let now = world.now;
        let effects = world.members[0].protocol.ask(now, &number(1));
        world.carry_out(0, effects);
        world.run_for(3_000);
        let suspected = world.run_until(30_000, |world| !all_think(world, 1, |v| v == Verdict::Alive));
        assert_eq!(suspected, None, "seed {seed}");
    }
}

/// Lost packets or a busy CPU can make a member suspected for a moment, but never declared dead.
#[test]
fn lost_heartbeats_kill_nobody() {
    for seed in seeds() {
        let mut world = World::settled(20, Settings::default(), seed);
        (0..20).for_each(|member| rely_on(&mut world, member));
        world.lost = 100;
        world.run_for(60_000);
        for _ in 0..10 {
            world.members[3].starved_until = world.now + 1_500;
            world.run_for(4_000);
        }
        world.lost = 0;
        assert_eq!(world.false_deaths, 0, "seed {seed}");
        assert!(
            world.run_until(30_000, World::agrees).is_some(),
            "seed {seed}: the members do not agree that all are alive"
        );
    }
}

#[test]
fn heartbeat_costs_less_than_700_bytes_a_second() {
    let mut world = World::settled(20, Settings::default(), 1);
    world.run_for(60_000);
    let rate = |world: &mut World| {
        let before = world.bytes;
        world.run_for(60_000);
        (world.bytes - before) / 60
    };
    let before = rate(&mut world);
    rely_on(&mut world, 4);
    let with = rate(&mut world) - before;
    println!("the heartbeats of one member take {with} B/s");
    assert!((1..700).contains(&with), "{with} B/s");
}
