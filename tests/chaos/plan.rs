//! Chooses the schedule of faults from a seed. The same seed gives the same schedule.

use std::fmt;
use swarm_tests::rng::Rng;

/// The bounds of the time from one fault to the next, and of how long each lasts.
const GAP_MS: (usize, usize) = (200, 2_500);
const LASTS_MS: (usize, usize) = (150, 4_000);
const SECOND_TRACK_MS: usize = 15_000;
/// The largest error of a clock, in both directions.
const OFFSET_S: usize = 3_600;

/// The host that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The leader at the beginning of the fault.
    Leader,
    Host(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Ends the daemon with SIGKILL, and starts it again afterwards.
    Kill(Target),
    /// Ends the daemon with SIGTERM, and starts it again afterwards.
    Restart(Target),
    /// Suspends the daemon with SIGSTOP, and resumes it afterwards.
    Freeze(Target),
    /// Drops all control-plane packets to and from this host.
    Isolate(Target),
    /// Drops all control-plane packets to this host. Its own packets still arrive.
    DropIncoming(Target),
    /// Drops control-plane packets in one direction between two hosts.
    Cut { from: usize, to: usize },
    /// Drops this share of all control-plane packets.
    Loss { percent: usize },
    /// Sets the round trip to the distant hosts, with 1 % loss.
    Delay { round_trip_ms: u64 },
    /// Makes each fsync take this much longer.
    SlowDisk { target: Target, ms: usize },
    /// Changes the wall clock.
    Clock { target: Target, seconds: i64 },
    /// Kills every manager at once.
    KillManagers,
    /// Demotes a manager, and promotes it again afterwards.
    Demote(Target),
    /// Promotes a worker, and demotes it again afterwards.
    Promote(usize),
    /// The spare host leaves or is removed, and joins again. If it joins as a manager, it is demoted afterwards.
    Rejoin { removed: bool, manager: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    pub at_ms: usize,
    pub lasts_ms: usize,
    pub fault: Fault,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6} ms for {:>4} ms: {:?}", self.at_ms, self.lasts_ms, self.fault)
    }
}

/// A schedule for this many seconds and `hosts` hosts, of which the first `managers` are managers.
pub fn plan(seed: u64, seconds: usize, (managers, hosts): (usize, usize)) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    let between = |rng: &mut Rng, (least, most): (usize, usize)| least + rng.below(most - least);
    let mut steps = Vec::new();
    let mut at_ms = 0;
    loop {
        at_ms += between(&mut rng, GAP_MS);
        if at_ms >= seconds * 1_000 {
            steps.extend(second_track(seed, seconds, (managers, hosts)));
            steps.sort_by_key(|step| step.at_ms);
            return steps;
        }
        let fault = fault(&mut rng, managers, hosts);
        let lasts_ms = between(&mut rng, LASTS_MS);
        steps.push(Step { at_ms, lasts_ms, fault });
    }
}

/// Delays, and changes of role whose leader is lost at a random step. They overlap with the other faults.
fn second_track(seed: u64, seconds: usize, (managers, hosts): (usize, usize)) -> Vec<Step> {
    let mut rng = Rng::new(!seed);
    let mut steps = Vec::new();
    for at_ms in (0..seconds * 1_000).step_by(SECOND_TRACK_MS) {
        let round_trip_ms = [0, 80, 250, 400][rng.below(4)];
        steps.push(Step { at_ms, lasts_ms: SECOND_TRACK_MS * 9 / 10, fault: Fault::Delay { round_trip_ms } });
        let change = match rng.below(2) {
            0 => Fault::Promote(managers + 1 + rng.below(hosts - managers)),
            _ => Fault::Demote(Target::Host(1 + rng.below(managers))),
        };
        let change_ms = at_ms + SECOND_TRACK_MS / 4;
        steps.push(Step { at_ms: change_ms, lasts_ms: LASTS_MS.1, fault: change });
        let interruption = [Fault::Kill, Fault::DropIncoming, Fault::Freeze][rng.below(3)](Target::Leader);
        // A change takes a few hundred milliseconds, and some round trips.
        let after_ms = rng.below(400 + 4 * round_trip_ms as usize);
        steps.push(Step { at_ms: change_ms + after_ms, lasts_ms: LASTS_MS.1, fault: interruption });
    }
    steps
}

fn fault(rng: &mut Rng, managers: usize, hosts: usize) -> Fault {
    let target = |rng: &mut Rng| match rng.below(3) {
        0 => Target::Leader,
        1 => Target::Host(1 + rng.below(managers)),
        _ => Target::Host(1 + rng.below(hosts)),
    };
    // The width of each range is the fault's weight.
    match rng.below(24) {
        0..4 => Fault::Kill(target(rng)),
        4..6 => Fault::Restart(target(rng)),
        6..9 => Fault::Freeze(target(rng)),
        9..11 => Fault::Isolate(target(rng)),
        11..13 => Fault::DropIncoming(target(rng)),
        13..15 => {
            let from = 1 + rng.below(managers);
            // `to` is any manager but `from`.
            Fault::Cut { from, to: 1 + (from + rng.below(managers - 1)) % managers }
        }
        15 => Fault::Loss { percent: [1, 10, 30][rng.below(3)] },
        16 | 17 => Fault::SlowDisk { target: target(rng), ms: [20, 200, 1_000][rng.below(3)] },
        18 => {
            let seconds = rng.below(2 * OFFSET_S) as i64 - OFFSET_S as i64;
            Fault::Clock { target: target(rng), seconds }
        }
        19 => Fault::KillManagers,
        20 | 21 => Fault::Demote(match rng.below(2) {
            0 => Target::Leader,
            _ => Target::Host(1 + rng.below(managers)),
        }),
        22 => Fault::Promote(managers + 1 + rng.below(hosts - managers)),
        _ => Fault::Rejoin { removed: rng.below(2) == 0, manager: rng.below(2) == 0 },
    }
}

#[test]
fn same_seed_gives_same_schedule() {
    let of = |seed| plan(seed, 120, (3, 5));
    assert!(of(1) == of(1) && of(1) != of(2));
    let steps = of(3);
    assert!(steps.len() > 60 && steps.is_sorted_by_key(|step| step.at_ms), "{steps:?}");
    for step in steps {
        match step.fault {
            Fault::Cut { from, to } => {
                assert!(from != to && (1..=3).contains(&from) && (1..=3).contains(&to), "{step}");
            }
            Fault::Promote(worker) => assert!([4, 5].contains(&worker), "{step}"),
            _ => {}
        }
    }
}
