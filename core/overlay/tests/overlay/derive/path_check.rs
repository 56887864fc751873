//! The network over which nodes check the data path between them.

use super::*;
use swarm_overlay::esp::GuardElement;
use swarm_overlay::path_check::checked_nodes;

const SCOPE: Scope = Scope::Overlay(OverlayNs::PATH_CHECK);

/// This host shares network 1 with node 2, and node 3 is on no network of this host.
fn sharing() -> Cluster {
    let mut cluster = cluster();
    cluster.local(1, 1, &["10.0.1.5/24"]);
    cluster.endpoint(2, 1, 2, &["10.0.1.6/24"]);
    cluster.assigned.peers.remove(&id(1, 3));
    cluster.assigned.peers.values_mut().for_each(|peer| peer.answers_checks = true);
    cluster
}

fn segment_after(change: impl FnOnce(&mut Cluster)) -> Option<Arc<Segment>> {
    let mut cluster = sharing();
    change(&mut cluster);
    cluster.desired().segments.get(&SCOPE).cloned()
}

#[test]
fn network_exists_while_another_node_answers() {
    let segment = segment_after(|_| {}).expect("both nodes answer");
    let entry = FdbEntry { vtep: Some(IpAddr::from([192, 0, 2, 2])), bridged: true };
    let [own, other]: [swarm_model::NodeId; 2] = [id(1, 1), id(1, 2)];
    assert!(segment.fdb.iter().eq([(&mac_for_id(other), &entry)]));
    let bridge = segment.bridge.as_ref().expect("a bridge");
    assert_eq!((bridge.mac, bridge.mtu), (mac_for_id(own), 1450));
    for older in [1, 2] {
        let answers =
            segment_after(|c| c.assigned.peers.get_mut(&id(1, older)).expect("known").answers_checks = false);
        assert_eq!(answers, None, "node {older} has an older release");
    }
    assert_eq!(
        segment_after(|c| drop(c.assigned.peers.remove(&id(1, 1)))),
        None,
        "this host is on no network"
    );
    let other_family = "fd00::2".parse().expect("an address");
    assert_eq!(
        segment_after(|c| c.assigned.peers.get_mut(&id(1, 2)).expect("known").data_path_addr = other_family),
        None
    );
}

#[test]
fn guard_accepts_only_the_nodes_that_answer() {
    let guard = sharing().desired().segments[&Scope::Gateway].guard.clone().expect("a guard");
    let elements = guard.elements.iter().filter(|one| one.vni() == Vni::PATH_CHECK).copied();
    let member = GuardElement::Member(Vni::PATH_CHECK, IpAddr::from([192, 0, 2, 2]));
    assert_eq!(elements.collect::<Vec<_>>(), [GuardElement::Plain(Vni::PATH_CHECK), member]);
}

#[test]
fn network_is_built_and_removed_like_others() {
    let (with, mut cluster) = (sharing().desired(), sharing());
    cluster.assigned.peers.remove(&id(1, 2));
    let mut kernel = Observed::default();
    for desired in [with, cluster.desired()] {
        diff(&kernel, &desired).iter().for_each(|op| kernel.apply(op));
        assert_eq!(diff(&kernel, &desired), []);
        assert_eq!(kernel.segments.contains_key(&SCOPE), desired.segments.contains_key(&SCOPE));
    }
    assert!(!kernel.segments.contains_key(&SCOPE));
}

#[test]
fn largest_promised_packet_is_checked() {
    let mut cluster = sharing();
    let sizes = |cluster: &Cluster| checked_nodes(&cluster.indexed(), &cluster.facts);
    assert_eq!(sizes(&cluster), [(id(1, 2), 1450)].into());
    let set = |cluster: &mut Cluster, number, change: fn(&mut NetworkSpec)| {
        change(&mut cluster.assigned.networks.get_mut(&id(2, number)).expect("known").spec);
    };
    set(&mut cluster, 1, |spec| spec.mtu = Some(1300));
    assert_eq!(sizes(&cluster), [(id(1, 2), 1300)].into(), "no network promises more");
    cluster.network(2, &["10.0.3.0/24"]);
    cluster.local(3, 2, &["10.0.3.5/24"]);
    cluster.endpoint(4, 2, 2, &["10.0.3.6/24"]);
    assert_eq!(sizes(&cluster), [(id(1, 2), 1450)].into());
    set(&mut cluster, 2, |spec| spec.encrypted = true);
    assert_eq!(sizes(&cluster), [(id(1, 2), 1300)].into());
    set(&mut cluster, 1, |spec| spec.encrypted = true);
    assert_eq!(sizes(&cluster), BTreeMap::new(), "a firewall may pass nothing but ESP");
}

/// Adds nodes 1 to `count` as members. Node 3 has an older release.
fn with_members(mut cluster: Cluster, count: u8) -> Cluster {
    for number in 1..=count {
        let node = id(1, number.into());
        let data_path_addr = IpAddr::from([192, 0, 2, number]);
        let path_target =
            (number != 3).then(|| PathTarget { hostname: format!("h{number}"), data_path_addr });
        let addr = (data_path_addr, GOSSIP_PORT).into();
        cluster
            .assigned
            .members
            .insert(node, Member { node, addr, path_target, is_cut_off: false, tunnel: None });
    }
    cluster
}

#[test]
fn few_neighbors_check_each_other_without_a_network() {
    let mut cluster = with_members(cluster(), 30);
    assert_eq!(cluster.desired().segments[&SCOPE].fdb.iter().count(), 8);
    let mut checked = BTreeMap::new();
    for number in 1..=30_u8 {
        cluster.facts.node = id(1, number.into());
        cluster.facts.data_path_addr = IpAddr::from([192, 0, 2, number]);
        let nodes = checked_nodes(&cluster.indexed(), &cluster.facts);
        assert_eq!(nodes.len(), if number == 3 { 0 } else { 8 });
        checked.insert(cluster.facts.node, nodes);
    }
    for (node, others) in &checked {
        assert!(others.keys().all(|other| checked[other].contains_key(node)));
    }
}

#[test]
fn shared_network_decides_how_a_neighbor_is_checked() {
    let mut cluster = with_members(sharing(), 2);
    assert_eq!(checked_nodes(&cluster.indexed(), &cluster.facts), [(id(1, 2), 1450)].into());
    cluster.assigned.networks.get_mut(&id(2, 1)).expect("known").spec.encrypted = true;
    assert_eq!(checked_nodes(&cluster.indexed(), &cluster.facts), BTreeMap::new());
}
