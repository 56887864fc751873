//! Merges the findings of all nodes into one short list: one finding per cause, worst first.

pub mod both_ends;
pub mod cluster_finding;
pub mod consequences;
pub mod fixes;
pub mod pairs;
pub mod unknown;

use crate::cluster::{MISSING, QUORUM_LOST};
use crate::host::{DUPLICATE_ADDRESS, MANAGER_DISK_FULL};
use crate::membership::CERTIFICATE_TOO_OLD;
use crate::{ClusterFinding, Finding, NodeRef, join_both_ends};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use cluster_finding::{add_nodes, order, sort_findings};
use consequences::{cut_off_node, without_consequences};
use fixes::join_fixes;
use pairs::merge_pairs;
use swarm_model::NodeId;
use unknown::waited_for_others;

/// Findings of nodes that are left out if the quorum is lost. No manager holds sessions then. If full disks are among
/// the reasons, the finding `quorum-lost` names them.
const EXPLAINED_BY_LOST_QUORUM: [&str; 2] = ["no-session", MANAGER_DISK_FULL];

/// `of_cluster`: what the managers know, see [`crate::ClusterCheck`]. `of_nodes`: what the nodes report. `dead`: nodes
/// that are known to be dead. Findings about them are left out, because their death explains these.
pub fn merge(
    of_cluster: Vec<Finding>,
    of_nodes: Vec<Finding>,
    dead: &BTreeSet<NodeId>,
) -> Vec<ClusterFinding> {
    let (of_cluster, of_nodes) = explain_by_certificates(of_cluster, of_nodes);
    let lacks_quorum = of_cluster.iter().any(|finding| finding.code == QUORUM_LOST);
    let of_cluster = without_misleading(of_cluster, &of_nodes, dead);
    let of_nodes = without_explained(of_nodes, dead, lacks_quorum);
    let mut by_code_and_object: BTreeMap<(String, String), Vec<Finding>> = BTreeMap::new();
    for finding in join_both_ends(with_known_names(without_consequences(of_nodes))) {
        by_code_and_object.entry((finding.code.clone(), finding.object.clone())).or_default().push(finding);
    }
    let mut merged: Vec<ClusterFinding> =
        of_cluster.into_iter().map(|finding| ClusterFinding { finding, also: Vec::new() }).collect();
    for of_one_kind in by_code_and_object.into_values() {
        let (pairs, single) = of_one_kind.into_iter().partition(|finding: &Finding| finding.other.is_some());
        merged.extend(merge_pairs(pairs));
        merged.extend(merge_nodes(single));
    }
    sort_findings(&mut merged);
    merged
}

/// Leaves out the managers' findings that a node's address problem shows to be wrong.
fn without_misleading(
    mut of_cluster: Vec<Finding>,
    of_nodes: &[Finding],
    dead: &BTreeSet<NodeId>,
) -> Vec<Finding> {
    let explains_lost_quorum = |finding: &Finding| {
        let Some(node) = cut_off_node(finding) else { return false };
        // A node that reports its own address problem cannot know whether the others have a quorum.
        let is_own_report = finding.other.is_none();
        // Otherwise the cut-off node may be the one that the quorum lacks, unless only other nodes are known to be dead.
        let may_be_missing_node = dead.is_empty() || dead.contains(&node);
        is_own_report || may_be_missing_node
    };
    if of_nodes.iter().any(explains_lost_quorum) {
        of_cluster.retain(|finding| finding.code != QUORUM_LOST);
    }

    // A node whose address another machine uses may be running, although the managers miss it.
    let duplicates = of_nodes.iter().filter(|finding| finding.code == DUPLICATE_ADDRESS);
    let with_duplicate: BTreeSet<NodeId> = duplicates.filter_map(cut_off_node).collect();
    let only_seems_missing = |finding: &Finding| {
        let has_duplicate = finding.node.as_ref().is_some_and(|node| with_duplicate.contains(&node.id));
        has_duplicate && MISSING.contains(&finding.code.as_str())
    };
    of_cluster.retain(|finding| !only_seems_missing(finding));
    of_cluster
}

