//! Reads the state of encryption, and the addresses that follow from it.

use crate::State;
use core::net::{IpAddr, SocketAddr};
use swarm_model::{
    Encryption, EncryptionSwitch, GOSSIP_PORT, Node, NodeState, NodeTunnel, TunnelFault, TunnelIdentity,
};

impl State {
    pub fn encryption(&self) -> Encryption {
        self.cluster().map(|cluster| cluster.settings.encryption).unwrap_or_default()
    }

    pub fn running_switch(&self) -> Option<&EncryptionSwitch> {
        self.cluster()?.encryption_switch.as_ref().filter(|switch| switch.is_running)
    }

    /// The address to which other nodes send VXLAN packets for this one.
    pub(crate) fn vtep(&self, node: &Node) -> IpAddr {
        self.used_tunnel_addr(node).unwrap_or(node.data_path_addr)
    }

    pub fn gossip_addr(&self, node: &Node) -> SocketAddr {
        SocketAddr::new(self.used_tunnel_addr(node).unwrap_or(node.addr), GOSSIP_PORT)
    }

    fn used_tunnel_addr(&self, node: &Node) -> Option<IpAddr> {
        node.tunnel_identity()
            .filter(|_| self.encryption().phase.uses_tunnels())
            .map(|identity| identity.addr)
    }

    /// The new record that follows from a node's report. `None` if nothing changes.
    pub fn tunnel_to_record(&self, node: &Node, report: &NodeTunnel) -> Option<NodeTunnel> {
        let mut record = report.clone().bounded();
        if let Some(claim) = record.identity.filter(|claim| Some(*claim) != node.tunnel_identity())
            && let Some(owner) = self.nodes().find(|other| keeps_identity(other, node, &claim))
        {
            record.identity = None;
            record.faults.insert(0, TunnelFault::IdentityTaken(owner.id));
        }
        (self.encryption().phase.has_tunnels() && node.tunnel.as_deref() != Some(&record)).then_some(record)
    }
}

pub(crate) fn has_identity(node: &Node, claim: &TunnelIdentity) -> bool {
    node.tunnel_identity().is_some_and(|own| own.addr == claim.addr || own.key == claim.key)
}

/// The owner of an address gets its packets. A Down node loses its address only to its own host, which may have been reinstalled.
/// Managers have checked a node's advertised address, but not the one behind its NAT gateway, so that one never takes another node's
/// advertised address.
fn keeps_identity(owner: &Node, claimant: &Node, claim: &TunnelIdentity) -> bool {
    if owner.id == claimant.id || owner.status.state == NodeState::Disconnected {
        return false;
    }
    let takes_advertised = claim.addr != claimant.data_path_addr && claim.addr == owner.data_path_addr;
    let is_same_host = owner.data_path_addr == claimant.data_path_addr
        && owner.tunnel_identity().is_some_and(|own| own.nat_gateway == claim.nat_gateway);
    let is_replaced = owner.status.state == NodeState::Down && is_same_host;
    takes_advertised || (has_identity(owner, claim) && !is_replaced)
}
