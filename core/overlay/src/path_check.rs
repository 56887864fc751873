//! The network over which nodes check the data path between them. Only swarmd uses it.
//!
//! It is built like the networks of containers, so its packets take the same path, through the same firewalls and the
//! same guard. It has no ports: swarmd sends and receives frames on the bridge itself, whose MAC is derived from the
//! node's id.

use crate::host_facts::can_send_to;
use crate::mtu::{MtuOptions, mtu_towards, overlay_mtu};
use crate::{Bridge, FdbEntry, HostFacts, IndexedAssignment, Segment, SharedMap, Vxlan};
use alloc::collections::BTreeMap;
use swarm_model::{NodeAssignment, NodeId, Vni, mac_for_id};

/// This host's segment of the network. `None` if this host does not answer checks, or if no peer that it can send to does.
pub(crate) fn segment(assigned: &NodeAssignment, facts: &HostFacts) -> Option<Segment> {
    let own = assigned.peers.get(&facts.node).filter(|own| own.answers_checks)?;
    let others = assigned.peers.values().filter(|peer| {
        peer.node != own.node && peer.answers_checks && can_send_to(facts.data_path_addr, peer.data_path_addr)
    });
    let entry = |vtep| FdbEntry { vtep: Some(vtep), bridged: true };
    let fdb: SharedMap<_, _> =
        others.map(|peer| (mac_for_id(peer.node), entry(peer.data_path_addr))).collect();
    if fdb.is_empty() {
        return None;
    }
    let mtu = check_network_mtu(facts);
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

fn check_network_mtu(facts: &HostFacts) -> u32 {
    let options = MtuOptions { cap: None, ipv6: false, encrypted: false };
    overlay_mtu(facts.underlay_mtu, facts.data_path_addr, options)
}

/// The nodes to check, and the largest packet that a network shared with each of them promises to carry.
///
/// Nodes that share only encrypted networks with this host are left out. Their packets travel as ESP, and a firewall
/// may pass nothing else.
pub fn checked_nodes(assigned: &IndexedAssignment, facts: &HostFacts) -> BTreeMap<NodeId, u16> {
    let mut checked = BTreeMap::new();
    let own = assigned.own_networks().filter_map(|id| assigned.networks.get(id));
    for network in own.filter(|network| !network.spec.encrypted) {
        let peers = || assigned.peers_on(&network.id);
        let network_mtu = mtu_towards(peers().map(|peer| peer.data_path_addr), network, facts);
        // A larger packet could not be sent over the check network.
        let size = u16::try_from(network_mtu.min(check_network_mtu(facts))).unwrap_or(u16::MAX);
        for peer in peers().filter(|peer| peer.answers_checks) {
            let largest = checked.entry(peer.node).or_insert(size);
            *largest = size.max(*largest);
        }
    }
    checked
}
