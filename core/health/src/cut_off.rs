//! Decides which nodes count as cut off, from the broken paths that nodes report. New tasks avoid these nodes.
//!
//! Both ends of a broken path report each other, so the reports do not say which is at fault. The node with the most broken paths is
//! set aside until the remaining nodes reach each other. A node that reports several healthy nodes thus only sets itself aside.
//!
//! Lost gossip counts too: the data path check reports nothing about a node from which no sign of life arrives.

use crate::Finding;
use crate::host::TRANSLATED;
use crate::merge::consequences::LOST;
use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::Reverse;
use swarm_model::NodeId;

/// How long a node must seem cut off. The reports of its other paths arrive in this time.
const CONFIRM_MS: u64 = 2_000;
/// How long it must seem reachable again. That outlasts the gap in the reports after a restart or an election.
const RECOVERY_MS: u64 = 30_000;

type Reports = BTreeMap<NodeId, Vec<Finding>>;

#[derive(Debug, Clone, Copy)]
pub struct ReadyNode {
    /// According to its record.
    pub is_cut_off: bool,
    /// According to its tunnel. Without tunnels, a finding says so.
    pub is_behind_nat: bool,
    pub endpoints: usize,
    pub joined_ms: u64,
}

/// Nodes are compared by these fields, in this order. The highest one is set aside first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Blame {
    is_behind_nat: bool,
    broken_paths: usize,
    is_cut_off: bool,
    /// New tasks belong where most of the containers are that they may need.
    endpoints: Reverse<usize>,
    joined_ms: u64,
}

/// Lives as long as a leadership.
#[derive(Debug, Default)]
pub struct CutOffWatch {
    /// Since when the reports have called for each change.
    since_ms: BTreeMap<(NodeId, bool), u64>,
}

impl CutOffWatch {
    /// The nodes whose `is_cut_off` has to change, with the new values. `now_ms` is monotonic.
    pub fn changes(
        &mut self,
        now_ms: u64,
        nodes: &BTreeMap<NodeId, ReadyNode>,
        reports: &Reports,
    ) -> Vec<(NodeId, bool)> {
        let cut_off = find_cut_off(nodes, reports);
        let before = core::mem::take(&mut self.since_ms);
        let mut due = Vec::new();
        for (id, node) in nodes.iter().filter(|(id, node)| node.is_cut_off != cut_off.contains(*id)) {
            let change = (*id, !node.is_cut_off);
            let since_ms = before.get(&change).copied().unwrap_or(now_ms);
            self.since_ms.insert(change, since_ms);
            let wait_ms = if node.is_cut_off { RECOVERY_MS } else { CONFIRM_MS };
            if now_ms >= since_ms + wait_ms {
                due.push(change);
            }
        }
        due
    }
}

fn find_cut_off(nodes: &BTreeMap<NodeId, ReadyNode>, reports: &Reports) -> BTreeSet<NodeId> {
    let translated =
        reports.iter().filter(|(_, findings)| findings.iter().any(|finding| finding.code == TRANSLATED));
    let tunneled = nodes.iter().filter(|(_, node)| node.is_behind_nat).map(|(id, _)| *id);
    let behind_nat: BTreeSet<NodeId> = translated.map(|(id, _)| *id).chain(tunneled).collect();
    let mut paths = broken_paths(nodes, reports);
    let blame = |id: &NodeId, broken_paths| Some(nodes.get(id)?.blame(behind_nat.contains(id), broken_paths));
    let mut queue: BinaryHeap<_> = paths.iter().map(|(id, others)| (blame(id, others.len()), *id)).collect();
    let mut cut_off = BTreeSet::<NodeId>::new();
    while let Some((queued, id)) = queue.pop() {
        let Some(others) = paths.get_mut(&id) else { continue };
        others.retain(|other| !cut_off.contains(other));
        let current = blame(&id, others.len());
        if current == queued {
            cut_off.insert(id);
        } else if !others.is_empty() {
            queue.push((current, id));
        }
    }
    // If most nodes fail, the network is at fault, and the few others must not get all tasks.
    if cut_off.difference(&behind_nat).count() > nodes.len() / 2 {
        cut_off.retain(|id| behind_nat.contains(id));
    }
    cut_off
}

