//! Joins what two nodes report about the path between them into one finding.
//!
//! If packets from A do not reach B, B reports that nothing arrives, and A reports that its packets do not reach B. If
//! packets are lost in both directions, both nodes report that nothing arrives. If A has no route to B, only A can
//! report that; B only notices that A does not answer. The same holds if a rule or a setting on A loses the packets.

use super::fixes::join_fixes;
use crate::control_ports::{GOSSIP_LOST, GOSSIP_SILENT};
use crate::data_path::{ADDRESS, ANSWERS_LOST, DROPPED_HERE, LOSS, ROUTE, SILENT};
use crate::encryption::ESP_LOST;
use crate::tunnel_codes::{TUNNEL_APART, TUNNEL_BLOCKED, TUNNEL_LOST, TUNNEL_UNANSWERED};
use crate::{Finding, NodeRef};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

/// The code of the receiver's finding and that of the sender's, for the data path, gossip and the tunnels.
const ENDS: [(&str, &str); 5] = [
    (SILENT, ANSWERS_LOST),
    (GOSSIP_SILENT, GOSSIP_LOST),
    (TUNNEL_LOST, TUNNEL_UNANSWERED),
    (TUNNEL_LOST, TUNNEL_BLOCKED),
    (TUNNEL_BLOCKED, TUNNEL_UNANSWERED),
];

/// A node that reports something, and the node that it is about.
type Path<'a> = (Option<&'a NodeRef>, Option<&'a NodeRef>);

/// `findings` are those of all nodes. Findings that are not about a path stay as they are.
pub fn join_both_ends(findings: Vec<Finding>) -> Vec<Finding> {
    let mut by_path: BTreeMap<Path<'_>, Vec<&Finding>> = BTreeMap::new();
    for finding in &findings {
        by_path.entry(path(finding)).or_default().push(finding);
    }
    let is_explained = |finding: &Finding| {
        let causes = by_path.get(&reverse(finding));
        causes.is_some_and(|causes| causes.iter().any(|cause| explains(cause, finding)))
    };
    join_directions(findings.iter().filter(|finding| !is_explained(finding)))
}

/// Makes one finding out of two that report the same loss in opposite directions.
fn join_directions<'a>(findings: impl Iterator<Item = &'a Finding>) -> Vec<Finding> {
    let mut joined: Vec<Finding> = Vec::new();
    // The indices in `joined` of the findings to which the opposite direction can be added, by code and path.
    let mut joinable: BTreeMap<(&str, Path<'_>), usize> = BTreeMap::new();
    for finding in findings {
        let code = finding.code.as_str();
        let opposite = joinable.get(&(code, reverse(finding))).and_then(|index| joined.get_mut(*index));
        if let Some(opposite) = opposite {
            add_direction(opposite, finding);
            continue;
        }
        if [SILENT, GOSSIP_SILENT, ADDRESS].contains(&code) {
            joinable.entry((code, path(finding))).or_insert(joined.len());
        }
        joined.push(finding.clone());
    }
    joined
}

/// True if `cause`, which the node at the other end of the path reports, makes `finding` redundant.
fn explains(cause: &Finding, finding: &Finding) -> bool {
    let is_reported_by_receiver = ENDS.contains(&(cause.code.as_str(), finding.code.as_str()));
    let is_missing_route =
        cause.code == ADDRESS && finding.code == ADDRESS && cause.object == ROUTE && finding.object != ROUTE;
    let is_dropped_by_sender =
        cause.code == DROPPED_HERE && [SILENT, ANSWERS_LOST, ADDRESS].contains(&finding.code.as_str());
    // Both nodes report the same, so only the finding of the node that sorts first is kept.
    let is_repeated = [ESP_LOST, LOSS, TUNNEL_LOST, TUNNEL_APART].contains(&cause.code.as_str())
        && finding.code == cause.code
        && cause.node < finding.node;
    is_reported_by_receiver || is_missing_route || is_dropped_by_sender || is_repeated
}

fn path(finding: &Finding) -> Path<'_> {
    (finding.node.as_ref(), finding.other.as_ref())
}

/// The path on which the other node reports findings about the same two nodes.
fn reverse(finding: &Finding) -> Path<'_> {
    (finding.other.as_ref(), finding.node.as_ref())
}

