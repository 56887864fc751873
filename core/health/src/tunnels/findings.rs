//! The texts about tunnels, for `doctor` and for a switch that fails.

use crate::commands::{Traffic, accept_tunnel, turn_encryption_on};
use crate::firewall::{accept, accept_both_ways};
use crate::tunnel_codes::{TUNNEL_APART, TUNNEL_BLOCKED, TUNNEL_DOWN, TUNNEL_LOST, TUNNEL_UNANSWERED};
use crate::{Finding, NodeRef, Severity, encrypted_lost};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{Cluster, GOSSIP_PORT, Node, NodeState, PathFault, TUNNEL_DEVICE, is_public, some_of};

pub struct PathEnd {
    pub node: NodeRef,
    /// As the other end sees it.
    pub addr: IpAddr,
}

/// The path from the node that reports a fault to its peer.
pub struct TunnelPath {
    pub here: PathEnd,
    pub there: PathEnd,
    pub tunnel_port: u16,
    pub data_path_port: u16,
}

impl TunnelPath {
    pub fn finding(&self, fault: PathFault) -> Finding {
        let Self { tunnel_port, data_path_port, .. } = *self;
        let here = self.here.node.hostname.as_str();
        let there = self.there.node.hostname.as_str();
        let both = format!("{} and {}", here.min(there), here.max(there));
        let open = |traffic| accept_both_ways(traffic, (here, self.here.addr), (there, self.there.addr));
        let (code, what, fix) = match fault {
            PathFault::Lost => (
                TUNNEL_LOST,
                format!("WireGuard packets (UDP {tunnel_port}) between {both} are lost."),
                open(Traffic::Udp(tunnel_port)),
            ),
            PathFault::Unanswered => (
                TUNNEL_UNANSWERED,
                format!("Packets from {here} through the tunnel (UDP {tunnel_port}) do not reach {there}."),
                accept(there, Traffic::Udp(tunnel_port), (here, self.here.addr)),
            ),
            PathFault::Blocked => (
                TUNNEL_BLOCKED,
                format!(
                    "The tunnel from {there} reaches {here}, but the VXLAN packets inside it (UDP {data_path_port}) are dropped."
                ),
                open_device(here),
            ),
            PathFault::Apart => (
                TUNNEL_APART,
                format!(
                    "{both} are behind different NAT gateways, so they have no tunnel. Load balancing on each skips the other."
                ),
                "Keep services that depend on each other off one of these nodes.".into(),
            ),
            PathFault::ClearLost => (
                TUNNEL_LOST,
                format!("Without the tunnel, VXLAN packets (UDP {data_path_port}) between {both} are lost."),
                open(Traffic::Udp(data_path_port)),
            ),
            PathFault::GossipLost => (
                TUNNEL_LOST,
                format!("Without the tunnel, gossip packets (UDP {GOSSIP_PORT}) between {both} are lost."),
                open(Traffic::UdpAndTcp(GOSSIP_PORT)),
            ),
            PathFault::EspLost => {
                return encrypted_lost(
                    &self.here.node,
                    self.here.addr,
                    self.there.node.clone(),
                    self.there.addr,
                );
            }
        };
        let severity = if fault == PathFault::Apart { Severity::Risk } else { Severity::Broken };
        Finding {
            other: Some(self.there.node.clone()),
            object: if fault == PathFault::GossipLost { "gossip".into() } else { String::new() },
            what,
            breaks: format!("Containers on {both} cannot reach each other."),
            fix,
            ..Finding::on(&self.here.node, code, severity)
        }
    }
}

fn open_device(host: &str) -> String {
    let commands = accept_tunnel().map(|(firewall, command)| format!("`{command}` ({firewall})"));
    format!("Allow the interface {TUNNEL_DEVICE} on {host}: {}", commands.join(", or "))
}

fn tunnel_down(node: &NodeRef, object: &str, what: String, fix: String) -> Finding {
    Finding {
        object: object.into(),
        what,
        breaks: format!("Containers on {} cannot reach those on other nodes.", node.hostname),
        fix,
        ..Finding::on(node, TUNNEL_DOWN, Severity::Broken)
    }
}

pub fn no_device(node: &NodeRef, reason: &str) -> Finding {
    let what = format!("{} cannot set up WireGuard: {reason}.", node.hostname);
    tunnel_down(node, reason, what, "Correct that on the host. swarmd needs no restart.".into())
}

pub fn identity_taken(node: &NodeRef, owner: &str) -> Finding {
    let host = &node.hostname;
    let what = format!(
        "{host} has the same private address as {owner}, but addresses inside the tunnels must be unique."
    );
    tunnel_down(
        node,
        owner,
        what,
        format!("Give {host} another data path address, or remove the node {owner} if it is gone."),
    )
}

pub(super) fn no_esp(node: &NodeRef, reason: &str) -> Finding {
    let what =
        format!("{} has encrypted networks, which need IPsec without the tunnels: {reason}.", node.hostname);
    tunnel_down(node, reason, what, "Remove those networks, or leave encryption on.".into())
}

pub(super) fn needs_tunnel(node: &NodeRef) -> Finding {
    let what = format!("{} is behind NAT, so other nodes reach it only through the tunnels.", node.hostname);
    tunnel_down(node, "NAT", what, "Remove the node from the cluster, or leave encryption on.".into())
}

pub(super) fn unconfirmed(node: &NodeRef) -> Finding {
    let what = format!("{} has not confirmed the change.", node.hostname);
    tunnel_down(
        node,
        "",
        what,
        "Start swarmd there, or remove the node. If swarmd runs, check its log.".into(),
    )
}

/// The command that began the switch may not have stayed for its result.
pub fn failed_switch_note(cluster: &Cluster) -> Option<String> {
    let switch = cluster.encryption_switch.as_ref()?;
    let asked = if switch.turns_on { "off" } else { "on" };
    Some(format!("The last attempt to turn encryption {asked} failed: {}", switch.failure.first()?.what))
}

/// Says whether traffic is encrypted, unless it stays between private addresses in clear text.
pub fn encryption_note<'a>(cluster: &Cluster, nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    let encryption = cluster.settings.encryption;
    if cluster.encryption_switch.as_ref().is_some_and(|switch| switch.is_running) {
        return Some("Encryption is being switched, so nodes may still accept clear text.".into());
    }
    if encryption.phase.is_on() {
        return Some(format!(
            "Traffic between nodes is encrypted, in WireGuard tunnels on UDP {}.",
            encryption.port
        ));
    }
    let members: Vec<&Node> = nodes.filter(|node| node.status.state != NodeState::Disconnected).collect();
    let public = members.iter().filter(|node| is_public(node.data_path_addr));
    let mut names: Vec<String> = public.map(|node| node.hostname.clone()).collect();
    if members.len() < 2 || names.is_empty() {
        return None;
    }
    names.sort();
    Some(format!(
        "Traffic between nodes is clear text, and uses the public addresses of {}. To encrypt it, run `{}`.",
        some_of(&names),
        turn_encryption_on()
    ))
}
