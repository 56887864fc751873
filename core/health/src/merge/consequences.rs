//! Leaves out findings that follow from others, so that each cause is listed once.

use crate::control_ports::{GOSSIP_LOST, GOSSIP_SILENT, MANAGER_PORT};
use crate::data_path::{ADDRESS, ANSWERS_LOST, DROPPED_HERE, ROUTE, SETTING, SILENT};
use crate::engine_network::DOCKER_SUBNET_OVERLAP;
use crate::host::{DUPLICATE_ADDRESS, SUBNET_OVERLAP, TRANSLATED};
use crate::tunnel_codes::{TUNNEL_BLOCKED, TUNNEL_DOWN, TUNNEL_LOST, TUNNEL_UNANSWERED};
use crate::{Finding, Severity};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::NodeId;

/// Findings that all VXLAN packets, or all gossip, between two nodes are lost.
pub(crate) const LOST: [&str; 9] = [
    SILENT,
    ANSWERS_LOST,
    DROPPED_HERE,
    ADDRESS,
    GOSSIP_LOST,
    GOSSIP_SILENT,
    TUNNEL_LOST,
    TUNNEL_BLOCKED,
    TUNNEL_UNANSWERED,
];

/// Findings about a node's own address. They explain why that node and others do not reach each other.
const CUT_OFF: [&str; 4] = ["address-gone", "interface-down", "no-carrier", DUPLICATE_ADDRESS];

/// The node that cannot use its own address, if the finding is about that. It is usually the reporting node, but a
/// duplicate address can also be reported by a neighbor, which names the node in `other`.
pub(crate) fn cut_off_node(finding: &Finding) -> Option<NodeId> {
    let node = finding.other.as_ref().or(finding.node.as_ref())?;
    CUT_OFF.contains(&finding.code.as_str()).then_some(node.id)
}

/// Two nodes, in the order of their IDs.
fn pair(finding: &Finding) -> Option<[NodeId; 2]> {
    let (first, second) = (finding.node.as_ref()?.id, finding.other.as_ref()?.id);
    Some([first.min(second), first.max(second)])
}

fn node_and_object(finding: &Finding) -> Option<(NodeId, String)> {
    Some((finding.node.as_ref()?.id, finding.object.clone()))
}

/// True if a route or a setting of a host loses all its packets to another host, not only those of the data path.
fn loses_all(finding: &Finding) -> bool {
    [(ADDRESS, ROUTE), (DROPPED_HERE, SETTING)].contains(&(finding.code.as_str(), finding.object.as_str()))
}

/// Packets to and from a host behind a NAT gateway are lost if others are told its inner address. The findings about
/// these losses would blame a firewall, so they are removed, and the finding about the gateway becomes `Broken` instead.
fn explain_by_translation(findings: &mut Vec<Finding>) {
    let translations = findings.iter().filter(|finding| finding.code == TRANSLATED);
    let translated: BTreeSet<NodeId> =
        translations.filter_map(|finding| Some(finding.node.as_ref()?.id)).collect();
    let nodes_behind_nat = |finding: &Finding| -> Vec<NodeId> {
        let nodes = finding.node.iter().chain(&finding.other).map(|node| node.id);
        nodes.filter(|node| translated.contains(node)).collect()
    };
    let is_loss = |finding: &Finding| LOST.contains(&finding.code.as_str());
    let with_losses: BTreeSet<NodeId> =
        findings.iter().filter(|finding| is_loss(finding)).flat_map(nodes_behind_nat).collect();
    let is_explained = |finding: &Finding| is_loss(finding) && !nodes_behind_nat(finding).is_empty();
    findings.retain(|finding| !is_explained(finding));
    for finding in findings.iter_mut().filter(|finding| finding.code == TRANSLATED) {
        if finding.node.as_ref().is_some_and(|node| with_losses.contains(&node.id)) {
            finding.severity = Severity::Broken;
        }
    }
}

