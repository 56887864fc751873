//! The network over which nodes check the data path between them. Only swarmd uses it.
//!
//! It is built like the networks of containers, so its packets take the same path, through the same firewalls and the
//! same guard. It has no ports: swarmd sends and receives frames on the bridge itself, whose MAC is derived from the
//! node's id.
//!
//! A node checks the nodes with which it shares a network, and its neighbors in the ring of node IDs. The neighbors find a closed port
//! before any container depends on it, at a cost that does not grow with the cluster.

use crate::host_facts::can_send_to;
use crate::mtu::{MtuOptions, largest_vxlan_packet, mtu_towards, overlay_mtu};
use crate::{Bridge, FdbEntry, HostFacts, IndexedAssignment, Segment, SharedMap, Vxlan};
use alloc::collections::BTreeMap;
use core::ops::Bound::{Excluded, Unbounded};
use swarm_model::{Member, NodeAssignment, NodeId, PathTarget, Vni, mac_for_id};

const NEIGHBORS_PER_SIDE: usize = 4;
/// The largest packet for a neighbor. No network promises a size yet, so it fits into the smallest MTU of IPv6.
const NEIGHBOR_PACKET_BYTES: u32 = 1200;

/// The neighbors that this host can send to. Each of them has this host as a neighbor too.
pub fn neighbors<'a>(assigned: &'a NodeAssignment, facts: &HostFacts) -> BTreeMap<NodeId, &'a PathTarget> {
    let members = &assigned.members;
    if members.get(&facts.node).is_none_or(|own| own.path_target.is_none()) {
        return BTreeMap::new();
    }
    let target = |(id, member): (&NodeId, &'a Member)| Some((*id, member.path_target.as_ref()?));
    let others = members.range((Excluded(facts.node), Unbounded)).chain(members.range(..facts.node));
    let ring = others.filter_map(target);
    let nearest = ring.clone().take(NEIGHBORS_PER_SIDE).chain(ring.rev().take(NEIGHBORS_PER_SIDE));
    nearest.filter(|(_, target)| can_send_to(facts.data_path_addr, target.data_path_addr)).collect()
}

/// The name and address of one of the [`checked_nodes`].
pub fn path_target(assigned: &NodeAssignment, node: &NodeId) -> Option<PathTarget> {
    match assigned.peers.get(node) {
        Some(peer) => {
            Some(PathTarget { hostname: peer.hostname.clone(), data_path_addr: peer.data_path_addr })
        }
        None => assigned.members.get(node)?.path_target.clone(),
    }
}

/// This host's segment of the network. `None` if this host does not answer checks, or if no node that it can send to does.
pub(crate) fn segment(assigned: &NodeAssignment, facts: &HostFacts) -> Option<Segment> {
    let mut vteps: BTreeMap<_, _> =
        neighbors(assigned, facts).into_iter().map(|(node, target)| (node, target.data_path_addr)).collect();
    if assigned.peers.get(&facts.node).is_some_and(|own| own.answers_checks) {
        let others = assigned.peers.values().filter(|peer| peer.node != facts.node && peer.answers_checks);
        let usable = others.filter(|peer| can_send_to(facts.data_path_addr, peer.data_path_addr));
        vteps.extend(usable.map(|peer| (peer.node, peer.data_path_addr)));
    }
    let entry = |vtep| FdbEntry { vtep: Some(vtep), bridged: true };
    let fdb: SharedMap<_, _> =
        vteps.into_iter().map(|(node, vtep)| (mac_for_id(node), entry(vtep))).collect();
    if fdb.is_empty() {
        return None;
    }
    let mtu = check_network_mtu(assigned, facts);
    let vxlan = Vxlan {
        vni: Vni::PATH_CHECK,
        port: assigned.settings.data_path_port,
        local: facts.data_path_addr,
        nolearning: true,
        mtu,
        up: true,
        on_bridge: true,
    };
    Some(Segment {
        namespace: true,
        bridge: Some(Bridge { mac: mac_for_id(facts.node), ..Bridge::of_network(mtu) }),
        vxlan: Some(vxlan),
        fdb,
        ..Segment::default()
    })
}

fn check_network_mtu(assigned: &NodeAssignment, facts: &HostFacts) -> u32 {
    let options = MtuOptions { cap: None, ipv6: false, encrypted: false };
    overlay_mtu(largest_vxlan_packet(assigned, facts), facts.data_path_addr, options)
}

/// The nodes to check, and the largest packet that a network shared with each of them promises to carry.
///
/// Nodes that share only encrypted networks with this host are left out. Their packets travel as ESP, and a firewall
/// may pass nothing else.
pub fn checked_nodes(assigned: &IndexedAssignment, facts: &HostFacts) -> BTreeMap<NodeId, u16> {
    let mut checked = BTreeMap::new();
    let own = assigned.own_networks().filter_map(|id| assigned.networks.get(id));
    for network in own.filter(|network| !assigned.uses_esp(network)) {
        let peers = || assigned.peers_on(&network.id);
        let network_mtu = mtu_towards(peers().map(|peer| peer.data_path_addr), network, assigned, facts);
        // A larger packet could not be sent over the check network.
        let size = u16::try_from(network_mtu.min(check_network_mtu(assigned, facts))).unwrap_or(u16::MAX);
        for peer in peers().filter(|peer| peer.answers_checks) {
            let largest = checked.entry(peer.node).or_insert(size);
            *largest = size.max(*largest);
        }
    }
    let mut unshared = neighbors(assigned, facts);
    for peer in assigned.own_networks().flat_map(|network| assigned.peers_on(network)) {
        unshared.remove(&peer.node);
    }
    let size =
        u16::try_from(NEIGHBOR_PACKET_BYTES.min(check_network_mtu(assigned, facts))).unwrap_or(u16::MAX);
    checked.extend(unshared.into_keys().map(|node| (node, size)));
    checked
}
