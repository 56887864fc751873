//! The texts of the findings about paths between nodes.

use super::path::Fault;
use super::{Here, Peer};
use crate::commands::{Traffic, set_mtu};
use crate::firewall::{accept, let_out};
use crate::{Finding, Misconfiguration, MisconfigurationKind, NodeRef, Severity};
use alloc::format;
use alloc::string::String;

/// Packets from another node do not arrive.
pub(crate) const SILENT: &str = "data-path-silent";
/// Another node does not get packets from this one.
pub(crate) const ANSWERS_LOST: &str = "data-path-answers-lost";

/// A node itself loses packets to or from another one, by a rule or a setting.
pub(crate) const DROPPED_HERE: &str = "data-path-dropped";

/// The object of a [`DROPPED_HERE`] finding if a setting is the cause. Most settings lose all packets to the other host.
pub(crate) const SETTING: &str = "setting";

/// A node's data-path address does not answer.
pub(crate) const ADDRESS: &str = "data-path-address";
/// The object of an [`ADDRESS`] finding if this host has no route.
pub(crate) const ROUTE: &str = "route";

/// Packets of every size are lost. `setting`: a setting of this host that may be the reason.
pub(super) fn all_lost(
    here: &Here,
    other: NodeRef,
    peer: &Peer,
    (fault, setting): (Fault, Option<&Misconfiguration>),
) -> Finding {
    let Some(setting) = setting else { return dropped(here, other, peer, fault) };
    let (node, there, port) = (&here.node.hostname, &peer.hostname, here.port);
    // A missing route has its own code.
    let lacks_route = fault == Fault::NoRoute && setting.kind == MisconfigurationKind::Refusal;
    let finding = dropped(here, other, peer, if lacks_route { fault } else { Fault::DroppedHere });
    let what = match setting.kind {
        MisconfigurationKind::NextHop => {
            format!("{node} itself sends its VXLAN packets (UDP {port}) for {there} to another machine")
        }
        MisconfigurationKind::ReversePath => {
            format!("{node} itself drops the VXLAN packets (UDP {port}) from {there}")
        }
        MisconfigurationKind::Refusal | MisconfigurationKind::Neighbour => finding.cause().into(),
    };
    let object = if lacks_route { finding.object } else { SETTING.into() };
    Finding {
        object,
        what: format!("{what}: {}.", setting.text),
        fix: format!("Run on {node}: `{}`", setting.command),
        ..finding
    }
}

fn dropped(here: &Here, other: NodeRef, peer: &Peer, fault: Fault) -> Finding {
    let (node, addr, port) = (&here.node.hostname, here.addr, here.port);
    let (there, there_addr) = (&peer.hostname, peer.addr);
    let allow = |on, from| accept(on, Traffic::Udp(port), from);
    let (own, remote) = ((node.as_str(), addr), (there.as_str(), there_addr));
    let port_name = format!("UDP {port}");
    let (code, object, what, fix) = match fault {
        Fault::Silent => (
            SILENT,
            port_name,
            format!("VXLAN packets (UDP {port}) from {there} do not reach {node}."),
            allow(node, remote),
        ),
        Fault::AnswersLost => (
            ANSWERS_LOST,
            port_name,
            format!("VXLAN packets (UDP {port}) from {node} do not reach {there}."),
            allow(there, own),
        ),
        Fault::DroppedHere => (
            DROPPED_HERE,
            port_name,
            format!("{node} itself drops its VXLAN packets (UDP {port}) to {there}."),
            let_out(node, port, remote),
        ),
        Fault::Address => (
            ADDRESS,
            String::new(),
            format!("{node} cannot reach {there_addr}, the data-path address of {there}."),
            format!(
                "Make {there_addr} reachable from {addr}: check the routes on both hosts and the firewalls between them."
            ),
        ),
        Fault::NoRoute => (
            ADDRESS,
            String::from(ROUTE),
            format!("{node} has no route to {there_addr}, the data-path address of {there}."),
            format!("Add a route to {there_addr} on {node}, such as a default route."),
        ),
    };
    Finding {
        other: Some(other),
        object,
        what,
        breaks: format!("Containers on {node} and {there} cannot reach each other."),
        fix,
        ..Finding::on(&here.node, code, Severity::Broken)
    }
}