/// Removes the findings that follow from others. `findings` may come from one node or from several.
pub fn without_consequences(mut findings: Vec<Finding>) -> Vec<Finding> {
    explain_by_translation(&mut findings);
    let causes = Causes::find(&findings);
    // One report about a node's address is enough, and the node's own report says the most.
    let own_reports = findings.iter().filter(|finding| finding.other.is_none());
    let mut reported: BTreeSet<NodeId> = own_reports.filter_map(cut_off_node).collect();
    let mut kept = Vec::new();
    for finding in findings {
        if let Some(node) = cut_off_node(&finding) {
            let is_own_report = finding.other.is_none();
            let is_first_report = reported.insert(node);
            if is_own_report || is_first_report {
                kept.push(finding);
            }
        } else if !causes.explain(&finding) {
            kept.push(finding);
        }
    }
    kept
}

/// The problems that cause other findings.
struct Causes {
    /// Nodes that cannot use their own address.
    cut_off: BTreeSet<NodeId>,
    /// Nodes that cannot connect to a manager's port.
    blocked: BTreeSet<NodeId>,
    without_tunnel: BTreeSet<NodeId>,
    /// Pairs of nodes between which all packets are lost.
    separated: BTreeSet<[NodeId; 2]>,
    /// Nodes with the names of cluster networks that a Docker network overlaps. The host has a route to that Docker network.
    overlapped: BTreeSet<(NodeId, String)>,
}

impl Causes {
    fn find(findings: &[Finding]) -> Self {
        let at_manager_port = findings.iter().filter(|finding| finding.code == MANAGER_PORT);
        let overlaps = findings.iter().filter(|finding| finding.code == DOCKER_SUBNET_OVERLAP);
        let tunnels_down = findings.iter().filter(|finding| finding.code == TUNNEL_DOWN);
        Self {
            without_tunnel: tunnels_down.filter_map(|finding| Some(finding.node.as_ref()?.id)).collect(),
            overlapped: overlaps.filter_map(node_and_object).collect(),
            cut_off: findings.iter().filter_map(cut_off_node).collect(),
            blocked: at_manager_port.filter_map(|finding| Some(finding.node.as_ref()?.id)).collect(),
            separated: findings.iter().filter(|finding| loses_all(finding)).filter_map(pair).collect(),
        }
    }

