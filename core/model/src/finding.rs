//! One finding: what is wrong, where, its impact, and how to fix it.

use crate::NodeId;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

/// The worst comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Something does not work now.
    Broken,
    /// Everything works, but the next fault or some more use will break something.
    Risk,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Broken => "broken",
            Self::Risk => "risk",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeRef {
    pub id: NodeId,
    pub hostname: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Names the kind of problem, such as `forwarding-off`. Scripts match it, so it never changes.
    pub code: String,
    pub severity: Severity,
    /// The node that has the problem or has noticed it. `None` for a problem of the whole cluster.
    pub node: Option<NodeRef>,
    /// The other node, for a problem between two.
    pub other: Option<NodeRef>,
    /// The object that has the problem, such as a sandbox, a network or a setting. It distinguishes findings with the
    /// same code.
    pub object: String,
    /// The problem, as a sentence that names node and object.
    pub what: String,
    /// The consequence of the problem, as a sentence.
    pub breaks: String,
    /// The command that fixes it, or a sentence if no command can.
    pub fix: String,
    /// When the problem was first seen, in milliseconds since the Unix epoch.
    pub since_ms: u64,
}

impl Finding {
    /// A finding about a node itself, without texts and time yet.
    pub fn on(node: &NodeRef, code: &str, severity: Severity) -> Self {
        Self { node: Some(node.clone()), ..Self::new(code, severity) }
    }

    /// A finding about the whole cluster, without texts and time yet.
    pub fn new(code: &str, severity: Severity) -> Self {
        Self {
            code: code.into(),
            severity,
            node: None,
            other: None,
            object: String::new(),
            what: String::new(),
            breaks: String::new(),
            fix: String::new(),
            since_ms: 0,
        }
    }

    /// True if both are the same problem of the same object. The severity, the texts and the time may differ.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }

    /// The problem's sentence without its period, for use as the cause of something else.
    pub fn cause(&self) -> &str {
        self.what.trim_end_matches('.')
    }

    fn identity(&self) -> (&str, Option<NodeId>, Option<NodeId>, &str) {
        let id = |node: &Option<NodeRef>| node.as_ref().map(|node| node.id);
        (&self.code, id(&self.node), id(&self.other), &self.object)
    }
}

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
    pub fn continues(&self, earlier: &Self) -> bool {
        let is_one_kind =
            self.finding.code == earlier.finding.code && self.finding.object == earlier.finding.object;
        // Also true if neither has a node, in which case there may be no node to share.
        let has_same_node_or_none = self.finding.node == earlier.finding.node;
        let shares_node = || self.nodes().any(|node| earlier.nodes().any(|other| other.id == node.id));
        is_one_kind && (has_same_node_or_none || shares_node())
    }
}
