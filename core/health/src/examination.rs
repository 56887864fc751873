//! Decides how long a manager asks a node that does not answer.
//!
//! A node is silent for a moment while its daemon restarts, or while its session moves away from a manager
//! that has died. So the manager asks again. Gossip distinguishes both cases from a dead host, so that the
//! operator need not wait for one.

use swarm_model::NodeState;

/// The pause between two attempts.
pub const ATTEMPT_PAUSE_MS: u64 = 300;
/// The time in which a node must acknowledge a request. Its checks run afterward and have their own, longer limit,
/// so that nobody waits that long for a dead host.
pub const PRESENCE_MS: u64 = 2_000;
/// Time for the checks of a node. They need less than two seconds if nothing is wrong, and about four to distinguish
/// packet loss from a busy host.
pub const CHECKS_MS: u64 = 6_000;
/// How long the manager keeps asking a node that gossip also suspects or considers dead. This is long enough for a
/// daemon to restart, and short enough that a dead host, for which one attempt takes longer, is asked only once.
const DOUBTED_MS: u64 = 2_300;
/// How long the manager keeps asking a node that gossip considers alive.
/// Such a node finds another manager within this time.
const ALIVE_MS: u64 = 6_000;

/// The facts about a node that did not answer an attempt.
#[derive(Debug, Clone, Copy)]
pub struct Unanswered {
    /// The node's recorded state; `None` if the node has been removed.
    pub state: Option<NodeState>,
    pub is_manager: bool,
    /// It was already found to be dead before it was asked.
    pub is_known_dead: bool,
    /// The managers have no quorum.
    pub lacks_quorum: bool,
    /// Gossip suspects it, or considers it dead.
    pub is_doubted: bool,
    /// How long it has been asked.
    pub asked_ms: u64,
}

/// The decision about a node that did not answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AfterSilence {
    AskAgain,
    /// It should answer, and does not.
    Silent,
    /// It was already found to be dead.
    Dead,
    /// It never was up, or has left.
    Absent,
    /// It is a worker. The sessions of workers end when the quorum is lost, so its silence means nothing.
    WithoutManager,
}

impl Unanswered {
    pub fn next(&self) -> AfterSilence {
        let is_dead = match self.state {
            // With a quorum, the record is current and overrides `is_known_dead`. Without one, nobody can update it.
            Some(NodeState::Ready | NodeState::Unknown) => self.is_known_dead && self.lacks_quorum,
            Some(NodeState::Down) => self.is_known_dead,
            Some(NodeState::Pending | NodeState::Disconnected) | None => return AfterSilence::Absent,
        };
        let timeout_ms = if self.is_doubted { DOUBTED_MS } else { ALIVE_MS };
        if is_dead {
            AfterSilence::Dead
        } else if self.lacks_quorum && !self.is_manager {
            AfterSilence::WithoutManager
        } else if self.asked_ms >= timeout_ms {
            AfterSilence::Silent
        } else {
            AfterSilence::AskAgain
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How long a request takes to time out if it goes to a dead host or through a dead manager.
    const TIMEOUT_MS: u64 = PRESENCE_MS + 800;

    fn unanswered(asked_ms: u64) -> Unanswered {
        Unanswered {
            state: Some(NodeState::Ready),
            is_manager: false,
            is_known_dead: false,
            lacks_quorum: false,
            is_doubted: false,
            asked_ms,
        }
    }

    /// Examines a node, and returns how long that takes and whether the node answers. `ask` returns the same for an
    /// attempt that begins at this time. Gossip notices a dead node at `doubted_ms`.
    fn examine(doubted_ms: u64, ask: impl Fn(u64) -> (u64, bool)) -> (u64, bool) {
        let mut now = 0;
        loop {
            let (took, is_answered) = ask(now);
            now += took;
            let state = Unanswered { is_doubted: now >= doubted_ms, ..unanswered(now) };
            if is_answered || state.next() == AfterSilence::Silent {
                return (now, is_answered);
            }
            now += ATTEMPT_PAUSE_MS;
        }
    }

    #[test]
    fn dead_hosts_do_not_delay_an_examination() {
        let (took, is_answered) = examine(1_500, |_| (TIMEOUT_MS, false));
        assert!(!is_answered && took <= 3_000, "{took} ms");
        // If only the daemon was killed, each attempt fails at once.
        let killed = examine(1_500, |_| (1, false));
        assert!(!killed.1 && killed.0 <= 3_000, "{} ms", killed.0);
    }

    #[test]
    fn fifty_nodes_of_which_five_are_dead_are_examined_within_ten_seconds() {
        let examined = (0..50).map(|number| match number {
            0..5 => examine(2_500, |_| (TIMEOUT_MS, false)),
            // Their manager is among the dead ones, so they look for another one, and have it after this time.
            5..15 => examine(u64::MAX, |now| if now < 5_000 { (TIMEOUT_MS, false) } else { (2_000, true) }),
            _ => examine(u64::MAX, |_| (2_000, true)),
        });
        let examined: alloc::vec::Vec<(u64, bool)> = examined.collect();
        assert_eq!(examined.iter().filter(|(_, is_answered)| !is_answered).count(), 5);
        let longest = examined.iter().map(|(took, _)| *took).max();
        assert!(longest.is_some_and(|took| took <= 10_000), "{longest:?}");
    }

    #[test]
    fn restarting_daemon_is_not_silent() {
        let restarted = examine(500, |now| if now < 2_000 { (1, false) } else { (1_000, true) });
        assert!(restarted.1, "{restarted:?}");
    }

    #[test]
    fn manager_that_stops_answering_is_silent_even_without_a_quorum() {
        let worker = Unanswered { lacks_quorum: true, ..unanswered(0) };
        assert_eq!(worker.next(), AfterSilence::WithoutManager);
        let manager = Unanswered { is_manager: true, ..worker };
        assert_eq!(manager.next(), AfterSilence::AskAgain);
        let later = Unanswered { is_doubted: true, asked_ms: TIMEOUT_MS, ..manager };
        assert_eq!(later.next(), AfterSilence::Silent);
        assert_eq!(Unanswered { is_known_dead: true, ..manager }.next(), AfterSilence::Dead);
    }
}
