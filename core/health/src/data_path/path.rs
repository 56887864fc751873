//! The path to one node, and the probes that test it.
//!
//! A probe is a series of turns, each of which sends one or more hellos. It ends with the first answer; a probe that
//! tests the full size waits for the answer to a full-sized hello. Nearly always one turn is enough. Without an answer,
//! another turn follows every 150 ms.
//!
//! An unanswered turn counts as a miss only if the node has shown a sign of life in the meantime, so neither a dead nor a
//! paused node is reported. That sign may come through a third node, because a path can lose gossip too. Ten misses make a fault.
//! Even if every tenth packet is lost, that happens by chance only once in 16 million probes.

use super::frame::SMALL;
use super::loss::LossTest;
use crate::Misconfiguration;
use alloc::vec::Vec;

/// The pause between two hellos of a probe.
const TURN_MS: u64 = 150;
/// The pause between two hellos after the node has answered, during the search for the largest size that gets
/// through.
const SIZE_TURN_MS: u64 = 100;
/// Misses that make a fault.
const MISSES: u8 = 10;
/// In a partial turn, only hellos below the full size are answered. After this many, full-sized packets count as lost.
const MAX_PARTIAL_TURNS: u8 = 8;
/// After this many partial turns, the search for the largest size that gets through begins.
const PARTIAL_TURNS_BEFORE_SEARCH: u8 = 3;
/// Misses, or partial turns, that confirm a problem that is known already.
const MISSES_TO_CONFIRM: u8 = 3;
/// After this many misses it is likely that something is wrong, so other nodes are probed too.
const SUSPICIOUS_MISSES: u8 = 3;
/// After this many misses this host tests whether it sends the packets at all, and whether the node's
/// data-path address answers. So the results are known when a fault is reported.
const MISSES_BEFORE_TESTS: u8 = 2;
/// A probe ends after this many hellos in a row without an answer or a miss, because the node shows no sign of life.
const MAX_QUIET: u8 = 40;
/// [`MAX_QUIET`] for a suspect that has shown no sign of life during the probe. A broken path makes a node suspect too, so its response
/// through a third node must have time to arrive.
const MAX_QUIET_SUSPECT: u8 = 8;
/// [`MAX_QUIET`] during an examination.
const MAX_QUIET_EXAMINED: u8 = 20;
/// The maximum number of turns of a probe during an examination, which takes six seconds at most. A node that is
/// cut off may show a sign of life now and then, so the limit on quiet turns is not enough.
const MAX_TURNS_EXAMINED: u16 = 30;
/// Two nodes probe each other about equally often. If hellos of the other node have arrived in this time, its packets
/// get through.
const HEARD_MS: u64 = 60_000;
/// The shortest time between a contact and a probe that does not wait for the usual pause.
const HURRY_MS: u64 = 150;
/// Common MTUs between hosts. They are tried when full-sized packets are lost.
const COMMON_SIZES: [u16; 18] = [
    4000, 2000, 1500, 1492, 1480, 1476, 1460, 1450, 1440, 1420, 1400, 1380, 1350, 1300, 1280, 1200, 1000, 576,
];
const COMMON_SIZES_PER_TURN: usize = 6;

/// A node's liveness according to gossip. Times are on the clock of [`super::DataPath`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Life {
    /// When the last message from the node arrived, directly or as a response through another node.
    pub heard_ms: Option<u64>,
    /// When gossip first saw the node's current incarnation.
    pub since_ms: u64,
    /// The node is suspect or down.
    pub is_doubted: bool,
    /// Other nodes do not reach it either.
    pub is_down: bool,
}

/// Why packets do not get through, as far as this node can tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Nothing arrives from the node.
    Silent,
    /// Packets from the node arrive, but it does not get ours.
    AnswersLost,
    /// Nothing at all answers at the node's data-path address.
    Address,
    /// This host has no route to the node's data-path address.
    NoRoute,
    /// A rule of this host drops our packets to the node.
    DroppedHere,
}

/// The result of a test of a node's data-path address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressTest {
    Answers,
    Silent,
    NoRoute,
}

/// The hellos and requests to send in one turn of a probe.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Turn {
    /// The sizes of the hellos.
    pub sizes: Vec<u16>,
    /// The position of this turn in its probe, from 0.
    pub index: u8,
    /// How many earlier turns the probe had; 0 once any of them was answered.
    pub unanswered: u8,
    /// Probe the node through gossip.
    pub ask: bool,
    /// Find out why the hellos are lost.
    pub test: bool,
    /// There have just been so many misses that other nodes should be probed too.
    pub is_suspicious: bool,
}

