//! Large clusters: their traffic at rest, how soon members know each other, and how soon all know of a death. The last
//! is compared with memberlist's rules in the same simulated network.
//!
//! A debug build simulates few members, a release build a thousand, and for deaths also ten thousand.

use crate::memberlist::Memberlist;
use crate::protocol::Protocol;
use crate::world::World;
use swarm_gossip::{Gossip, Settings};

/// The time and traffic allowed, relative to memberlist's.
const MAX_RATIO: f64 = 1.1;

/// The cluster sizes in `GOSSIP_MEMBERS` (as in `1000,10000`). By default `small` in a debug build, and `large` in a
/// release build.
fn sizes(small: &[usize], large: &[usize]) -> Vec<usize> {
    let asked = std::env::var("GOSSIP_MEMBERS").ok();
    let asked = asked.map(|text| text.split(',').filter_map(|number| number.parse().ok()).collect());
    asked.unwrap_or_else(|| if cfg!(debug_assertions) { small } else { large }.to_vec())
}

/// At most 200 bytes per second and member, whatever the size of the cluster.
#[test]
fn traffic_at_rest_stays_below_200_bytes_a_second() {
    for members in sizes(&[3, 50, 200], &[3, 50, 1000]) {
        let mut world: World<Gossip> = World::new(members, Settings::default(), 1);
        world.run_for(60_000);
        let (packets_before, bytes_before, begun) = (world.packets, world.bytes, world.now);
        world.run_for(120_000);
        let seconds = (world.now - begun) as f64 / 1000.0;
        let per_member = |sum: u64| sum as f64 / seconds / members as f64;
        let (packets, bytes) =
            (per_member(world.packets - packets_before), per_member(world.bytes - bytes_before));
        println!("{members} members at rest: {packets:.2} packets/s, {bytes:.0} B/s each");
        assert!(bytes <= 200.0, "{members} members: {bytes} B/s each");
    }
}

/// All start within five seconds, and the managers list each as it joins. Probes alone would take minutes until
/// everybody has heard of everybody.
#[test]
fn members_that_join_at_once_know_each_other_in_seconds() {
    for members in sizes(&[100], &[1000]) {
        let mut world: World<Gossip> = World::empty(Settings::default(), 1);
        let (steps, begin_ms) = (20, 5_000);
        for step in 0..steps {
            (members * step / steps..members * (step + 1) / steps).for_each(|_| world.add());
            world.list_all();
            (0..world.members.len()).for_each(|member| world.give_roster(member));
            world.run_for(begin_ms / steps as u64);
        }
        let all_met = |world: &World<Gossip>| world.members.iter().all(|member| member.met + 1 == members);
        let before = world.bytes;
        let took = world.run_until(120_000, all_met);
        let took = took.unwrap_or_else(|| panic!("{members} members do not know each other"));
        let each = (world.bytes - before) as usize / members;
        println!(
            "{members} members that join within 5 s: all know each other {took} ms later; {each} bytes each"
        );
        assert!(took <= 30_000, "{members} members: they know each other only after {took} ms");
        assert_eq!(world.false_deaths, 0);
    }
}

struct Cost {
    ms: u64,
    packets: u64,
    bytes: u64,
}

/// Kills one member in a hundred, and measures the time and traffic until all others know.
fn deaths<M: Protocol>(members: usize) -> Cost {
    let mut world: World<M> = World::settled(members, Settings::default(), 1);
    // By then the members' exchanges over streams are spread over the minute.
    world.run_for(60_000);
    let (packets_before, bytes_before) = (world.packets, world.bytes);
    (0..members.div_ceil(100)).for_each(|member| world.kill(member));
    let ms = world.run_until(180_000, World::agrees).expect("all know");
    assert_eq!(world.false_deaths, 0);
    Cost { ms, packets: world.packets - packets_before, bytes: world.bytes - bytes_before }
}

/// One member in a hundred dies, all of them at the same moment.
#[test]
fn deaths_spread_as_fast_as_with_memberlist() {
    for members in sizes(&[100], &[1000, 10_000]) {
        let (ours, theirs) = std::thread::scope(|scope| {
            let theirs = scope.spawn(|| deaths::<Memberlist>(members));
            (deaths::<Gossip>(members), theirs.join().unwrap())
        });
        println!(
            "{members} members, 1 % die: all know after {} ms, {} packets, {} bytes; by memberlist's rules after {} ms, {} packets",
            ours.ms, ours.packets, ours.bytes, theirs.ms, theirs.packets
        );
        assert!(
            ours.ms as f64 <= theirs.ms as f64 * MAX_RATIO,
            "{members} members: all know of the deaths after {} ms, by memberlist's rules after {} ms",
            ours.ms,
            theirs.ms
        );
        assert!(
            ours.packets as f64 <= theirs.packets as f64 * MAX_RATIO,
            "{members} members: {} packets until all know of the deaths, by memberlist's rules {}",
            ours.packets,
            theirs.packets
        );
    }
}

/// Packet loss, starved members, clocks that jump an hour ahead, and a tenth of the members cut off for two minutes.
/// Once all that is over, all members must agree.
#[test]
fn all_members_agree_after_many_faults() {
    for members in sizes(&[60], &[1000]) {
        let mut world: World<Gossip> = World::new(members, Settings::default(), 1);
        world.run_for(10_000);
        let tenth = members / 10;
        (0..tenth).for_each(|member| world.members[member].island = 1);
        (tenth..tenth + members.div_ceil(100)).for_each(|member| world.members[member].starves = true);
        (2 * tenth..3 * tenth).for_each(|member| world.members[member].clock_ahead = 3_600_000);
        world.lost = 50;
        let over = world.now + 120_000;
        while world.now < over {
            for member in (0..members).filter(|member| *member >= tenth && *member < 2 * tenth) {
                if world.members[member].starves && world.members[member].starved_until < world.now {
                    world.members[member].starved_until = world.now + 1_000 + world.random_below(4_000);
                }
            }
            world.run_for(500);
        }
        let false_deaths = world.false_deaths;
        assert_eq!(
            false_deaths, 0,
            "{members} members: some were declared dead although they could be reached"
        );
        world.lost = 0;
        world.members.iter_mut().for_each(|member| member.island = 0);
        let took = world.run_until(300_000, World::agrees);
        println!("{members} members after many faults: they agree {took:?} ms later");
        assert!(took.is_some(), "{members} members do not agree");
    }
}