/// Leaves out the nodes' findings that follow from a dead node, from the lost quorum, or from waiting for other nodes.
fn without_explained(
    mut of_nodes: Vec<Finding>,
    dead: &BTreeSet<NodeId>,
    lacks_quorum: bool,
) -> Vec<Finding> {
    let is_about_dead_node =
        |finding: &Finding| finding.node.iter().chain(&finding.other).any(|node| dead.contains(&node.id));
    // A node whose address another machine uses only seems dead, so that finding stays.
    of_nodes.retain(|finding| finding.code == DUPLICATE_ADDRESS || !is_about_dead_node(finding));
    if lacks_quorum {
        of_nodes.retain(|finding| !EXPLAINED_BY_LOST_QUORUM.contains(&finding.code.as_str()));
    }
    let reported = of_nodes.clone();
    let has_dead_nodes = !dead.is_empty();
    of_nodes.retain(|finding| !waited_for_others(finding, &reported, has_dead_nodes));
    of_nodes
}

/// A node whose certificate is too old only seems dead, so the finding about its certificate replaces the finding
/// that it is missing. If the node is not missing, it has been removed or has come back, and the finding about its
/// certificate is dropped.
fn explain_by_certificates(
    mut of_cluster: Vec<Finding>,
    of_nodes: Vec<Finding>,
) -> (Vec<Finding>, Vec<Finding>) {
    let (too_old, of_nodes): (Vec<Finding>, _) =
        of_nodes.into_iter().partition(|finding| finding.code == CERTIFICATE_TOO_OLD);
    for missing in of_cluster.iter_mut().filter(|finding| MISSING.contains(&finding.code.as_str())) {
        if let Some(cause) = too_old.iter().find(|cause| cause.node == missing.node) {
            *missing = Finding { since_ms: missing.since_ms, ..cause.clone() };
        }
    }
    (of_cluster, of_nodes)
}

/// A node may not know the host name of the other node in its finding. If that node reports something too, its own
/// finding has the name.
fn with_known_names(mut findings: Vec<Finding>) -> Vec<Finding> {
    let reporters = findings.iter().filter_map(|finding| finding.node.as_ref());
    let names: BTreeMap<NodeId, String> = reporters.map(|node| (node.id, node.hostname.clone())).collect();
    for other in findings.iter_mut().filter_map(|finding| finding.other.as_mut()) {
        if let Some(name) = names.get(&other.id) {
            other.hostname.clone_from(name);
        }
    }
    findings
}

/// Merges findings about the same problem on several nodes: the first in the order of the report is kept, and lists the
/// other nodes.
fn merge_nodes(mut findings: Vec<Finding>) -> Option<ClusterFinding> {
    findings.sort_by(|a, b| order(a).cmp(&order(b)));
    let mut nodes: Vec<NodeRef> = findings.iter().filter_map(|finding| finding.node.clone()).collect();
    let fix = fix_on_all(&findings);
    let mut finding = Finding { fix, ..findings.into_iter().next()? };
    nodes.retain(|node| Some(node) != finding.node.as_ref());
    nodes.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    nodes.dedup();
    add_nodes(&mut finding.what, "also on", &nodes);
    Some(ClusterFinding { finding, also: nodes })
}