fn add_direction(earlier: &mut Finding, opposite: &Finding) {
    let name = |node: &Option<NodeRef>| node.as_ref().map(|node| node.hostname.clone()).unwrap_or_default();
    let (first, second) = (name(&earlier.node), name(&earlier.other));
    let (first, second) = if first <= second { (first, second) } else { (second, first) };
    earlier.what = match earlier.code.as_str() {
        ADDRESS => format!("The data-path addresses of {first} and {second} cannot reach each other."),
        _ => format!("{} between {first} and {second} is lost in both directions.", earlier.object),
    };
    earlier.fix = join_fixes(&[&earlier.fix, &opposite.fix]);
    earlier.since_ms = earlier.since_ms.min(opposite.since_ms);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;
    use alloc::string::String;
    use proptest::prelude::*;
    use swarm_model::NodeId;

    fn found(code: &str, at: u8, about: u8) -> Finding {
        let node =
            |number: u8| NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") };
        Finding {
            other: Some(node(about)),
            object: "UDP 4789".into(),
            what: format!("{code} {at} {about}"),
            ..Finding::on(&node(at), code, Severity::Broken)
        }
    }

    fn joined(findings: &[Finding]) -> Vec<String> {
        join_both_ends(findings.to_vec()).into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn one_direction_is_one_finding_of_the_receiver() {
        for (receiver, sender) in ENDS {
            let (received, sent) = (found(receiver, 2, 1), found(sender, 1, 2));
            let expected = [received.what.clone()];
            assert_eq!(joined(&[sent.clone(), received.clone()]), expected);
            assert_eq!(joined(&[received.clone(), sent.clone()]), expected);
            assert_eq!(
                joined(core::slice::from_ref(&sent)),
                [sent.what],
                "the receiver has reported nothing"
            );
        }
    }

    #[test]
    fn both_directions_are_one_finding() {
        let all = joined(&[found(SILENT, 1, 2), found(SILENT, 2, 1), found(SILENT, 1, 3)]);
        assert_eq!(all, ["UDP 4789 between h1 and h2 is lost in both directions.", "data-path-silent 1 3"]);
    }

    #[test]
    fn missing_route_explains_why_the_address_does_not_answer() {
        let no_route = Finding { object: ROUTE.into(), ..found(ADDRESS, 1, 2) };
        let all = [found(ADDRESS, 2, 1), no_route.clone(), found(ADDRESS, 3, 1)];
        assert_eq!(join_both_ends(all.to_vec()), [no_route, found(ADDRESS, 3, 1)]);
    }

    #[test]
    fn node_that_loses_the_packets_itself_is_named_instead_of_the_other() {
        for code in [SILENT, ANSWERS_LOST, ADDRESS] {
            let all = [found(code, 2, 1), found(DROPPED_HERE, 1, 2), found(SILENT, 3, 1)];
            assert_eq!(join_both_ends(all.to_vec()), all[1..], "{code}");
        }
    }

    #[test]
    fn lost_encrypted_packets_are_reported_once_for_both_nodes() {
        let all = [found(ESP_LOST, 2, 1), found(ESP_LOST, 1, 2), found(ESP_LOST, 3, 1)];
        assert_eq!(join_both_ends(all.to_vec()), all[1..]);
    }

    #[test]
    fn other_findings_stay() {
        let all =
            [found(SILENT, 1, 2), found(GOSSIP_SILENT, 2, 1), found("other", 1, 2), found("other", 2, 1)];
        assert_eq!(join_both_ends(all.to_vec()), all);
    }

    /// Compares each finding with all others.
    fn join_plainly(findings: &[Finding]) -> Vec<Finding> {
        let is_reverse = |one: &Finding, two: &Finding| (&one.node, &one.other) == (&two.other, &two.node);
        let is_explained = |finding: &Finding| {
            findings.iter().any(|cause| is_reverse(cause, finding) && explains(cause, finding))
        };
        let mut joined: Vec<Finding> = Vec::new();
        for finding in findings.iter().filter(|finding| !is_explained(finding)) {
            let is_mutual = [SILENT, GOSSIP_SILENT, ADDRESS].contains(&finding.code.as_str());
            let same = |earlier: &&mut Finding| earlier.code == finding.code && is_reverse(earlier, finding);
            match joined.iter_mut().find(same).filter(|_| is_mutual) {
                Some(earlier) => add_direction(earlier, finding),
                None => joined.push(finding.clone()),
            }
        }
        joined
    }

    proptest! {
        #[test]
        fn joined_findings_equal_those_of_the_plain_search(
            all in prop::collection::vec((0_usize..7, 0_u8..4, 0_u8..4, any::<bool>()), 0..30),
        ) {
            let codes = [SILENT, ANSWERS_LOST, GOSSIP_SILENT, GOSSIP_LOST, ADDRESS, ESP_LOST, "other"];
            let finding = |(code, at, about, has_route): (usize, u8, u8, bool)| Finding {
                object: if has_route { "UDP 4789" } else { ROUTE }.into(),
                ..found(codes[code], at, about)
            };
            let findings: Vec<Finding> = all.into_iter().map(finding).collect();
            prop_assert_eq!(join_both_ends(findings.clone()), join_plainly(&findings));
        }
    }
}