/// Packets of more than `largest` bytes are lost on the way to the other node.
pub(super) fn large_lost(here: &Here, other: NodeRef, peer: &Peer, largest: u16) -> Finding {
    let (node, there, full) = (&here.node.hostname, &peer.hostname, peer.full_size);
    let outer = |size: u16| u32::from(size) + u32::from(here.overhead);
    let lower = match here.interface.as_str() {
        "" => format!("lower the MTU of {node} to {}", outer(largest)),
        interface => format!("run `{}` on {node}", set_mtu(interface, outer(largest))),
    };
    Finding {
        other: Some(other),
        what: format!(
            "Packets larger than {largest} bytes are lost from {node} to {there}, although the MTU is {full}."
        ),
        breaks: format!("Connections from containers on {node} to {there} hang on large transfers."),
        fix: format!(
            "Raise the MTU of the network between these hosts to {} bytes. Or {lower}, and make the change persistent in its network \
             configuration. Cluster networks adjust automatically.",
            outer(full)
        ),
        ..Finding::on(&here.node, "data-path-size", Severity::Broken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::net::IpAddr;
    use swarm_model::{MacAddr, NodeId};

    fn node(number: u8) -> NodeRef {
        NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") }
    }

    fn found(at: u8, about: u8, fault: Fault) -> Finding {
        all_lost(&here(at), node(about), &peer(about), (fault, None))
    }

    fn addr(number: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, number])
    }

    fn here(at: u8) -> Here {
        Here { node: node(at), addr: addr(at), port: 4789, overhead: 50, interface: "ens3".into() }
    }

    fn peer(number: u8) -> Peer {
        Peer { hostname: node(number).hostname, addr: addr(number), is_separate: false, full_size: 1450 }
    }

    #[test]
    fn fix_of_a_small_path_names_the_interface_of_this_host() {
        let found = large_lost(&here(1), node(2), &peer(2), 1350);
        assert!(found.fix.contains("`ip link set dev ens3 mtu 1400` on h1"), "{}", found.fix);
    }

    #[test]
    fn fix_names_the_host_whose_firewall_to_open() {
        let fix = |fault| found(2, 1, fault).fix;
        assert!(
            fix(Fault::Silent).starts_with("Accept UDP 4789 on h2 from h1 (10.0.0.1): "),
            "{}",
            fix(Fault::Silent)
        );
        assert!(fix(Fault::AnswersLost).starts_with("Accept UDP 4789 on h1 from h2 (10.0.0.2): "));
        assert!(fix(Fault::DroppedHere).starts_with("Let UDP 4789 out on h2 to h1 (10.0.0.1): "));
    }
    #[test]
    fn setting_that_loses_packets_is_named_instead_of_a_firewall() {
        let found = |fault, setting: &Misconfiguration| {
            let found = all_lost(&here(1), node(2), &peer(2), (fault, Some(setting)));
            (found.code, found.what, found.fix)
        };
        let rule = "the routing rule `pref 100 prohibit`";
        let refusal = Misconfiguration::refusal(rule, "ip rule del pref 100 prohibit".into());
        let (code, what, fix) = found(Fault::DroppedHere, &refusal);
        assert_eq!(
            (code.as_str(), fix.as_str()),
            (DROPPED_HERE, "Run on h1: `ip rule del pref 100 prohibit`")
        );
        assert!(
            what.ends_with(" to h2: the routing rule `pref 100 prohibit` rejects the packets."),
            "{what}"
        );
        assert_eq!(found(Fault::NoRoute, &refusal).0, ADDRESS);
        let macs = (MacAddr([2, 0, 0, 0, 0, 0x99]), MacAddr([2, 0, 0, 0, 0, 2]));
        let (code, what, fix) = found(Fault::AnswersLost, &Misconfiguration::next_hop(addr(2), "eth0", macs));
        assert_eq!(
            (code.as_str(), fix.as_str()),
            (DROPPED_HERE, "Run on h1: `ip neigh del 10.0.0.2 dev eth0`")
        );
        assert!(what.starts_with("h1 itself sends its VXLAN packets (UDP 4789) for h2 to another"), "{what}");
        let (code, what, _) = found(Fault::Silent, &Misconfiguration::reverse_path("eth0", "eth1", addr(2)));
        assert_eq!(code, DROPPED_HERE);
        assert!(what.contains("h1 itself drops the VXLAN packets (UDP 4789) from h2: rp_filter"), "{what}");
    }
}
