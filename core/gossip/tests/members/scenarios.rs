//! Members that die, return or are cut off, on a network that loses and repeats packets.

use swarm_gossip::{Gossip, Settings, Verdict};

type World = crate::world::World<Gossip>;

/// The seeds for each scenario: a fortieth of `SIM_SEEDS`, because these simulations have many members, but at least
/// three.
pub fn seeds() -> impl Iterator<Item = u64> {
    let asked = std::env::var("SIM_SEEDS").ok().and_then(|text| text.parse::<u64>().ok()).unwrap_or(50);
    1..=(asked / 40).max(3)
}

fn converges(world: &mut World, most_ms: u64, what: &str) {
    let seed = world.seed;
    assert!(
        world.run_until(most_ms, World::agrees).is_some(),
        "seed {seed}: the members do not agree in time {what}"
    );
}

/// Members join, die and return under reordering, duplication and 10 % loss.
#[test]
fn views_converge_on_a_bad_network() {
    for seed in seeds() {
        let mut world = World::new(20, Settings::default(), seed);
        (world.lost, world.doubled) = (100, 100);
        world.run_for(3_000);
        let dead = world.random_below(20) as usize;
        world.kill(dead);
        world.add();
        world.list_all();
        (0..21).filter(|m| *m != dead).for_each(|member| world.give_roster(member));
        world.run_for(4_000);
        world.kill((dead + 7) % 20);
        world.run_for(60_000);
        converges(&mut world, 60_000, "after two deaths and a join");
        world.restart(dead);
        converges(&mut world, 60_000, "after a dead member came back");
    }
}

/// No false deaths at 10 % loss.
#[test]
fn ten_percent_loss_kills_nobody() {
    for seed in seeds() {
        let mut world = World::new(30, Settings::default(), seed);
        world.lost = 100;
        world.run_for(120_000);
        assert_eq!(world.false_deaths, 0, "seed {seed}");
    }
}

/// Parts of the cluster that were cut off, also a single member, rejoin without a restart.
#[test]
fn partitions_heal_without_a_restart() {
    for seed in seeds() {
        for on_island in [1, 10] {
            let mut world = World::new(20, Settings::default(), seed);
            world.run_for(5_000);
            (0..on_island).for_each(|member| world.members[member].island = 1);
            // This takes long, because a member that hears nobody first considers itself slow.
            converges(&mut world, 600_000, "within two separated parts");
            (0..on_island).for_each(|member| world.members[member].island = 0);
            converges(&mut world, 60_000, "after the parts are connected again");
        }
    }
}

/// A member dies and returns in a new run. Messages of its earlier run that arrive late change
/// nothing.
#[test]
fn old_messages_do_not_affect_a_restarted_member() {
    for seed in seeds() {
        let mut world = World::new(12, Settings::default(), seed);
        world.run_for(5_000);
        world.kept = Some(Vec::new());
        world.kill(3);
        converges(&mut world, 60_000, "after a death");
        world.restart(3);
        converges(&mut world, 60_000, "after the dead member came back");
        // The member dies and restarts once more, before anybody has noticed.
        world.restart(3);
        world.run_for(2_000);
        let old = world.kept.take().unwrap();
        old.into_iter().rev().take(2_000).for_each(|packet| world.replay(packet));
        converges(&mut world, 60_000, "after old news of the death arrived late");
        assert_eq!(world.verdict(0, 3), Verdict::Alive, "seed {seed}");
    }
}

/// Managers act when two members have found out by their own probes that a node is dead.
#[test]
fn two_members_notice_a_death_by_their_own_probes() {
    // Among many members, probes reach one at random, about once a second. Two take over 8 s in one run of a hundred.
    for (members, most_ms) in [(3, 5_000), (50, 15_000)] {
        let mut times_ms = Vec::new();
        for seed in seeds() {
            let mut world = World::new(members, Settings::default(), seed);
            world.run_for(5_000);
            world.kill(1);
            let took = world.run_until(most_ms, |world| world.members[1].missed_by.len() >= 2);
            println!("{members} members: two have noticed the death after {took:?} ms");
            times_ms.push(took.unwrap_or_else(|| panic!("seed {seed}")));
            assert!(world.members.iter().enumerate().all(|(m, of)| m == 1 || of.missed_by.is_empty()));
        }
        times_ms.sort_unstable();
        assert!(times_ms[times_ms.len() / 2] <= 3_000, "the median is too long: {times_ms:?}");
    }
}

/// Old packets arrive again and are accepted, as by a receiver that has restarted and forgotten them.
#[test]
fn replayed_packets_change_no_verdict() {
    for seed in seeds() {
        let mut world = World::new(10, Settings::default(), seed);
        world.kept = Some(Vec::new());
        world.run_for(20_000);
        let old = world.kept.take().unwrap();
        world.kill(4);
        converges(&mut world, 60_000, "after a death");
        let before = world.false_deaths;
        old.iter().cloned().for_each(|packet| world.replay(packet));
        world.run_for(100);
        assert!(
            (0..10).filter(|m| *m != 4).all(|m| world.verdict(m, 4) == Verdict::Down),
            "seed {seed}: old packets made a dead member look alive"
        );
        world.run_for(30_000);
        assert_eq!(world.false_deaths, before, "seed {seed}: old packets made a living member look dead");
        converges(&mut world, 1_000, "after old packets arrived");
    }
}

/// Neither a member without CPU time nor a clock that jumps makes other members look dead.
#[test]
fn pauses_and_clock_jumps_kill_nobody() {
    for seed in seeds() {
        let mut world = World::new(10, Settings::default(), seed);
        for _ in 0..40 {
            let until = world.now + 500 + world.random_below(4_000);
            world.members[0].starved_until = until;
            let pause = until - world.now + 1 + world.random_below(300);
            world.run_for(pause);
        }
        world.members[1].clock_ahead = 3_600_000;
        world.run_for(30_000);
        world.members[1].clock_ahead = 0;
        world.run_for(30_000);
        assert_eq!(world.false_deaths, 0, "seed {seed}");
        converges(&mut world, 30_000, "after the pauses and clock jumps");
    }
}

/// A member that receives no datagrams, as behind a firewall that lets only streams in, says on a stream that it
/// is alive.
#[test]
fn member_reached_only_by_streams_stays_alive() {
    for seed in seeds() {
        for members in [2, 12] {
            let mut world = World::new(members, Settings::default(), seed);
            world.members[0].deaf = true;
            world.run_for(180_000);
            assert_eq!(world.false_deaths, 0, "seed {seed}, {members} members");
            world.members[0].deaf = false;
            converges(&mut world, 60_000, "after datagrams arrive again");
        }
    }
}