#[derive(Debug, Default)]
pub(super) struct Path {
    /// When the next probe begins. Each contact with the node moves it.
    pub due_ms: u64,
    /// When the last full-sized hello was sent.
    pub full_ms: u64,
    pub fault: Option<Fault>,
    /// When the probe that found the fault began.
    fault_ms: u64,
    /// The largest size that gets through, if full-sized packets are lost.
    pub largest: Option<u16>,
    /// When the last frame arrived from the node.
    pub heard_ms: Option<u64>,
    /// The number of the current probe, or of the last one: an answer may be late.
    probe_number: u32,
    probe: Option<Probe>,
    /// A setting of this host that loses packets to or from the node, if the last test found one.
    pub misconfiguration: Option<Misconfiguration>,
    /// The result of the last test of the node's data-path address.
    pub address: Option<AddressTest>,
    /// The result of the last test whether this host drops its packets to the node itself.
    pub is_dropped_here: bool,
    pub loss: LossTest,
    /// An examination also measures how many packets are lost.
    pub is_loss_examined: bool,
    /// The last contact, or the end of the last probe.
    idle_since_ms: u64,
}

/// How a probe ends if the answer that it waits for does not come.
enum ProbeResult {
    AllLost,
    /// Only smaller hellos were answered.
    LargeLost,
    /// The node gave no sign of life, so nothing is known about the path to it.
    NoSignOfLife,
    /// An examination cannot wait any longer. The earlier result still holds.
    Undecided,
}

#[derive(Debug, Default)]
struct Probe {
    began_ms: u64,
    sent_ms: u64,
    turns: u16,
    /// Turns since the last answer or miss.
    quiet_turns: u8,
    is_answered: bool,
    misses: u8,
    /// The size to test, if not only small frames.
    full: Option<u16>,
    /// The largest size that was answered.
    largest_answered: u16,
    /// The last turn of which only smaller hellos were answered.
    last_partial_turn: Option<u8>,
    /// How many such turns there were.
    partial_turns: u8,
    /// An examination waits for the result.
    is_examination: bool,
}

impl Path {
    pub fn due_at(due_ms: u64) -> Self {
        Self { due_ms, ..Self::default() }
    }

    pub fn is_probing(&self) -> bool {
        self.probe.is_some()
    }

    pub fn is_examined(&self) -> bool {
        self.probe.as_ref().is_some_and(|probe| probe.is_examination) || self.loss.is_examined()
    }

    pub fn is_healthy(&self) -> bool {
        self.fault.is_none() && self.largest.is_none() && !self.loss.is_known()
    }

    /// The number of the current probe.
    pub fn probe_number(&self) -> u32 {
        self.probe_number
    }

    /// When `turn` has to be called, or a probe begun.
    pub fn next_ms(&self) -> u64 {
        if let Some(probe) = &self.probe {
            return probe.next_ms();
        }
        // The other node counts the hellos of one series at a time, so no probe begins during a loss test.
        self.loss.next_ms().unwrap_or(self.due_ms)
    }

    pub fn begin_probe(&mut self, now: u64, number: u32, full: Option<u16>) {
        self.probe_number = number;
        self.loss.stop();
        self.probe = Some(Probe { began_ms: now, full, ..Probe::default() });
    }

    /// Makes the current probe one whose result is awaited, with a full-sized hello.
    pub fn examine(&mut self, full: u16) {
        if let Some(probe) = &mut self.probe {
            probe.full = Some(full);
            probe.is_examination = true;
        }
    }

    /// True between probes, if packets get through.
    pub fn is_idle(&self) -> bool {
        self.probe.is_none() && self.fault.is_none()
    }

    /// Postpones the next probe.
    pub fn postpone(&mut self, now: u64, pause: u64) {
        self.idle_since_ms = now;
        self.due_ms = now + pause;
    }

    /// Makes the next probe due, unless there was a contact just now.
    pub fn hurry(&mut self, now: u64) {
        let earliest_ms = now.max(self.idle_since_ms + HURRY_MS);
        self.due_ms = self.due_ms.min(earliest_ms);
    }

    /// Takes the next step of the probe, and returns what to send. `None` means that there is nothing to send: no probe
    /// runs, its next turn is not due, or this call has ended it. Only if the turn is not due is `is_probing` still true.
    ///
    /// `can_miss`: unanswered hellos count as misses. `overhead`: the bytes that VXLAN adds to each packet.
    pub fn turn(&mut self, now: u64, life: &Life, can_miss: bool, overhead: u16) -> Option<Turn> {
        let mut probe = self.probe.take()?;
        if now < probe.next_ms() {
            self.probe = Some(probe);
            return None;
        }
        let misses_before = probe.misses;
        if probe.turns > 0 {
            let is_missed = can_miss && self.is_missed(&probe, life);
            if is_missed {
                probe.misses += 1;
                probe.quiet_turns = 0;
            } else {
                probe.quiet_turns += 1;
            }
            if let Some(result) = self.result(&probe, life) {
                self.conclude(now, &probe, result);
                return None;
            }
        }
        let has_just_reached = |misses: u8| probe.misses == misses && misses_before < misses;
        let turn = Turn {
            sizes: probe.next_sizes(overhead),
            index: probe.turns as u8,
            unanswered: if probe.is_answered { 0 } else { u8::try_from(probe.turns).unwrap_or(u8::MAX) },
            // One lost packet does not justify a gossip probe.
            ask: probe.turns > 1 && !probe.is_answered,
            test: has_just_reached(MISSES_BEFORE_TESTS),
            is_suspicious: has_just_reached(SUSPICIOUS_MISSES) && self.fault.is_none(),
        };
        if probe.full.is_some_and(|full| turn.sizes.contains(&full)) {
            self.full_ms = now;
        }
        probe.turns += 1;
        probe.sent_ms = now;
        self.probe = Some(probe);
        Some(turn)
    }

