//! Collects reports about nodes that do not respond when other nodes probe them by gossip.
//!
//! Managers do not act on gossip itself, because any member could send gossip in another member's name. Instead, each
//! node reports in its session which nodes did not respond to its own probes, and managers forward these reports to the
//! leader. Two reporters are needed. A node without a session then loses its grace period: it is Down within the next
//! rounds, not after three heartbeats. A node with a session loses nothing. Between only two nodes, the leader's probes of
//! the host stand in for the second reporter.
//!
//! The protocol calls such a report `Doubt`, and the call that forwards reports `Weigh`. Older releases depend on that call's name.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use swarm_model::{MAX_REPORTED_SUSPECTS, NodeId};
use swarm_proto::v1;

/// A single reporter may lie, or be cut off itself.
const MIN_REPORTERS: usize = 2;
/// Forwarded reports expire after this time. The other manager repeats them in each of its rounds.
const FORWARDED_VALID_FOR: Duration = Duration::from_secs(5);
/// Maximum number of reports that are accepted from one manager.
const MAX_FORWARDED: usize = 10_000;

/// Node `by` got no response from node `of`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoAnswerReport {
    pub by: NodeId,
    pub of: NodeId,
}

impl NoAnswerReport {
    /// The nodes that a node reports in its session. Leaves out invalid IDs.
    pub fn reported_nodes(message: &v1::Doubts) -> BTreeSet<NodeId> {
        message.nodes.iter().take(MAX_REPORTED_SUSPECTS).filter_map(|node| node.parse().ok()).collect()
    }

    /// The request that forwards reports to the leader.
    pub fn to_request(reports: &[Self]) -> v1::WeighRequest {
        let to_proto = |report: &Self| v1::Doubt { by: report.by.to_string(), of: report.of.to_string() };
        v1::WeighRequest { doubts: reports.iter().map(to_proto).collect() }
    }

    /// Leaves out reports with an invalid ID.
    pub fn from_request(request: &v1::WeighRequest) -> Vec<Self> {
        let from_proto =
            |report: &v1::Doubt| Some(Self { by: report.by.parse().ok()?, of: report.of.parse().ok()? });
        request.doubts.iter().filter_map(from_proto).collect()
    }
}

#[derive(Debug, Default)]
pub struct NoAnswerReports(Mutex<Reports>);

#[derive(Debug, Default)]
struct Reports {
    /// From nodes that have a session with this manager.
    own_sessions: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// From nodes that have a session with another manager, by that manager.
    forwarded: BTreeMap<NodeId, (Instant, Vec<NoAnswerReport>)>,
}

impl NoAnswerReports {
    /// Replaces the reports of a node that has a session with this manager.
    pub fn set_reports_of(&self, by: NodeId, of: BTreeSet<NodeId>) {
        let mut reports = self.0.lock();
        match of.is_empty() {
            true => reports.own_sessions.remove(&by),
            false => reports.own_sessions.insert(by, of),
        };
    }

    /// Drops the reports of a node whose session with this manager has ended.
    pub fn remove_reports_of(&self, by: NodeId) {
        self.0.lock().own_sessions.remove(&by);
    }

    /// Replaces the reports that another manager forwards.
    pub fn set_forwarded(&self, manager: NodeId, mut reports: Vec<NoAnswerReport>, now: Instant) {
        reports.truncate(MAX_FORWARDED);
        self.0.lock().forwarded.insert(manager, (now, reports));
    }

    /// The reports from this manager's own sessions, to be forwarded.
    pub fn own_reports(&self) -> Vec<NoAnswerReport> {
        let reports = self.0.lock();
        let all = reports.own_sessions.iter().flat_map(|(by, unreachable)| {
            unreachable.iter().map(move |of| NoAnswerReport { by: *by, of: *of })
        });
        all.take(MAX_FORWARDED).collect()
    }

    /// The nodes that at least two others get no response from.
    pub fn unreachable_nodes(&self, now: Instant) -> BTreeSet<NodeId> {
        self.nodes_reported_by(MIN_REPORTERS, now)
    }

    /// The nodes that any other gets no response from.
    pub fn suspects(&self, now: Instant) -> BTreeSet<NodeId> {
        self.nodes_reported_by(1, now)
    }

    fn nodes_reported_by(&self, min_reporters: usize, now: Instant) -> BTreeSet<NodeId> {
        let mut reports = self.own_reports();
        let mut stored = self.0.lock();
        stored
            .forwarded
            .retain(|_, (received, _)| now.saturating_duration_since(*received) < FORWARDED_VALID_FOR);
        reports.extend(stored.forwarded.values().flat_map(|(_, reports)| reports));
        drop(stored);
        let mut reporters: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
        for NoAnswerReport { by, of } in reports.into_iter().filter(|report| report.by != report.of) {
            reporters.entry(of).or_default().insert(by);
        }
        reporters.into_iter().filter(|(_, by)| by.len() >= min_reporters).map(|(of, _)| of).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u8) -> NodeId {
        NodeId::from_random([number; 16])
    }

    fn of(numbers: &[u8]) -> BTreeSet<NodeId> {
        numbers.iter().map(|number| node(*number)).collect()
    }

    #[test]
    fn single_reporter_never_suffices() {
        let (reports, now) = (NoAnswerReports::default(), Instant::now());
        reports.set_reports_of(node(1), of(&[2, 3, 4]));
        reports.set_reports_of(node(3), of(&[3]));
        let again = NoAnswerReport { by: node(1), of: node(2) };
        reports.set_forwarded(node(8), vec![again, again], now);
        assert_eq!(reports.unreachable_nodes(now), of(&[]));
        reports.set_reports_of(node(5), of(&[3]));
        assert_eq!(reports.unreachable_nodes(now), of(&[3]));
    }

    #[test]
    fn withdrawn_and_expired_reports_do_not_count() {
        let (reports, now) = (NoAnswerReports::default(), Instant::now());
        reports.set_reports_of(node(1), of(&[4]));
        reports.set_forwarded(node(8), vec![NoAnswerReport { by: node(2), of: node(4) }], now);
        assert_eq!(reports.unreachable_nodes(now + FORWARDED_VALID_FOR / 2), of(&[4]));
        assert_eq!(
            reports.unreachable_nodes(now + FORWARDED_VALID_FOR),
            of(&[]),
            "the other manager is silent"
        );
        reports.set_reports_of(node(2), of(&[4]));
        assert_eq!(reports.unreachable_nodes(now), of(&[4]));
        reports.set_reports_of(node(2), of(&[]));
        assert_eq!(reports.unreachable_nodes(now), of(&[]), "node 2 has withdrawn its report");
        reports.set_reports_of(node(2), of(&[4]));
        reports.remove_reports_of(node(1));
        assert_eq!(reports.unreachable_nodes(now), of(&[]), "the session of node 1 has ended");
        assert_eq!(reports.own_reports(), [NoAnswerReport { by: node(2), of: node(4) }]);
    }
}
