//! Chooses the rounds of the soak from a seed: what the operator does, and which fault strikes meanwhile.

use super::cluster::SERVERS;
use super::source::{Edit, Flaw};
use std::time::Duration;
use swarm_tests::rng::Rng;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Deploy(Edit),
    Broken(Flaw),
    /// Sends a signal to the command of a deploy.
    Cancel {
        signal: &'static str,
        after: Duration,
        rolls_back: bool,
    },
    Canary {
        promotes: bool,
    },
    Rollback,
    Scale(usize),
    Restart,
    Rebalance,
    Drain(usize),
    /// Moves the database this many servers on.
    Move(usize),
    Backup,
    Restore,
    RenewSite,
    RotateCa,
    /// Restarts one daemon after the other from another file, which also replaces its helper processes.
    Upgrade,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    KillDaemon,
    StopDaemon,
    KillEngine,
    Reboot,
    /// Nothing runs on the server, and it responds to no packet.
    Pause,
    /// All packets to and from the server are delayed.
    Delay {
        round_trip_ms: u64,
    },
    /// The server reaches no other one, but visitors still reach it.
    Partition,
    /// The same for the control plane only.
    CutControl,
    FullDisk {
        free_mib: u64,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    Leader,
    Database,
    Server(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fault {
    pub harm: Harm,
    pub victim: Victim,
    pub lasts: Duration,
}

/// Something that begins this long after its round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct At<T>(pub Duration, pub T);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// One or two, each from its own terminal.
    pub actions: Vec<At<Action>>,
    pub fault: Option<At<Fault>>,
    /// After a release that did not succeed, the operator either rolls back or deploys a fix.
    pub repairs_by_rollback: bool,
}

pub fn rounds(seed: u64) -> impl Iterator<Item = Round> {
    let mut rng = Rng::new(seed);
    std::iter::repeat_with(move || round(&mut rng))
}

fn round(rng: &mut Rng) -> Round {
    let mut actions = vec![At(up_to(rng, 2), action(rng))];
    if rng.percent(50) {
        actions.push(At(up_to(rng, 8), action(rng)));
    }
    // A rotation would lock out the other terminal.
    if actions.iter().any(|At(_, action)| *action == Action::RotateCa) {
        actions.truncate(1);
    }
    let fault = rng.percent(65).then(|| At(up_to(rng, 8), fault(rng)));
    Round { actions, fault, repairs_by_rollback: rng.percent(50) }
}

/// The width of each range is the action's weight.
fn action(rng: &mut Rng) -> Action {
    match rng.below(32) {
        0..9 => Action::Deploy(one_of(rng, &Edit::ALL)),
        9..12 => Action::Broken(one_of(rng, &Flaw::ALL)),
        12..14 => Action::Cancel {
            signal: one_of(rng, &["INT", "KILL"]),
            after: Duration::from_millis(500) + up_to(rng, 8),
            rolls_back: rng.percent(50),
        },
        14..16 => Action::Canary { promotes: rng.percent(60) },
        16..18 => Action::Rollback,
        18..20 => Action::Scale(2 + rng.below(4)),
        20..22 => Action::Drain(1 + rng.below(SERVERS)),
        22..24 => Action::Move(1 + rng.below(SERVERS - 1)),
        24..26 => Action::Restore,
        26 => Action::Backup,
        27 => Action::Restart,
        28 => Action::Rebalance,
        29 => Action::RenewSite,
        30 => Action::RotateCa,
        _ => Action::Upgrade,
    }
}

fn fault(rng: &mut Rng) -> Fault {
    let harm = match rng.below(18) {
        0..3 => Harm::KillDaemon,
        3 => Harm::StopDaemon,
        4..6 => Harm::KillEngine,
        6..8 => Harm::Reboot,
        8..10 => Harm::Partition,
        10 => Harm::CutControl,
        11..14 => Harm::Pause,
        14..16 => Harm::Delay { round_trip_ms: one_of(rng, &[80, 250]) },
        _ => Harm::FullDisk { free_mib: one_of(rng, &[0, 8]) },
    };
    let any = Victim::Server(1 + rng.below(SERVERS));
    let victim = one_of(rng, &[Victim::Leader, Victim::Database, any]);
    let longest = one_of(rng, &[3, 15, 15, 45]);
    let lasts =
        if harm == Harm::Pause { Duration::from_secs(1) + up_to(rng, 19) } else { up_to(rng, longest) };
    // Somebody has to be told of these.
    let lasts = if harm == Harm::Reboot && longest > 15 { lasts + Duration::from_secs(60) } else { lasts };
    Fault { harm, victim, lasts }
}

fn one_of<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len())]
}

fn up_to(rng: &mut Rng, seconds: usize) -> Duration {
    Duration::from_millis(100 * rng.below(10 * seconds) as u64)
}