    /// True if the last hello was not answered, although the node is alive.
    fn is_missed(&self, probe: &Probe, life: &Life) -> bool {
        !probe.is_answered && [life.heard_ms, self.heard_ms].iter().flatten().any(|at| *at >= probe.sent_ms)
    }

    /// `None` while the probe continues.
    fn result(&self, probe: &Probe, life: &Life) -> Option<ProbeResult> {
        let max_misses = if self.fault.is_some() { MISSES_TO_CONFIRM } else { MISSES };
        let max_partial_turns = if self.largest.is_some() { MISSES_TO_CONFIRM } else { MAX_PARTIAL_TURNS };
        let max_quiet = if probe.is_examination { MAX_QUIET_EXAMINED } else { MAX_QUIET };
        let is_given_up = life.is_down || (life.is_doubted && probe.quiet_turns >= MAX_QUIET_SUSPECT);
        let seems_dead = is_given_up && probe.misses == 0 && !probe.is_answered;
        if probe.misses >= max_misses {
            Some(ProbeResult::AllLost)
        } else if probe.partial_turns >= max_partial_turns {
            Some(ProbeResult::LargeLost)
        } else if probe.is_examination && probe.turns >= MAX_TURNS_EXAMINED && probe.misses > 0 {
            Some(ProbeResult::Undecided)
        } else if probe.quiet_turns >= max_quiet || seems_dead {
            Some(ProbeResult::NoSignOfLife)
        } else {
            None
        }
    }

    fn conclude(&mut self, now: u64, probe: &Probe, result: ProbeResult) {
        match result {
            ProbeResult::NoSignOfLife => self.fault = None,
            ProbeResult::Undecided => {}
            ProbeResult::LargeLost => {
                self.largest = Some(probe.largest_answered.max(self.largest.unwrap_or_default()))
            }
            ProbeResult::AllLost => {
                if self.fault.is_none() {
                    self.fault_ms = probe.began_ms;
                }
                self.fault = Some(self.diagnose(now));
            }
        }
    }

    /// The most specific cause that is known for the loss of all hellos.
    fn diagnose(&self, now: u64) -> Fault {
        let since = self.fault_ms.max(now.saturating_sub(HEARD_MS));
        let is_heard = self.heard_ms.is_some_and(|at| at >= since);
        if self.address == Some(AddressTest::NoRoute) {
            Fault::NoRoute
        } else if self.is_dropped_here {
            Fault::DroppedHere
        } else if self.address == Some(AddressTest::Silent) {
            Fault::Address
        } else if is_heard {
            Fault::AnswersLost
        } else {
            Fault::Silent
        }
    }

    /// Records the answer to a hello of `arrived` bytes from this turn of the probe `number`. Returns true if the answer
    /// ends the probe.
    pub fn answered(&mut self, number: u32, turn: u8, arrived: u16) -> bool {
        if number != self.probe_number {
            return false;
        }
        self.fault = None;
        let Some(probe) = &mut self.probe else { return false };
        probe.is_answered = true;
        probe.largest_answered = probe.largest_answered.max(arrived);
        match probe.full {
            Some(full) if probe.largest_answered < full => {
                // Several small hellos of one turn may be answered, but the turn counts once.
                let previous_turn = probe.last_partial_turn.replace(turn);
                if previous_turn != Some(turn) {
                    probe.partial_turns += 1;
                    probe.quiet_turns = 0;
                }
                return false;
            }
            Some(_) => self.largest = None,
            None => {}
        }
        self.probe = None;
        true
    }
}

impl Probe {
    fn next_ms(&self) -> u64 {
        if self.turns == 0 {
            return self.began_ms;
        }
        let pause_ms = if self.is_answered { SIZE_TURN_MS } else { TURN_MS };
        self.sent_ms + pause_ms
    }

    /// The sizes of the hellos of the next turn. If the full size is tested, the first two turns contain a full-sized
    /// hello. After that, large hellos are repeated only once a small one was answered.
    fn next_sizes(&self, overhead: u16) -> Vec<u16> {
        let full = match self.full {
            Some(full) if self.turns < 2 || self.is_answered => full,
            Some(_) | None => return Vec::from([SMALL]),
        };
        let mut sizes = Vec::from([full]);
        if self.turns > 0 {
            sizes.push(SMALL);
        }
        // Once the full size has been lost several times, each turn also tries the next few common sizes.
        if let Some(search_turn) = self.partial_turns.checked_sub(PARTIAL_TURNS_BEFORE_SEARCH) {
            let smaller =
                COMMON_SIZES.iter().map(|size| size.saturating_sub(overhead)).filter(|size| *size < full);
            sizes.extend(
                smaller.skip(usize::from(search_turn) * COMMON_SIZES_PER_TURN).take(COMMON_SIZES_PER_TURN),
            );
        }
        sizes
    }
}
