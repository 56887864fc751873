//! Measures how many packets are lost on the way to another node, and on the way back.
//!
//! A test is a series of small hellos. Each answer says how many hellos of the series have arrived, so it is known which
//! direction loses packets. Only what was sent before the last answered hello counts: a late answer is not counted as lost.
//!
//! A test begins when probes needed many repeated hellos, or for an examination. It continues while it is unclear. The
//! finding needs so much evidence that it appears by chance only once in ten million tests while every tenth packet is
//! lost. It clears when a later test loses few packets.

use super::{Here, Peer};
use crate::{Finding, NodeRef, Severity};
use alloc::format;

/// The hellos of the first series of a test, and of each further one.
const FIRST_SERIES_HELLOS: u8 = 20;
const FURTHER_SERIES_HELLOS: u8 = 50;
/// The pause between two hellos of a series.
const HELLO_MS: u64 = 5;
/// How long the last answers of a series are awaited.
const WAIT_MS: u64 = 100;
/// A test ends after this many hellos, even if it is still unclear whether the loss is considerable.
const MAX_HELLOS: u32 = 400;
/// Less loss than this needs no further series, and ends a finding.
const FEW_PERCENT: u32 = 18;
/// A test begins when `LossTest::suspicion` reaches this score. Each lost hello of a probe adds 2, and each answered probe subtracts 1.
const SUSPICIOUS: u32 = 8;
/// How often a path with known loss is tested again.
const RETEST_MS: u64 = 60_000;

/// Packets in one direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Count {
    sent: u32,
    lost: u32,
}

impl Count {
    fn add(&mut self, sent: u8, arrived: u8) {
        self.sent += u32::from(sent);
        self.lost += u32::from(sent.saturating_sub(arrived));
    }

    /// The share of lost packets, rounded to the nearest percent.
    fn percent(self) -> u32 {
        (100 * self.lost + self.sent / 2) / self.sent.max(1)
    }

    /// True if chance cannot explain the loss: a sequential probability ratio test of a loss of 25 % against one of 10 %.
    /// The test's bound is `lost >= 14.7 + sent / 6`, here multiplied by 6 to avoid fractions.
    fn is_certain(self) -> bool {
        6 * self.lost >= 88 + self.sent
    }

    /// False while nothing was sent.
    fn is_low(self) -> bool {
        100 * self.lost < FEW_PERCENT * self.sent
    }
}

/// The loss in one direction.
#[derive(Debug, Default)]
struct OneWay {
    /// The packets of the current test.
    count: Count,
    /// The loss that an earlier test has found.
    known_percent: Option<u32>,
}

impl OneWay {
    fn needs_more_hellos(&self) -> bool {
        let is_decided = self.known_percent.is_some() || self.count.is_certain() || self.count.is_low();
        !is_decided && self.count.sent < MAX_HELLOS
    }

