//! The texts of the findings about the control ports.

use super::{GOSSIP_LOST, GOSSIP_SILENT, Lost, MANAGER_PORT, Member};
use crate::commands::Traffic;
use crate::firewall::accept;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use core::net::{IpAddr, SocketAddr};
use swarm_model::GOSSIP_PORT;

pub(super) fn gossip_lost(here: (&NodeRef, IpAddr), other: &NodeRef, member: &Member, lost: Lost) -> Finding {
    let (own_node, own_addr) = here;
    let (node, there) = (&own_node.hostname, &other.hostname);
    let (code, from, addr, to) = match lost {
        Lost::Inbound => (GOSSIP_SILENT, there, member.addr, node),
        Lost::Outbound => (GOSSIP_LOST, node, own_addr, there),
    };
    Finding {
        other: Some(other.clone()),
        object: format!("UDP {GOSSIP_PORT}"),
        what: format!("Gossip (UDP {GOSSIP_PORT}) from {from} does not reach {to}."),
        breaks: format!(
            "{node} and {there} may be slow to detect each other's failure, or wrongly mark each other as down. Published ports and service \
             discovery then skip that node."
        ),
        fix: accept(to, Traffic::UdpAndTcp(GOSSIP_PORT), (from, addr)),
        ..Finding::on(own_node, code, Severity::Risk)
    }
}

pub(super) fn manager_blocked(
    here: (&NodeRef, IpAddr),
    other: &NodeRef,
    manager: SocketAddr,
    severity: Severity,
) -> Finding {
    let (own_node, own_addr) = here;
    let (node, there, port) = (&own_node.hostname, &other.hostname, manager.port());
    Finding {
        other: Some(other.clone()),
        object: format!("TCP {port}"),
        what: format!("{node} cannot connect to the manager on {there} (TCP {port})."),
        breaks: match severity {
            Severity::Broken => format!(
                "No new containers on {node} can attach to cluster networks. Running containers are not affected."
            ),
            Severity::Risk => {
                format!("If {node} loses its current manager, it cannot fail over to the one on {there}.")
            }
        },
        fix: accept(there, Traffic::Tcp(port), (node, own_addr)),
        ..Finding::on(own_node, MANAGER_PORT, severity)
    }
}

pub(super) fn slow_round_trip(node: &NodeRef, other: &NodeRef, recent_ms: u64, usual_ms: u64) -> Finding {
    let (here, there) = (&node.hostname, &other.hostname);
    Finding {
        other: Some(other.clone()),
        object: String::from("round trip"),
        what: format!(
            "The round-trip time between {here} and {there} is {recent_ms} ms, compared to {usual_ms} ms for other nodes."
        ),
        breaks: format!("All traffic between containers on {here} and {there} is slow."),
        fix: "Look for an overloaded link or an indirect route between these hosts.".into(),
        ..Finding::on(node, "round-trip", Severity::Risk)
    }
}