/// The other ends of each node's broken paths.
fn broken_paths(
    nodes: &BTreeMap<NodeId, ReadyNode>,
    reports: &Reports,
) -> BTreeMap<NodeId, BTreeSet<NodeId>> {
    let mut paths = BTreeMap::<NodeId, BTreeSet<NodeId>>::new();
    for (reporter, findings) in reports.iter().filter(|(id, _)| nodes.contains_key(*id)) {
        let losses = findings.iter().filter(|finding| LOST.contains(&finding.code.as_str()));
        let others = losses.filter_map(|finding| finding.other.as_ref());
        for other in others.filter(|other| nodes.contains_key(&other.id)) {
            paths.entry(*reporter).or_default().insert(other.id);
            paths.entry(other.id).or_default().insert(*reporter);
        }
    }
    paths
}

impl ReadyNode {
    fn blame(&self, is_behind_nat: bool, broken_paths: usize) -> Blame {
        let Self { is_cut_off, endpoints, joined_ms, .. } = *self;
        Blame { is_behind_nat, broken_paths, is_cut_off, endpoints: Reverse(endpoints), joined_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_path::SILENT;
    use crate::{NodeRef, Severity};

    fn id(number: u8) -> NodeId {
        NodeId::from_random([number; 16])
    }

    fn nodes(count: u8) -> BTreeMap<NodeId, ReadyNode> {
        let node = |number: u8| ReadyNode {
            is_cut_off: false,
            is_behind_nat: false,
            endpoints: 0,
            joined_ms: number.into(),
        };
        (1..=count).map(|number| (id(number), node(number))).collect()
    }

    fn reports(paths: &[(u8, u8)]) -> Reports {
        let mut reports = Reports::new();
        for (reporter, other) in paths {
            let other = Some(NodeRef { id: id(*other), hostname: "other".into() });
            reports
                .entry(id(*reporter))
                .or_default()
                .push(Finding { other, ..Finding::new(SILENT, Severity::Broken) });
        }
        reports
    }

    #[test]
    fn node_that_reports_several_others_is_cut_off_itself() {
        assert_eq!(find_cut_off(&nodes(4), &reports(&[(1, 2), (1, 3)])), [id(1)].into());
    }

    #[test]
    fn emptier_or_newer_of_two_nodes_is_cut_off() {
        let mut nodes = nodes(2);
        let reports = reports(&[(1, 2), (2, 1)]);
        assert_eq!(find_cut_off(&nodes, &reports), [id(2)].into());
        nodes.entry(id(2)).and_modify(|node| node.endpoints = 1);
        assert_eq!(find_cut_off(&nodes, &reports), [id(1)].into());
    }

    #[test]
    fn failed_network_or_down_node_cuts_off_no_node() {
        assert!(find_cut_off(&nodes(3), &reports(&[(1, 2), (1, 3), (2, 3)])).is_empty());
        assert!(find_cut_off(&nodes(2), &reports(&[(1, 3), (3, 2)])).is_empty());
    }

    #[test]
    fn nodes_behind_nat_do_not_outvote_their_manager() {
        let mut reports = reports(&[(2, 1), (3, 1)]);
        let mut tunneled = nodes(3);
        for (node, facts) in &mut tunneled {
            facts.is_behind_nat = *node != id(1);
        }
        assert_eq!(find_cut_off(&tunneled, &reports), [id(2), id(3)].into());
        reports.values_mut().for_each(|findings| findings.push(Finding::new(TRANSLATED, Severity::Risk)));
        assert_eq!(find_cut_off(&nodes(3), &reports), [id(2), id(3)].into());
    }

    #[test]
    fn flapping_node_stays_cut_off_under_a_new_leader() {
        let mut nodes = nodes(2);
        let broken = reports(&[(1, 2)]);
        let healthy = Reports::new();
        let mut watch = CutOffWatch::default();
        assert!(watch.changes(0, &nodes, &broken).is_empty());
        assert_eq!(watch.changes(CONFIRM_MS, &nodes, &broken), [(id(2), true)]);
        nodes.entry(id(2)).and_modify(|node| node.is_cut_off = true);
        let mut watch = CutOffWatch::default();
        for (now_ms, reports) in [(0, &healthy), (20_000, &broken), (40_000, &healthy)] {
            assert!(watch.changes(now_ms, &nodes, reports).is_empty());
        }
        assert_eq!(watch.changes(40_000 + RECOVERY_MS, &nodes, &healthy), [(id(2), false)]);
    }
}
