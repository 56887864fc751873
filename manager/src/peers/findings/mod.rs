//! Keeps the findings that nodes report, so that every manager can show those of the whole cluster at once.
//!
//! Nodes with a session here report their findings directly. Other managers forward the findings of the other nodes.
//! When a session ends, the node's findings are kept for a moment, because the node usually opens a session with
//! another manager and reports them again.

mod collect;

pub use collect::collect_findings;

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use swarm_health::Finding;
use swarm_model::NodeId;
use swarm_proto::v1;
use tokio::sync::watch;
use tokio::time::timeout;

/// Maximum number of findings that one manager sends to another.
const MAX_FORWARDED: usize = 5_000;
/// How long a manager waits for a change before it responds to another one. The caller's own timeout is longer.
const CHANGE_WAIT: Duration = Duration::from_secs(20);
/// How long findings are kept after the session that reported them, or the manager that forwarded them, was lost.
const ORPHAN_TTL: Duration = Duration::from_secs(15);
/// How long the reason for rejecting a node is kept. A node that runs asks again at least once a minute.
const REFUSAL_TTL: Duration = Duration::from_secs(150);

type ByNode = BTreeMap<NodeId, Vec<Finding>>;

pub struct FindingReports {
    reports: Mutex<Reports>,
    /// Changes with `Reports::own`. Starts at the wall-clock time, so that another manager notices
    /// a restart.
    own_version: watch::Sender<u64>,
    /// Changes with each new report, also a forwarded one.
    version: watch::Sender<u64>,
}

#[derive(Default)]
struct Reports {
    /// Findings that this manager has at first hand: of nodes that have a session with it, and of nodes in `refused`.
    own: ByNode,
    /// Findings of nodes that have a session with another manager, by that manager.
    forwarded: BTreeMap<NodeId, ByNode>,
    /// Findings of nodes whose session has ended, or whose manager does not respond, and since when.
    orphaned: BTreeMap<NodeId, (Instant, Vec<Finding>)>,
    /// Nodes that this manager has rejected, and when it last did. Their entry in `own` is the reason.
    refused: BTreeMap<NodeId, Instant>,
}

impl Reports {
    fn orphan(&mut self, findings: ByNode, now: Instant) {
        self.orphaned.extend(findings.into_iter().map(|(node, findings)| (node, (now, findings))));
    }
}

impl FindingReports {
    pub fn new(now_ms: u64) -> Self {
        Self {
            reports: Mutex::default(),
            own_version: watch::Sender::new(now_ms.max(1)),
            version: watch::Sender::new(0),
        }
    }

    /// Replaces the findings of a node that has a session with this manager.
    pub fn set_reports_of(&self, node: NodeId, findings: Vec<Finding>) {
        let mut reports = self.reports.lock();
        reports.refused.remove(&node);
        let had_findings = reports.orphaned.remove(&node).is_some() | reports.own.remove(&node).is_some();
        // Each session begins with a report, and each new version makes all managers check all nodes.
        if findings.is_empty() && !had_findings {
            return;
        }
        if !findings.is_empty() {
            reports.own.insert(node, findings);
        }
        drop(reports);
        self.own_version.send_modify(|version| *version += 1);
        self.version.send_modify(|version| *version += 1);
    }

    /// Reports for a node why this manager has rejected it.
    pub fn set_refusal_of(&self, node: NodeId, reason: Finding, now: Instant) {
        self.set_reports_of(node, vec![reason]);
        self.reports.lock().refused.insert(node, now);
    }

    /// Notes that this node's session with this manager has ended.
    pub fn session_ended(&self, node: NodeId, now: Instant) {
        let mut reports = self.reports.lock();
        if let Some(findings) = reports.own.remove(&node) {
            reports.orphan([(node, findings)].into(), now);
            self.own_version.send_modify(|version| *version += 1);
        }
    }

    /// Replaces the findings that another manager forwards.
    fn set_forwarded(&self, manager: NodeId, findings: ByNode) {
        {
            let mut reports = self.reports.lock();
            reports.orphaned.retain(|node, _| !findings.contains_key(node));
            reports.forwarded.insert(manager, findings);
        }
        self.version.send_modify(|version| *version += 1);
    }

    /// Notes that another manager does not respond, or is not a manager anymore.
    fn manager_lost(&self, manager: NodeId, now: Instant) {
        let mut reports = self.reports.lock();
        if let Some(findings) = reports.forwarded.remove(&manager) {
            reports.orphan(findings, now);
        }
    }

    /// All findings, by node. A node that has just moved to another manager is listed once. Drops expired findings first.
    pub fn all(&self, now: Instant) -> BTreeMap<NodeId, Vec<Finding>> {
        let mut reports = self.reports.lock();
        self.expire(&mut reports, now);
        let orphaned = reports.orphaned.iter().map(|(node, (_, findings))| (*node, findings.clone()));
        let mut all: ByNode = orphaned.collect();
        all.extend(reports.forwarded.values().flat_map(Clone::clone));
        all.extend(reports.own.clone());
        all
    }