    fn explain(&self, finding: &Finding) -> bool {
        let involves = |nodes: &BTreeSet<NodeId>| {
            finding.node.iter().chain(&finding.other).any(|node| nodes.contains(&node.id))
        };
        if finding.code == "no-session" {
            return involves(&self.cut_off) || involves(&self.blocked);
        }
        if finding.code == SUBNET_OVERLAP {
            return node_and_object(finding).is_some_and(|network| self.overlapped.contains(&network));
        }
        if LOST.contains(&finding.code.as_str()) && involves(&self.without_tunnel) {
            return true;
        }
        let is_about_path = finding.other.is_some();
        let is_at_control_port = [GOSSIP_LOST, GOSSIP_SILENT, MANAGER_PORT].contains(&finding.code.as_str());
        let is_separated = pair(finding).is_some_and(|pair| self.separated.contains(&pair));
        (is_about_path && involves(&self.cut_off)) || (is_at_control_port && is_separated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeRef;
    use crate::tests::node;
    use alloc::vec;

    #[test]
    fn consequences_of_a_blocked_port_and_of_a_lost_address_are_left_out() {
        let found = |code: &str| Finding::on(&node(), code, Severity::Broken);
        let other = NodeRef { id: NodeId::from_random([9; 16]), hostname: "h9".into() };
        let between = |code: &str| Finding { other: Some(other.clone()), ..found(code) };
        let port = between(MANAGER_PORT);
        assert_eq!(
            without_consequences(vec![found("no-session"), port.clone()]),
            core::slice::from_ref(&port)
        );
        assert_eq!(without_consequences(vec![port, found("address-gone")]), [found("address-gone")]);
        assert_eq!(
            without_consequences(vec![found("no-session"), found("address-gone")]),
            [found("address-gone")]
        );
        let unrelated = vec![found("no-session"), between("data-path-silent")];
        assert_eq!(without_consequences(unrelated.clone()), unrelated);
    }

    #[test]
    fn route_to_an_overlapping_docker_network_is_left_out() {
        let found = |code: &str, network: &str| Finding {
            object: network.into(),
            ..Finding::on(&node(), code, Severity::Risk)
        };
        let kept = vec![found(DOCKER_SUBNET_OVERLAP, "web"), found(SUBNET_OVERLAP, "db")];
        assert_eq!(without_consequences([kept.clone(), vec![found(SUBNET_OVERLAP, "web")]].concat()), kept);
    }

    #[test]
    fn nat_gateway_and_no_firewall_is_blamed_for_lost_packets() {
        let other = NodeRef { id: NodeId::from_random([9; 16]), hostname: "h9".into() };
        let found = |code: &str| Finding::on(&node(), code, Severity::Broken);
        let translated = Finding { severity: Severity::Risk, ..found(TRANSLATED) };
        let lost = [SILENT, DROPPED_HERE, GOSSIP_LOST]
            .map(|code| Finding { other: Some(other.clone()), ..found(code) });
        assert_eq!(without_consequences(vec![translated.clone()]), core::slice::from_ref(&translated));
        let all = [&lost[..], core::slice::from_ref(&translated)].concat();
        assert_eq!(without_consequences(all), [found(TRANSLATED)]);
        assert_eq!(without_consequences(lost.to_vec()), lost);
    }

    #[test]
    fn control_ports_are_not_blocked_where_a_host_misdirects_all_packets() {
        let host = |number: u8| NodeRef { id: NodeId::from_random([number; 16]), hostname: "h".into() };
        let between = |code: &str, object: &str, node: u8, other: u8| Finding {
            other: Some(host(other)),
            object: object.into(),
            ..Finding::on(&host(node), code, Severity::Broken)
        };
        let consequences = [GOSSIP_LOST, GOSSIP_SILENT, MANAGER_PORT].map(|code| between(code, "", 2, 1));
        let elsewhere = between(GOSSIP_SILENT, "", 3, 1);
        for (code, object, explains) in
            [(DROPPED_HERE, SETTING, true), (ADDRESS, ROUTE, true), (DROPPED_HERE, "UDP 4789", false)]
        {
            let cause = between(code, object, 1, 2);
            let all = [&consequences[..], &[cause.clone(), elsewhere.clone()]].concat();
            let expected = if explains { vec![cause, elsewhere.clone()] } else { all.clone() };
            assert_eq!(without_consequences(all), expected, "{code} {object}");
        }
    }

    #[test]
    fn duplicate_address_is_one_finding_and_explains_those_of_others() {
        let host = |number: u8| NodeRef { id: NodeId::from_random([number; 16]), hostname: "h".into() };
        let of = |code: &str, node: u8, other: Option<u8>| Finding {
            other: other.map(host),
            ..Finding::on(&host(node), code, Severity::Broken)
        };
        let (by_one, by_two) = (of(DUPLICATE_ADDRESS, 1, Some(3)), of(DUPLICATE_ADDRESS, 2, Some(3)));
        let elsewhere = of("data-path-silent", 1, Some(2));
        let all = vec![of("data-path-silent", 2, Some(3)), by_one.clone(), by_two, elsewhere.clone()];
        assert_eq!(without_consequences(all.clone()), [by_one, elsewhere.clone()]);
        let by_itself = of(DUPLICATE_ADDRESS, 3, None);
        let all = [all, vec![by_itself.clone()]].concat();
        assert_eq!(without_consequences(all), [elsewhere, by_itself]);
    }
}
