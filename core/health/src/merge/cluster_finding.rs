//! A finding in the list of the whole cluster, which may be about several nodes.

use crate::listing::name_some;
use crate::{Finding, NodeRef};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::NodeId;

/// A text names at most this many further nodes, and says how many others there are.
const NAMED: usize = 3;

/// A finding in the list of the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterFinding {
    pub finding: Finding,
    /// Further nodes with this problem. If the finding has an `other`, the problem is between `node` and each of these
    /// nodes.
    pub also: Vec<NodeRef>,
}

impl From<Finding> for ClusterFinding {
    fn from(finding: Finding) -> Self {
        Self { finding, also: Vec::new() }
    }
}

impl ClusterFinding {
    /// All nodes that the finding is about.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeRef> {
        self.finding.node.iter().chain(&self.finding.other).chain(&self.also)
    }

    /// The nodes at which the finding is listed. If it is about several pairs of nodes, that is the one that all of them
    /// share.
    pub fn listed_at(&self) -> BTreeSet<NodeId> {
        match (&self.finding.node, &self.finding.other) {
            (Some(shared), Some(_)) => [shared.id].into(),
            _ => self.nodes().map(|node| node.id).collect(),
        }
    }

    /// True if both are the same problem, although it may have spread to other nodes.
    fn continues(&self, earlier: &Self) -> bool {
        let is_one_kind =
            self.finding.code == earlier.finding.code && self.finding.object == earlier.finding.object;
        // Also true if neither has a node, in which case there may be no node to share.
        let has_same_node_or_none = self.finding.node == earlier.finding.node;
        let shares_node = || self.nodes().any(|node| earlier.nodes().any(|other| other.id == node.id));
        is_one_kind && (has_same_node_or_none || shares_node())
    }
}

/// The findings in `now` that are not in `before`.
pub fn new_findings<'a>(
    before: &'a [ClusterFinding],
    now: &'a [ClusterFinding],
) -> impl Iterator<Item = &'a ClusterFinding> {
    now.iter().filter(|finding| !before.iter().any(|earlier| finding.continues(earlier)))
}

pub(crate) fn order(finding: &Finding) -> (crate::Severity, u64, &str, &str) {
    (finding.severity, finding.since_ms, &finding.code, &finding.what)
}

/// Adds further nodes to a sentence: "…; also on h2, h3, h4 and 5 more."
pub(crate) fn add_nodes(sentence: &mut String, words: &str, nodes: &[NodeRef]) {
    if nodes.is_empty() {
        return;
    }
    let list = name_some(nodes.iter().map(|node| node.hostname.as_str()), NAMED);
    let begin = sentence.trim_end_matches('.');
    *sentence = format!("{begin}; {words} {list}.");
}
