//! Merges findings about pairs of nodes into findings about single nodes, so that a broken host is one finding.

use super::cluster_finding::{add_nodes, order};
use super::fixes::join_fixes;
use crate::{ClusterFinding, Finding, NodeRef};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

/// Merges findings about the same problem between several pairs of nodes. Pairs that share one node become
/// one finding about that node, beginning with the node that is in most of them.
pub(crate) fn merge_pairs(mut findings: Vec<Finding>) -> Vec<ClusterFinding> {
    findings.sort_by(|a, b| order(a).cmp(&order(b)));
    let groups = group_by_node(&findings);
    let mut remaining: BTreeMap<usize, Finding> = findings.into_iter().enumerate().collect();
    let mut merged = Vec::new();
    for (shared, indices) in groups {
        // Findings that belong to an earlier group have been removed already.
        let pairs = indices.iter().filter_map(|index| remaining.remove(index)).collect();
        merged.extend(merge_around(&shared, pairs));
    }
    merged
}

/// The pairs of one node that are not grouped yet.
#[derive(Default)]
struct Pairs<'a> {
    /// The other nodes of these pairs, and how many of the findings each of them reports.
    partners: BTreeMap<&'a NodeRef, usize>,
    /// How many of the findings others report.
    reported: usize,
    /// All findings about the node.
    indices: Vec<usize>,
}

impl Pairs<'_> {
    /// The node with the highest rank is in most of the pairs. If several are, it is the one that others report most
    /// often, because a node that reports something works.
    fn rank(&self) -> (usize, usize) {
        (self.partners.len(), self.reported)
    }
}

/// Greedy vertex cover: picks the node that is in most of the remaining pairs, until every pair is covered. Each
/// node comes with the indices of all findings about it, including those that an earlier node has covered.
fn group_by_node(findings: &[Finding]) -> Vec<(NodeRef, Vec<usize>)> {
    let mut nodes: BTreeMap<&NodeRef, Pairs<'_>> = BTreeMap::new();
    for (index, finding) in findings.iter().enumerate() {
        let (Some(node), Some(other)) = (&finding.node, &finding.other) else { continue };
        let of_reporter = nodes.entry(node).or_default();
        of_reporter.partners.entry(other).or_default();
        of_reporter.indices.push(index);
        let of_reported = nodes.entry(other).or_default();
        *of_reported.partners.entry(node).or_default() += 1;
        of_reported.reported += 1;
        of_reported.indices.push(index);
    }
    let mut ranking: BTreeSet<((usize, usize), &NodeRef)> =
        nodes.iter().map(|(node, pairs)| (pairs.rank(), *node)).collect();
    let mut groups = Vec::new();
    while let Some((_, shared)) = ranking.pop_last() {
        let Some(group) = nodes.remove(shared) else { continue };
        // The pairs of `shared` are covered now, so its partners lose them and fall in the ranking.
        for partner in group.partners.keys() {
            let Some(pairs) = nodes.get_mut(partner) else { continue };
            ranking.remove(&(pairs.rank(), *partner));
            pairs.reported -= pairs.partners.remove(shared).unwrap_or_default();
            if !pairs.partners.is_empty() {
                ranking.insert((pairs.rank(), *partner));
            }
        }
        groups.push((shared.clone(), group.indices));
    }
    groups
}

/// The other node of a pair.
fn partner<'a>(pair: &'a Finding, node: &NodeRef) -> Option<&'a NodeRef> {
    match (&pair.node, &pair.other) {
        (Some(reporter), Some(other)) if reporter == node => Some(other),
        (Some(reporter), Some(other)) if other == node => Some(reporter),
        _ => None,
    }
}

fn merge_around(shared: &NodeRef, pairs: Vec<Finding>) -> Option<ClusterFinding> {
    let mut partners: Vec<NodeRef> = pairs.iter().filter_map(|pair| partner(pair, shared).cloned()).collect();
    let fixes: Vec<&str> = pairs.iter().map(|pair| pair.fix.as_str()).collect();
    let fix = join_fixes(&fixes);
    let mut finding = Finding { fix, ..pairs.into_iter().next()? };
    let first = partner(&finding, shared).cloned()?;
    partners.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    partners.dedup();
    partners.retain(|partner| *partner != first);
    if !partners.is_empty() {
        add_nodes(&mut finding.what, &format!("also between {} and", shared.hostname), &partners);
        finding.node = Some(shared.clone());
        finding.other = Some(first);
    }
    Some(ClusterFinding { finding, also: partners })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;
    use proptest::prelude::*;
    use swarm_model::NodeId;

    /// Searches all pairs again for each group.
    fn merge_plainly(mut findings: Vec<Finding>) -> Vec<ClusterFinding> {
        findings.sort_by(|a, b| order(a).cmp(&order(b)));
        let mut merged = Vec::new();
        while let Some(shared) = most_frequent(&findings) {
            let (pairs, rest) =
                findings.into_iter().partition(|finding: &Finding| partner(finding, &shared).is_some());
            findings = rest;
            merged.extend(merge_around(&shared, pairs));
        }
        merged
    }

    fn most_frequent(findings: &[Finding]) -> Option<NodeRef> {
        let rank = |node: &NodeRef| {
            let partners: BTreeSet<_> = findings.iter().filter_map(|pair| partner(pair, node)).collect();
            (partners.len(), findings.iter().filter(|pair| pair.other.as_ref() == Some(node)).count())
        };
        let nodes: BTreeSet<&NodeRef> =
            findings.iter().flat_map(|pair| pair.node.iter().chain(&pair.other)).collect();
        nodes.into_iter().max_by_key(|node| rank(node)).cloned()
    }

    proptest! {
        #[test]
        fn grouped_pairs_equal_those_of_the_plain_search(pairs in prop::collection::vec((0_u8..8, 0_u8..8, 0_u64..3), 0..30)) {
            let node = |number: u8| NodeRef {
                id: NodeId::from_random([number; 16]),
                hostname: format!("h{number}"),
            };
            let between = |(from, to, since_ms): (u8, u8, u64)| Finding {
                other: Some(node(to)),
                since_ms,
                what: format!("{from} to {to}."),
                ..Finding::on(&node(from), "path", Severity::Broken)
            };
            let findings: Vec<Finding> = pairs.into_iter().map(between).collect();
            prop_assert_eq!(merge_pairs(findings.clone()), merge_plainly(findings));
        }
    }
}