/// The fix of the same problem on several nodes. If it is not the same everywhere, the hosts are named.
fn fix_on_all(findings: &[Finding]) -> String {
    let is_same = findings.windows(2).all(|pair| matches!(pair, [first, second] if first.fix == second.fix));
    let on_host = |finding: &Finding| match &finding.node {
        Some(node) if !is_same => format!("On {}: {}", node.hostname, finding.fix),
        _ => finding.fix.clone(),
    };
    let fixes: Vec<String> = findings.iter().map(on_host).collect();
    join_fixes(&fixes.iter().map(String::as_str).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;
    use crate::{name_some, new_findings};
    use alloc::vec;

    fn host(number: u8) -> NodeRef {
        NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") }
    }

    fn on(number: u8) -> Finding {
        Finding {
            what: format!("h{number} does not forward packets."),
            ..Finding::on(&host(number), "forwarding-off", Severity::Broken)
        }
    }

    fn between(from: u8, to: u8) -> Finding {
        Finding {
            other: Some(host(to)),
            what: format!("UDP 4789 from h{from} does not reach h{to}."),
            ..Finding::on(&host(from), "path", Severity::Broken)
        }
    }

    fn merged(findings: Vec<Finding>, dead: &[u8]) -> Vec<String> {
        let dead = dead.iter().map(|number| host(*number).id).collect();
        merge(Vec::new(), findings, &dead).into_iter().map(|merged| merged.finding.what).collect()
    }

    #[test]
    fn pairs_that_share_a_host_become_one_finding_about_it() {
        let all = merged((1..9).filter(|from| *from != 2).map(|from| between(from, 2)).collect(), &[]);
        let expected = "UDP 4789 from h1 does not reach h2; also between h2 and h3, h4, h5 and 3 more.";
        assert_eq!(all, [expected]);
        let mut both_ways: Vec<Finding> = (3..6).map(|to| between(2, to)).collect();
        both_ways.extend((3..6).map(|from| between(from, 2)));
        let all = merge(Vec::new(), both_ways, &BTreeSet::new());
        assert_eq!(all.len(), 1);
        assert_eq!((all[0].finding.node.clone(), all[0].also.len()), (Some(host(2)), 2));
    }

    #[test]
    fn single_pair_is_one_finding_in_both_directions() {
        assert_eq!(merged(vec![between(1, 2), between(2, 1)], &[]), ["UDP 4789 from h1 does not reach h2."]);
    }

    #[test]
    fn lost_address_explains_why_others_do_not_reach_the_node() {
        let gone = Finding {
            what: "h2 has lost its address.".into(),
            ..Finding::on(&host(2), "address-gone", Severity::Broken)
        };
        let all = merged(vec![between(1, 2), between(2, 3), gone, between(1, 3)], &[]);
        assert_eq!(all, ["h2 has lost its address.", "UDP 4789 from h1 does not reach h3."]);
    }

    #[test]
    fn node_reported_by_its_address_is_merged_with_its_own_report() {
        let of = |code: &str, node: u8, other: NodeRef| Finding {
            other: Some(other),
            ..Finding::on(&host(node), code, Severity::Broken)
        };
        let by_address = NodeRef { hostname: "10.0.0.2".into(), ..host(2) };
        let all = vec![
            of("gossip-answers-lost", 1, by_address.clone()),
            of("gossip-silent", 2, host(1)),
            of("gossip-silent", 3, by_address),
        ];
        let all = merge(Vec::new(), all, &BTreeSet::new());
        assert_eq!((all.len(), all[0].finding.node.clone()), (1, Some(host(2))));
    }

    #[test]
    fn merged_finding_has_the_fixes_of_all_hosts() {
        let fix = |findings: Vec<Finding>| {
            let merged = merge(Vec::new(), findings, &BTreeSet::new());
            assert_eq!(merged.len(), 1);
            merged[0].finding.fix.clone()
        };
        let blocked = |from: u8| Finding {
            fix: format!("Accept UDP 4789 on h9 from h{from} (10.0.0.{from}): `ufw`"),
            ..between(9, from)
        };
        let joined = fix(vec![blocked(1), blocked(2)]);
        assert!(
            joined.starts_with("Accept UDP 4789 on h9 from h1 (10.0.0.1) and h2 (10.0.0.2): "),
            "{joined}"
        );
        let limit = |host: u8, limit: u8| Finding { fix: format!("sysctl -w max={limit}"), ..on(host) };
        assert_eq!(fix(vec![limit(1, 5), limit(2, 5)]), "sysctl -w max=5");
        assert_eq!(fix(vec![limit(1, 5), limit(2, 6)]), "On h1: sysctl -w max=5. On h2: sysctl -w max=6");
    }

    #[test]
    fn unrelated_pairs_stay_apart() {
        assert_eq!(merged(vec![between(1, 2), between(3, 4)], &[]).len(), 2);
    }

    #[test]
    fn nothing_is_reported_about_dead_nodes_but_their_death() {
        let death = Finding { since_ms: 9, ..Finding::on(&host(2), "node-down", Severity::Broken) };
        let others = vec![between(1, 2), between(2, 3), on(2), on(4)];
        let all = merge(vec![death.clone()], others, &[host(2).id].into());
        let codes: Vec<&str> = all.iter().map(|merged| merged.finding.code.as_str()).collect();
        assert_eq!(codes, ["forwarding-off", "node-down"]);
        assert_eq!(all[1].finding, death);
    }

    #[test]
    fn old_certificate_replaces_the_death_of_the_node() {
        let death =
            |number| Finding { since_ms: 9, ..Finding::on(&host(number), "node-down", Severity::Broken) };
        let too_old = |number| crate::certificate_too_old(&host(number));
        // h4 has been removed.
        let of_nodes = vec![too_old(2), too_old(4), between(1, 2)];
        let all = merge(vec![death(2), death(3)], of_nodes, &[host(2).id, host(3).id].into());
        let all: Vec<Finding> = all.into_iter().map(|merged| merged.finding).collect();
        assert_eq!(all, [Finding { since_ms: 9, ..too_old(2) }, death(3)]);
    }

    #[test]
    fn lost_quorum_explains_missing_sessions_and_full_managers() {
        let lost = Finding { node: None, ..Finding::on(&host(1), "quorum-lost", Severity::Broken) };
        let found = |code| Finding::on(&host(1), code, Severity::Broken);
        let of_nodes = vec![found("no-session"), found("manager-disk-full"), found("disk-full")];
        let codes = |of_cluster| -> Vec<String> {
            let all = merge(of_cluster, of_nodes.clone(), &BTreeSet::new());
            all.into_iter().map(|merged| merged.finding.code).collect()
        };
        assert_eq!(codes(vec![lost]), ["disk-full", "quorum-lost"]);
        assert_eq!(codes(vec![]).len(), 3);
    }

    #[test]
    fn manager_without_its_address_reports_that_and_no_lost_quorum() {
        let lost = Finding { node: None, ..Finding::on(&host(1), "quorum-lost", Severity::Broken) };
        let gone = Finding::on(&host(1), "address-gone", Severity::Broken);
        let all = merge(vec![lost], vec![gone.clone()], &BTreeSet::new());
        assert_eq!(all.into_iter().map(|merged| merged.finding).collect::<Vec<_>>(), [gone]);
    }

    #[test]
    fn duplicate_address_replaces_the_death_of_the_node_and_the_lost_quorum() {
        let death = |number: u8| Finding::on(&host(number), "node-down", Severity::Broken);
        let lost = Finding { node: None, ..Finding::on(&host(1), "quorum-lost", Severity::Broken) };
        let duplicate =
            Finding { other: Some(host(3)), ..Finding::on(&host(1), "duplicate-address", Severity::Broken) };
        let codes = |of_cluster: Vec<Finding>, dead: &[u8]| -> Vec<String> {
            let dead = dead.iter().map(|number| host(*number).id).collect();
            let all = merge(of_cluster, vec![duplicate.clone(), between(2, 3)], &dead);
            all.into_iter().map(|merged| merged.finding.code).collect()
        };
        assert_eq!(codes(vec![death(3)], &[3]), ["duplicate-address"]);
        assert_eq!(codes(vec![lost.clone()], &[3]), ["duplicate-address"]);
        assert_eq!(codes(vec![death(4)], &[4]), ["duplicate-address", "node-down"]);
        assert_eq!(codes(vec![lost], &[4]), ["duplicate-address", "quorum-lost"], "another manager is gone");
    }

    #[test]
    fn same_problem_on_several_nodes_is_one_finding() {
        assert_eq!(
            merged(vec![on(3), on(1), on(2)], &[]),
            ["h1 does not forward packets; also on h2 and h3."]
        );
        let on_another_object = Finding { object: "web".into(), ..on(2) };
        assert_eq!(merged(vec![on(1), on_another_object], &[]).len(), 2);
    }

    #[test]
    fn worst_and_oldest_comes_first() {
        let finding =
            |code: &str, severity, since_ms| Finding { since_ms, ..Finding::on(&host(1), code, severity) };
        let all = vec![
            finding("c", Severity::Risk, 1),
            finding("b", Severity::Broken, 3),
            finding("a", Severity::Broken, 2),
        ];
        let merged = merge(Vec::new(), all, &BTreeSet::new());
        assert_eq!(
            merged.iter().map(|merged| merged.finding.code.as_str()).collect::<Vec<_>>(),
            ["a", "b", "c"]
        );
    }

    #[test]
    fn problem_that_spreads_is_not_new() {
        let list = |findings: Vec<Finding>| merge(Vec::new(), findings, &BTreeSet::new());
        let (one, many) = (list(vec![between(1, 2)]), list((3..6).map(|from| between(from, 2)).collect()));
        assert_eq!((new_findings(&one, &many).count(), new_findings(&many, &one).count()), (0, 0));
        let elsewhere = list(vec![between(1, 2), between(3, 4)]);
        assert_eq!((new_findings(&one, &elsewhere).count(), new_findings(&elsewhere, &one).count()), (1, 0));
        assert_eq!(new_findings(&[], &one).count(), 1);
    }

    #[test]
    fn lists_of_names_are_short() {
        let names = |count: usize| name_some(["a", "b", "c", "d", "e"].into_iter().take(count), 3);
        assert_eq!([0, 1, 2, 3, 5].map(names), ["", "a", "a and b", "a, b and c", "a, b, c and 2 more"]);
    }
}
