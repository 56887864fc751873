//! Reports what an examination could not check, so that an empty list always means that everything was checked.

use super::consequences::cut_off_node;
use crate::cluster::QUORUM_LOST;
use crate::commands::examine;
use crate::listing::name_some;
use crate::{Area, ClusterFinding, Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The maximum number of nodes that a sentence names.
const NAMED: usize = 5;

const UNFINISHED: &str = "check-unfinished";

/// True if a check did not finish because it waited for other nodes, and dead nodes or `reported` findings explain
/// the wait.
pub(crate) fn waited_for_others(finding: &Finding, reported: &[Finding], has_dead_nodes: bool) -> bool {
    let areas_that_wait = [Area::DataPath, Area::ControlPorts, Area::Encryption];
    let explains_wait = |cause: &Finding| {
        let is_about_path = cause.other.is_some();
        let involves_waiting_node = cause.node == finding.node || cause.other == finding.node;
        (is_about_path && involves_waiting_node) || cut_off_node(cause).is_some()
    };
    finding.code == UNFINISHED
        && areas_that_wait.iter().any(|area| area.phrase() == finding.object)
        && (has_dead_nodes || reported.iter().any(explains_wait))
}

/// A check of this node did not finish in time. What it found before may be outdated.
pub fn unfinished(node: &NodeRef, area: Area) -> Finding {
    let (host, check) = (&node.hostname, area.phrase());
    Finding {
        object: check.into(),
        what: format!("The check of {check} on {host} did not finish in time."),
        breaks: "This report may be incomplete.".into(),
        fix: format!("Run `{}` again. If that does not help, {host} may be overloaded", examine()),
        ..Finding::on(node, UNFINISHED, Severity::Risk)
    }
}

/// Why a node was not examined, although it may be running.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum NotExamined {
    OldRelease,
    /// It is a worker, and the managers have no quorum.
    NoQuorum,
    /// The node's answer, or what was wrong with it.
    Failed(String),
}

impl NotExamined {
    /// The finding about these nodes. `None` if another finding already covers it.
    pub fn finding(&self, mut nodes: Vec<NodeRef>, others: &[ClusterFinding]) -> Option<ClusterFinding> {
        let is_explained =
            *self == Self::NoQuorum && others.iter().any(|other| other.finding.code == QUORUM_LOST);
        if is_explained {
            return None;
        }
        nodes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
        let (first, rest) = nodes.split_first()?;
        let finding = Finding {
            what: format!("{}.", self.sentence(&nodes)),
            breaks: "This report may be incomplete.".into(),
            fix: match self {
                Self::OldRelease => "Upgrade swarmd there.".into(),
                Self::NoQuorum | Self::Failed(_) => {
                    format!("Run `{}` again, or run it on {}", examine(), first.hostname)
                }
            },
            ..Finding::on(first, "not-examined", Severity::Risk)
        };
        Some(ClusterFinding { finding, also: rest.to_vec() })
    }

    /// The sentence about these nodes, without its period.
    pub fn sentence(&self, nodes: &[NodeRef]) -> String {
        let hosts = name_some(nodes.iter().map(|node| node.hostname.as_str()), NAMED);
        let verb = if nodes.len() == 1 { "was" } else { "were" };
        let why = match self {
            Self::OldRelease => " because the swarmd version there is too old".into(),
            Self::NoQuorum => " because workers cannot be reached while the managers have no quorum".into(),
            Self::Failed(reason) => format!(": {reason}"),
        };
        format!("{hosts} {verb} not examined{why}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;
    use alloc::vec;

    #[test]
    fn unfinished_check_is_explained_by_a_fault_of_another_node() {
        let other = NodeRef { hostname: "h2".into(), id: swarm_model::NodeId::from_random([2; 16]) };
        let lost = |at: &NodeRef, about: &NodeRef| Finding {
            other: Some(about.clone()),
            ..Finding::on(at, "data-path-silent", Severity::Broken)
        };
        let third = NodeRef { hostname: "h3".into(), id: swarm_model::NodeId::from_random([3; 16]) };
        let waited = |area, others: &[Finding], are_dead| {
            waited_for_others(&unfinished(&node(), area), others, are_dead)
        };
        assert!(waited(Area::DataPath, &[lost(&other, &node())], false));
        assert!(waited(Area::DataPath, &[], true));
        assert!(!waited(Area::DataPath, &[lost(&other, &third)], false));
        assert!(!waited(Area::Host, &[lost(&other, &node())], true), "it waits for nobody");
    }

    #[test]
    fn node_that_was_not_examined_is_a_finding_unless_the_quorum_is_lost() {
        let found = |why: NotExamined, others: &[ClusterFinding]| why.finding(vec![node()], others);
        let lost = Finding::new("quorum-lost", Severity::Broken);
        let lost = [ClusterFinding { finding: lost, also: Vec::new() }];
        assert_eq!(found(NotExamined::NoQuorum, &lost), None);
        assert!(found(NotExamined::NoQuorum, &[]).is_some());
        let old = found(NotExamined::OldRelease, &lost).unwrap();
        assert!(old.finding.what.contains("h1") && old.finding.fix.contains("Upgrade"), "{old:?}");
        assert_eq!(NotExamined::OldRelease.finding(Vec::new(), &[]), None);
    }
}