    /// A known loss stays until a test has lost few of its packets.
    fn conclude(&mut self) {
        match self.known_percent {
            Some(_) if self.count.is_low() => self.known_percent = None,
            None if self.count.is_certain() => self.known_percent = Some(self.count.percent()),
            Some(_) | None => {}
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct LossTest {
    /// The evidence of loss from the probes so far. A test begins at [`SUSPICIOUS`].
    suspicion: u32,
    series: Option<Series>,
    /// The hellos, on their way to the node.
    outbound: OneWay,
    /// The answers, on their way back.
    inbound: OneWay,
    /// When a path with known loss is tested again.
    retest_ms: u64,
    /// An examination waits for the result.
    is_examination: bool,
}

#[derive(Debug, Default)]
struct Series {
    number: u32,
    length: u8,
    sent: u8,
    next_ms: u64,
    /// How many answers have come back.
    answers: u8,
    /// How many hellos the other node has counted.
    arrived: u8,
    /// How many hellos were sent up to and including the last one that was answered.
    sent_until_last_answer: u8,
}

impl LossTest {
    pub fn is_running(&self) -> bool {
        self.series.is_some()
    }

    pub fn is_examined(&self) -> bool {
        self.is_examination && self.is_running()
    }

    pub fn is_suspected(&self) -> bool {
        self.suspicion > 0 || self.is_known()
    }

    pub fn is_known(&self) -> bool {
        self.outbound.known_percent.is_some() || self.inbound.known_percent.is_some()
    }

    /// Records an answered probe. `lost`: its hellos that were lost before the answer. Returns true if a test should
    /// begin.
    pub fn record_probe(&mut self, now: u64, lost: u8) -> bool {
        self.suspicion = (self.suspicion + 2 * u32::from(lost)).saturating_sub(1);
        let is_due = if self.is_known() { now >= self.retest_ms } else { self.suspicion >= SUSPICIOUS };
        is_due && !self.is_running()
    }

    pub fn begin(&mut self, now: u64, number: u32, is_examination: bool) {
        self.suspicion = 0;
        self.outbound.count = Count::default();
        self.inbound.count = Count::default();
        self.is_examination = is_examination;
        self.series = Some(Series { number, length: FIRST_SERIES_HELLOS, next_ms: now, ..Series::default() });
    }

    pub fn stop(&mut self) {
        self.series = None;
    }

    pub fn next_ms(&self) -> Option<u64> {
        self.series.as_ref().map(|series| series.next_ms)
    }

    /// If a hello is due, counts it as sent, and returns the number of the series and the hello's index in it (its turn).
    /// Concludes the series instead if all hellos are sent and the wait for their answers is over.
    pub fn turn(&mut self, now: u64) -> Option<(u32, u8)> {
        let series = self.series.as_mut().filter(|series| now >= series.next_ms)?;
        if series.sent == series.length {
            self.conclude(now);
            return None;
        }
        let turn = series.sent;
        series.sent += 1;
        series.next_ms = now + if series.sent == series.length { WAIT_MS } else { HELLO_MS };
        Some((series.number, turn))
    }

    /// Takes an answer. `arrived`: the hellos of the series that the other node has counted. Nodes of older releases do not
    /// count, and say 0.
    pub fn answered(&mut self, now: u64, (number, turn): (u32, u8), arrived: u8) {
        let Some(series) = self.series.as_mut().filter(|series| series.number == number) else { return };
        if arrived == 0 {
            self.series = None;
            return;
        }
        series.answers = series.answers.saturating_add(1);
        series.arrived = series.arrived.max(arrived);
        series.sent_until_last_answer = series.sent_until_last_answer.max(turn.saturating_add(1));
        // The last hello is answered, so the series can be concluded at once.
        if series.sent_until_last_answer == series.length {
            series.next_ms = now;
        }
    }

    fn conclude(&mut self, now: u64) {
        let Some(series) = self.series.take() else { return };
        self.outbound.count.add(series.sent_until_last_answer, series.arrived);
        // The other node has sent one answer for each hello that arrived.
        self.inbound.count.add(series.arrived, series.answers);
        let is_unclear = self.outbound.needs_more_hellos() || self.inbound.needs_more_hellos();
        if series.answers > 0 && is_unclear {
            let number = series.number.wrapping_add(1);
            self.series =
                Some(Series { number, length: FURTHER_SERIES_HELLOS, next_ms: now, ..Series::default() });
            return;
        }
        self.outbound.conclude();
        self.inbound.conclude();
        self.retest_ms = now + RETEST_MS;
    }

    pub fn finding(&self, here: &Here, other: NodeRef, peer: &Peer) -> Option<Finding> {
        let (node, there, port) = (&here.node.hostname, &peer.hostname, here.port);
        let (direction, percent, receiver) = match (self.outbound.known_percent, self.inbound.known_percent) {
            (Some(outbound), Some(inbound)) => {
                (format!("between {node} and {there}"), outbound.max(inbound), there)
            }
            (Some(percent), None) => (format!("from {node} to {there}"), percent, there),
            (None, Some(percent)) => (format!("from {there} to {node}"), percent, node),
            (None, None) => return None,
        };
        Some(Finding {
            other: Some(other),
            what: format!("About {percent}% of the packets {direction} are lost."),
            breaks: format!("Connections between containers on {node} and {there} are slow or fail."),
            fix: format!(
                "Look for a faulty or overloaded link between these hosts, and on {receiver} for a firewall rule that drops \
                 some packets (UDP {port})."
            ),
            ..Finding::on(&here.node, LOSS, Severity::Risk)
        })
    }
}

/// Some packets between two nodes are lost.
pub(crate) const LOSS: &str = "data-path-loss";

/// Counts the hellos of another node's series.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Arrivals {
    number: u32,
    count: u8,
    /// The rate limit has suppressed an answer, so answers no longer show what is lost.
    is_incomplete: bool,
}

impl Arrivals {
    /// Counts a hello of series `number`. Returns the count to put into the answer; 0 means unknown.
    pub fn add(&mut self, number: u32, may_answer: bool) -> u8 {
        if self.number != number {
            *self = Self { number, ..Self::default() };
        }
        self.count = self.count.saturating_add(1);
        self.is_incomplete |= !may_answer;
        if self.is_incomplete { 0 } else { self.count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a test in which every packet takes this long. `passes` says which ones arrive, by the direction and their number.
    fn measured(delay_ms: u64, mut passes: impl FnMut(bool, u32) -> bool) -> [Option<u32>; 2] {
        let (mut test, mut arrivals, mut now) = (LossTest::default(), Arrivals::default(), 0);
        let (mut sent, mut answers) = (0, alloc::collections::VecDeque::new());
        test.begin(now, 1, true);
        while test.is_examined() {
            if let Some((number, turn)) = test.turn(now) {
                sent += 1;
                if passes(true, sent) {
                    let arrived = arrivals.add(number, true);
                    if passes(false, sent) {
                        answers.push_back((now + delay_ms, (number, turn), arrived));
                    }
                }
            }
            while answers.front().is_some_and(|(at, ..)| *at <= now) {
                let (_, hello, arrived) = answers.pop_front().unwrap();
                test.answered(now, hello, arrived);
            }
            now += 1;
        }
        assert!(now <= 4_000, "{now} ms");
        [test.outbound.known_percent, test.inbound.known_percent]
    }

    #[test]
    fn loss_is_known_by_its_direction() {
        assert_eq!(measured(1, |is_there, number| !is_there || number % 2 == 0), [Some(50), None]);
        assert_eq!(measured(1, |is_there, number| is_there || number % 2 == 0), [None, Some(50)]);
        assert_eq!(measured(1, |is_there, number| !is_there || number % 3 != 0), [Some(33), None]);
        assert_eq!(measured(1, |is_there, number| !is_there || number % 10 != 0), [None, None]);
    }

    #[test]
    fn late_answers_are_not_counted_as_lost() {
        for delay_ms in [0, 40, 90, 150, 400] {
            assert_eq!(measured(delay_ms, |_, _| true), [None, None], "{delay_ms} ms");
        }
    }

    #[test]
    fn node_of_an_older_release_is_not_judged() {
        let mut test = LossTest::default();
        test.begin(0, 1, true);
        let hello = test.turn(0).unwrap();
        test.answered(1, hello, 0);
        assert!(!test.is_running() && !test.is_known());
    }
}
