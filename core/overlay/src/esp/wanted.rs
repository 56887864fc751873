//! Derives the peers to encrypt for from an assignment.

use super::peer::WantedPeer;
use super::plan::Wanted;
use crate::IndexedAssignment;
use alloc::collections::BTreeMap;
use core::net::IpAddr;
use swarm_model::{NetworkId, NodeAssignment, NodeId};

impl Wanted {
    /// Every node that has an endpoint on an encrypted network is a peer, if this node has one there too.
    pub fn derive(assigned: &IndexedAssignment, node: NodeId, vtep: IpAddr) -> Self {
        // During a switch, the keys are kept ready.
        let is_needed = !assigned.settings.encryption.phase.is_on();
        let encrypted =
            |id: &&NetworkId| is_needed && assigned.networks.get(*id).is_some_and(|n| n.spec.encrypted);
        let own_encrypted_networks = || assigned.own_networks().filter(encrypted);
        let nodes = own_encrypted_networks().flat_map(|id| assigned.peers_on(id)).map(|peer| peer.node);
        let peers: BTreeMap<NodeId, WantedPeer> =
            nodes.filter_map(|id| Some((id, peer(assigned, id, vtep)?))).collect();
        Self { node, vtep, has_encrypted_network: own_encrypted_networks().next().is_some(), peers }
    }
}

/// `None` if this host cannot send to the node's address.
fn peer(assigned: &NodeAssignment, id: NodeId, vtep: IpAddr) -> Option<WantedPeer> {
    let peer_vtep = assigned.peers.get(&id)?.data_path_addr;
    let reachable = peer_vtep.is_ipv4() == vtep.is_ipv4() && peer_vtep != vtep;
    let pair = assigned.pairs.get(&id);
    let ring = pair.map(|pair| &pair.ring).filter(|ring| !ring.secrets.is_empty());
    reachable.then(|| WantedPeer {
        vtep: peer_vtep,
        incarnation: pair.and_then(|pair| pair.incarnation),
        ring: ring.cloned(),
    })
}