    /// Drops the orphaned findings and the reasons for rejections that have been kept long enough.
    fn expire(&self, reports: &mut Reports, now: Instant) {
        reports.orphaned.retain(|_, (since, _)| now.saturating_duration_since(*since) < ORPHAN_TTL);
        let is_expired = |at: Instant| now.saturating_duration_since(at) >= REFUSAL_TTL;
        let expired: Vec<NodeId> =
            reports.refused.iter().filter(|(_, at)| is_expired(**at)).map(|(node, _)| *node).collect();
        for node in expired {
            reports.refused.remove(&node);
            reports.own.remove(&node);
            self.own_version.send_modify(|version| *version += 1);
        }
    }

    /// Changes when there are new reports.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// The response for another manager: waits for a change if the caller has seen the latest version.
    pub async fn collected(&self, seen: u64) -> v1::CollectFindingsResponse {
        let mut newest = self.own_version.subscribe();
        let changed = newest.wait_for(|version| *version != seen);
        if !matches!(timeout(CHANGE_WAIT, changed).await, Ok(Ok(_))) {
            return v1::CollectFindingsResponse { version: seen, nodes: Vec::new() };
        }
        // The version is read first: if the findings change in between, the caller asks again.
        let version = *self.own_version.borrow();
        let reports = self.reports.lock();
        let mut room = MAX_FORWARDED;
        let mut nodes = Vec::new();
        for findings in reports.own.values() {
            let sent = findings.get(..room).unwrap_or(findings.as_slice());
            room -= sent.len();
            nodes.push(v1::Findings::new(sent));
        }
        v1::CollectFindingsResponse { version, nodes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_health::{NodeRef, Severity};

    fn node(number: u8) -> NodeId {
        NodeId::from_random([number; 16])
    }

    fn finding(of: u8, code: &str) -> Finding {
        Finding::on(&NodeRef { id: node(of), hostname: format!("h{of}") }, code, Severity::Risk)
    }

    fn codes(reports: &FindingReports, now: Instant) -> Vec<String> {
        reports.all(now).into_values().flatten().map(|finding| finding.code).collect()
    }

    #[test]
    fn node_that_moved_to_another_manager_is_reported_once() {
        let (reports, now) = (FindingReports::new(7), Instant::now());
        reports.set_forwarded(node(9), [(node(1), vec![finding(1, "old")])].into());
        assert_eq!(codes(&reports, now), ["old"]);
        reports.set_reports_of(node(1), vec![finding(1, "new")]);
        assert_eq!(codes(&reports, now), ["new"]);
        reports.session_ended(node(1), now);
        reports.set_forwarded(node(9), [(node(1), vec![finding(1, "newest")])].into());
        assert_eq!(codes(&reports, now), ["newest"]);
    }

    #[test]
    fn findings_outlive_their_session_for_a_moment() {
        let (reports, now) = (FindingReports::new(7), Instant::now());
        reports.set_reports_of(node(1), vec![finding(1, "a")]);
        reports.set_forwarded(node(9), [(node(2), vec![finding(2, "b")])].into());
        reports.session_ended(node(1), now);
        reports.manager_lost(node(9), now);
        assert_eq!(codes(&reports, now + ORPHAN_TTL / 2), ["a", "b"]);
        reports.set_reports_of(node(1), Vec::new());
        assert_eq!(codes(&reports, now + ORPHAN_TTL / 2), ["b"], "the node has a new session, and is well");
        assert!(codes(&reports, now + ORPHAN_TTL).is_empty());
    }

    #[tokio::test]
    async fn other_managers_get_the_findings_once_and_then_changes() {
        let reports = FindingReports::new(7);
        reports.set_reports_of(node(1), vec![finding(1, "clock")]);
        let first = reports.collected(0).await;
        assert_eq!(first.nodes.len(), 1);
        reports.session_ended(node(1), Instant::now());
        let last = reports.collected(first.version).await;
        assert!(last.version > first.version && last.nodes.is_empty());
    }

    /// I18
    #[tokio::test]
    async fn number_of_forwarded_findings_is_bounded() {
        let reports = FindingReports::new(7);
        for number in 0..100 {
            reports.set_reports_of(node(number), vec![finding(number, "clock"); 100]);
        }
        let sent: usize = reports.collected(0).await.nodes.iter().map(|node| node.findings.len()).sum();
        assert_eq!(sent, MAX_FORWARDED);
    }

    #[test]
    fn rejection_is_forgotten_unless_it_is_repeated() {
        let (reports, now) = (FindingReports::new(1), Instant::now());
        [1, 2].into_iter().for_each(|of| reports.set_refusal_of(node(of), finding(of, "refused"), now));
        reports.set_reports_of(node(2), vec![finding(2, "clock")]);
        assert_eq!(reports.all(now + ORPHAN_TTL).len(), 2);
        assert_eq!(reports.all(now + REFUSAL_TTL), [(node(2), vec![finding(2, "clock")])].into());
    }
}
