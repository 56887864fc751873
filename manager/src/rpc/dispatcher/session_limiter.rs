//! Limits how often a node may open a session with this manager.
//!
//! A new session usually writes a Raft entry. A worker whose sessions end at once, because a change is missing each
//! time or its daemon crashes, must not keep the managers busy. The count begins again when an operator changes the
//! node, because the node also opens a new session after each promotion or demotion.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use swarm_model::{NodeId, Revision};

/// Maximum number of sessions that a node may open within `WINDOW`. A node that loses its manager opens one, and so
/// does a daemon that is restarted by hand.
const MAX_SESSIONS: usize = 3;
const WINDOW: Duration = Duration::from_secs(8);
/// Maximum number of nodes that are remembered. A new one evicts the node whose last session is the oldest.
const MAX_NODES: usize = 10_000;

#[derive(Debug, Default)]
pub struct SessionLimiter {
    recent: BTreeMap<NodeId, RecentSessions>,
}

/// The sessions that a node opened since an operator last changed it.
#[derive(Debug, Default)]
struct RecentSessions {
    changed: Revision,
    times: VecDeque<Instant>,
}

impl SessionLimiter {
    /// Counts a new session, or says how long the node must wait. A rejected attempt does not extend the wait.
    /// `changed`: the revision in which an operator last changed the node.
    pub fn admit(&mut self, node: NodeId, changed: Revision, now: Instant) -> Result<(), TooOften> {
        if self.recent.len() >= MAX_NODES && !self.recent.contains_key(&node) {
            self.make_room(now);
        }
        let sessions = self.recent.entry(node).or_default();
        if sessions.changed != changed {
            *sessions = RecentSessions { changed, times: VecDeque::new() };
        }
        let times = &mut sessions.times;
        times.retain(|time| now.saturating_duration_since(*time) < WINDOW);
        match times.front() {
            Some(first) if times.len() >= MAX_SESSIONS => {
                Err(TooOften { wait: WINDOW.saturating_sub(now.saturating_duration_since(*first)) })
            }
            _ => {
                times.push_back(now);
                Ok(())
            }
        }
    }

    fn make_room(&mut self, now: Instant) {
        let last = |sessions: &RecentSessions| sessions.times.back().copied();
        self.recent.retain(|_, sessions| {
            last(sessions).is_some_and(|time| now.saturating_duration_since(time) < WINDOW)
        });
        if self.recent.len() < MAX_NODES {
            return;
        }
        let oldest = self.recent.iter().min_by_key(|(_, sessions)| last(sessions)).map(|(node, _)| *node);
        if let Some(node) = oldest {
            self.recent.remove(&node);
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node has opened {MAX_SESSIONS} sessions with this manager within {} s; try again in {} s, or use another manager",
    WINDOW.as_secs(),
    .wait.as_secs() + 1
)]
pub struct TooOften {
    wait: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u32) -> NodeId {
        let mut random = [0; 16];
        random[..4].copy_from_slice(&number.to_be_bytes());
        NodeId::from_random(random)
    }

    #[test]
    fn fourth_session_within_eight_seconds_has_to_wait() {
        let (mut session_limiter, start) = (SessionLimiter::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        for second in 0..3 {
            session_limiter.admit(node(1), 1, at(second)).unwrap();
        }
        let refused = session_limiter.admit(node(1), 1, at(3)).unwrap_err();
        assert_eq!(refused.wait, Duration::from_secs(5));
        assert!(refused.to_string().contains("3 sessions"), "{refused}");
        session_limiter.admit(node(2), 1, at(3)).unwrap();
        session_limiter.admit(node(1), 1, at(7)).unwrap_err();
        session_limiter.admit(node(1), 1, at(8)).unwrap();
        session_limiter.admit(node(1), 1, at(8)).unwrap_err();
    }

    /// Regression: one of ten promotions and demotions in a row took six seconds, because each moves the node's
    /// session.
    #[test]
    fn operator_changes_reset_the_session_count() {
        let (mut session_limiter, now) = (SessionLimiter::default(), Instant::now());
        for change in 1..20 {
            session_limiter.admit(node(1), change, now).unwrap();
            session_limiter.admit(node(1), change, now).unwrap();
        }
        session_limiter.admit(node(1), 19, now).unwrap();
        session_limiter.admit(node(1), 19, now).unwrap_err();
    }

    #[test]
    fn number_of_remembered_nodes_is_bounded() {
        let (mut session_limiter, now) = (SessionLimiter::default(), Instant::now());
        for number in 0..(MAX_NODES as u32 + 10) {
            session_limiter.admit(node(number), 1, now).unwrap();
        }
        assert_eq!(session_limiter.recent.len(), MAX_NODES);
    }
}
