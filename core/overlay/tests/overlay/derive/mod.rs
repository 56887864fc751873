//! The desired state derived from an assignment, and the steps that follow from changes of it.

mod announcements;
mod changes;
mod path_check;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use swarm_model::*;
use swarm_overlay::Scope; // `swarm_model` has the scope of a network: swarm or local.
use swarm_overlay::*;

/// `kind`: 1 for a node, 2 for a network, 3 for a sandbox, 4 for an endpoint. The multiplication makes ids differ in their
/// first characters, from which the names of ports and namespaces are made.
fn id<K>(kind: u8, number: u16) -> Id<K> {
    let mut bytes = [kind; 16];
    bytes[..2].copy_from_slice(&number.wrapping_mul(40_503).to_be_bytes());
    bytes[2..4].copy_from_slice(&number.to_be_bytes());
    Id::from_random(bytes)
}

struct Cluster {
    assigned: NodeAssignment,
    sandboxes: Vec<LocalSandbox>,
    facts: HostFacts,
}

/// Node 1 is this host. Network 1 has the subnets 10.0.1.0/24 and 10.0.2.0/24.
fn cluster() -> Cluster {
    let mut assigned = NodeAssignment {
        settings: WorkerSettings { data_path_port: 4789, heartbeat_ms: 1, ..WorkerSettings::default() },
        ..NodeAssignment::default()
    };
    for number in 1..4u16 {
        let addr = IpAddr::from([192, 0, 2, u8::try_from(number).expect("small")]);
        let peer = Peer {
            node: id(1, number),
            hostname: format!("h{number}"),
            data_path_addr: addr,
            is_drained: false,
            is_absent: false,
            answers_checks: false,
        };
        assigned.peers.insert(peer.node, peer);
    }
    let facts = HostFacts {
        node: id(1, 1),
        data_path_addr: IpAddr::from([192, 0, 2, 1]),
        underlay_mtu: 1500,
        smaller_mtus: Arc::default(),
        outside_mtu: 1500,
        lacks_esp: None,
        gateway_cidr: Some("172.18.0.1/16".parse().expect("a subnet")),
        interfaces: Arc::default(),
    };
    let mut cluster = Cluster { assigned, sandboxes: Vec::new(), facts };
    cluster.network(1, &["10.0.1.0/24", "10.0.2.0/24"]);
    cluster
}

impl Cluster {
    fn network(&mut self, number: u16, subnets: &[&str]) {
        let subnet = |cidr: &&str| {
            let cidr: ipnet::IpNet = cidr.parse().expect("a subnet");
            Subnet { cidr, gateway: cidr.addr(), ip_range: None, aux_addresses: BTreeMap::new() }
        };
        let spec = NetworkSpec {
            attachable: true,
            ipv6: subnets.iter().any(|s| s.contains(':')),
            ..NetworkSpec::new(format!("net{number}").parse().expect("a name"), Driver::Overlay)
        };
        let vni = Vni::new(4096 + u32::from(number)).expect("a VNI");
        let subnets = subnets.iter().map(subnet).collect();
        let network =
            Network { id: id(2, number), spec, vni, subnets, predefined: false, stack: None, created_ms: 0 };
        self.assigned.networks.insert(network.id, network);
    }

    fn endpoint(&mut self, number: u16, network: u16, node: u16, addresses: &[&str]) -> EndpointId {
        let addresses: Vec<ipnet::IpNet> = addresses.iter().map(|a| a.parse().expect("an address")).collect();
        let endpoint = Endpoint {
            id: id(4, number),
            network: id(2, network),
            node: id(1, node),
            sandbox: id(3, number),
            name: format!("e{number}").parse().expect("a name"),
            aliases: Vec::new(),
            mac: mac_for_ip(addresses[0].addr()),
            addresses,
            created_ms: 0,
            ports: Vec::new(),
            virtuals: Vec::new(),
            readiness: Default::default(),
            labels: None,
            is_ipv6_disabled: false,
            route_target: None,
            is_fallback: false,
        };
        let id = endpoint.id;
        self.assigned.endpoints.insert(id, endpoint);
        id
    }

    fn local(&mut self, number: u16, network: u16, addresses: &[&str]) {
        let endpoint = self.endpoint(number, network, 1, addresses);
        self.sandboxes.push(LocalSandbox {
            interfaces: BTreeMap::from([(endpoint, Arc::from("eth0"))]),
            ..LocalSandbox::new(id(3, number), format!("/run/sb-{number}").into())
        });
    }

    fn indexed(&self) -> IndexedAssignment {
        IndexedAssignment::new(self.facts.node, self.assigned.clone())
    }

    fn shared_sandboxes(&self) -> Vec<Arc<LocalSandbox>> {
        self.sandboxes.iter().cloned().map(Arc::new).collect()
    }

    fn desired(&self) -> Desired {
        Desired::derive(&self.assigned, &self.shared_sandboxes(), &self.facts)
    }

    fn overlay(&self, network: u16) -> Arc<Segment> {
        self.desired().segments[&Scope::Overlay(OverlayNs::of(id(2, network)))].clone()
    }
}

/// An interface is lent to a container engine while the engine moves it into the container, and later out of it.
#[test]
fn interface_moved_by_an_engine_is_not_created_anew() {
    let mut cluster = cluster();
    cluster.local(1, 1, &["10.0.1.5/24"]);
    let endpoint = *cluster.sandboxes[0].interfaces.keys().next().expect("one");
    let port = PortName::of_endpoint(endpoint);
    cluster.sandboxes[0].kind = SandboxKind::Container;
    cluster.sandboxes[0].lent.insert(endpoint);
    cluster.sandboxes[0].interfaces.insert(endpoint, Arc::from("sd0"));
    let lent = cluster.desired();
    let held = &cluster.overlay(1).ports[&port];
    assert!(held.link.inside.is_lent() && held.addresses.is_empty() && held.routes.is_empty());
    assert_eq!(held.allowed.len(), 1, "the port check accepts its address from the first packet on");
    assert!(lent.segments[&Scope::Gateway].ports.is_empty(), "the engine provides the way out");

    let mut kernel = Observed::default();
    diff(&kernel, &lent).iter().for_each(|op| kernel.apply(op));
    assert_eq!(diff(&kernel, &lent), []);
    cluster.sandboxes[0].lent.clear();
    cluster.sandboxes[0].interfaces.insert(endpoint, Arc::from("eth0"));
    let (in_container, lent_again) = (cluster.desired(), lent);
    for next in [in_container, lent_again] {
        let steps = diff(&kernel, &next);
        let anew = |op: &&Op| matches!(op.act, Act::AddPort(..) | Act::DeletePort(_));
        assert_eq!(steps.iter().find(anew), None, "the interface must not be created anew");
        steps.iter().for_each(|op| kernel.apply(op));
        assert_eq!(diff(&kernel, &next), []);
    }
}

#[test]
fn new_remote_endpoint_costs_two_steps() {
    let mut cluster = cluster();
    cluster.local(1, 1, &["10.0.1.2/24"]);
    for n in 10..200u16 {
        cluster.endpoint(n, 1, 2, &[&format!("10.0.1.{n}/24")]);
    }
    let before = cluster.desired();
    cluster.endpoint(500, 1, 2, &["10.0.1.250/24"]);
    let after = cluster.desired();
    let commands = |ops: Vec<Op>| ops.iter().map(ToString::to_string).collect::<Vec<_>>();
    let ns = OverlayNs::of(id(2, 1));
    assert_eq!(
        commands(delta(&before, &after)),
        [
            format!(
                "bridge -n {ns} fdb replace 02:42:0a:00:01:fa dev vxlan0 self master static dst 192.0.2.2"
            ),
            format!("ip -n {ns} neighbour replace 10.0.1.250 lladdr 02:42:0a:00:01:fa dev br0 nud permanent"),
        ]
    );
    assert_eq!(delta(&after, &before).len(), 2);
    // The endpoint moves to another node, with its MAC and address.
    let mut moved = cluster.assigned.endpoints[&id(4, 500)].clone();
    moved.node = id(1, 3);
    cluster.assigned.endpoints.insert(moved.id, moved);
    // The guard changes too, because the other node is now a member of the network.
    let ops = delta(&after, &cluster.desired());
    assert!(
        matches!(ops.as_slice(), [Op { act: Act::LoadGuard(_), .. }, Op { act: Act::PutFdb(..), .. }]),
        "{ops:?}"
    );
}

#[test]
fn old_bpf_programs_are_detached_before_any_other_change() {
    let mut cluster = cluster();
    cluster.local(1, 1, &["10.0.1.2/24"]);
    let remote = cluster.endpoint(9, 1, 2, &["10.0.1.9/24"]);
    let have = Segment { has_old_programs: true, ..Segment::clone(&cluster.overlay(1)) };
    cluster.assigned.endpoints.remove(&remote);
    let ops = diff_segment(Scope::Overlay(OverlayNs::of(id(2, 1))), &have, &cluster.overlay(1));
    assert!(matches!(ops.as_slice(), [Op { act: Act::DetachPrograms, .. }, _, ..]), "{ops:?}");
}

#[test]
fn only_networks_with_a_local_sandbox_are_built() {
    let mut cluster = cluster();
    cluster.network(2, &["10.0.3.0/24"]);
    cluster.endpoint(9, 2, 2, &["10.0.3.2/24"]);
    cluster.local(1, 1, &["10.0.1.2/24"]);
    // An endpoint assigned to this node that no sandbox here has.
    cluster.endpoint(8, 2, 1, &["10.0.3.3/24"]);
    let scopes: Vec<Scope> = cluster.desired().segments.into_keys().collect();
    assert_eq!(scopes, [Scope::Gateway, Scope::Overlay(OverlayNs::of(id(2, 1)))]);
}

#[test]
fn port_has_routes_to_all_subnets_of_its_network() {
    let mut cluster = cluster();
    cluster.local(1, 1, &["10.0.1.2/24"]);
    let port = cluster.overlay(1).ports[&PortName::of_endpoint(id(4, 1))].clone();
    let routes: Vec<_> = port.routes.iter().map(|r| (r.to.to_string(), r.via)).collect();
    assert_eq!(routes, [("10.0.1.0/24".into(), None), ("10.0.2.0/24".into(), None)]);
    assert_eq!(port.allowed.iter().map(ToString::to_string).collect::<Vec<_>>(), ["10.0.1.2"]);
    assert_eq!((port.link.mtu, port.link.host_mtu), (1450, 1450));
}

#[test]
fn ipv6_endpoint_gets_a_link_local_address() {
    let mut cluster = cluster();
    cluster.network(3, &["10.0.9.0/24", "fd00:9::/64"]);
    cluster.local(1, 3, &["10.0.9.2/24", "fd00:9::2/64"]);
    let port = cluster.overlay(3).ports[&PortName::of_endpoint(id(4, 1))].clone();
    let addresses: Vec<String> = port.addresses.iter().map(ToString::to_string).collect();
    assert_eq!(addresses, ["10.0.9.2/24", "fd00:9::2/64", "fe80::42:aff:fe00:902/64"]);
    assert_eq!(port.allowed.len(), 3);
    let routes: Vec<String> = port.routes.iter().map(|r| r.to.to_string()).collect();
    assert_eq!(routes, ["10.0.9.0/24", "fd00:9::/64", "fe80::/64"], "one for each address");
}

#[test]
fn only_sandboxes_on_external_networks_are_on_the_gateway() {
    let mut cluster = cluster();
    cluster.network(4, &["10.0.4.0/24"]);
    cluster.assigned.networks.get_mut(&id(2, 4)).expect("known").spec.internal = true;
    cluster.local(1, 1, &["10.0.1.2/24"]);
    cluster.local(2, 4, &["10.0.4.2/24"]);
    let gateway = cluster.desired().segments[&Scope::Gateway].clone();
    assert_eq!(gateway.ports.keys().copied().collect::<Vec<_>>(), [PortName::of_gateway(id(3, 1))]);
    assert!(gateway.ports.values().all(|p| p.link.isolated));
    let ways = gateway.ports.values().flat_map(|p| &p.routes).map(|r| (r.via, r.to.to_string()));
    let (link, out) = ((None, "172.18.0.0/16".into()), (Some([172, 18, 0, 1].into()), "0.0.0.0/0".into()));
    assert_eq!(
        ways.collect::<Vec<_>>(),
        [link, out],
        "the route on the link comes first, because the default route needs it"
    );
    cluster.facts.gateway_cidr = None;
    let gateway = cluster.desired().segments[&Scope::Gateway].clone();
    let has_way_out = gateway.bridge.is_some() || !gateway.ports.is_empty() || gateway.rules.is_some();
    assert!(!has_way_out && gateway.guard.is_some(), "without a subnet there is no way out");
}

#[test]
fn gateway_addresses_are_kept_and_never_shared() {
    let gateway_cidr = "172.18.0.1/29".parse().expect("a subnet");
    let held: Ipv4Addr = [172, 18, 0, 3].into();
    // A /29 has five addresses besides the gateway's own. Two sandboxes have the same address, and one has an address
    // outside the subnet.
    let sandboxes: Vec<(SandboxId, Option<Ipv4Addr>)> = (0..5u16)
        .map(|n| (id(3, n), [Some(held), Some(held), Some([10, 0, 0, 1].into()), None, None][usize::from(n)]))
        .collect();
    let given = gateway::assign(gateway_cidr, sandboxes.iter().copied());
    let distinct: std::collections::BTreeSet<_> = given.values().collect();
    assert_eq!(distinct.len(), 5);
    assert_eq!(given[&id(3, 0)], held);
    assert!(given.values().all(|a| gateway_cidr.contains(a) && *a != gateway_cidr.addr()));
    let again = gateway::assign(gateway_cidr, given.iter().map(|(id, a)| (*id, Some(*a))));
    assert_eq!(again, given, "sandboxes keep their addresses");
    let sixth = gateway::choose(
        gateway_cidr,
        id(3, 99),
        &given.values().copied().chain([gateway_cidr.addr()]).collect(),
    );
    assert_eq!(sixth, None, "the subnet is full");
}

#[test]
fn gateway_subnet_avoids_the_hosts_routes() {
    let net = |s: &str| s.parse().expect("a subnet");
    assert_eq!(gateway::choose_subnet(None, &[]), Some(net("172.18.0.1/16")));
    let taken = ["172.18.0.0/16", "172.19.4.0/24"].map(|s| s.parse().expect("a subnet"));
    assert_eq!(gateway::choose_subnet(None, &taken), Some(net("172.20.0.1/16")));
    assert_eq!(
        gateway::choose_subnet(Some(net("172.21.0.1/16")), &taken),
        Some(net("172.21.0.1/16")),
        "a subnet that is still free is kept"
    );
    assert_eq!(
        gateway::choose_subnet(Some(net("172.19.0.1/16")), &taken),
        Some(net("172.20.0.1/16")),
        "a subnet that overlaps with a route is replaced"
    );
    let all = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "198.18.0.0/15"]
        .map(|s| s.parse().expect("a subnet"));
    assert_eq!(
        gateway::choose_subnet(None, &all[..3]),
        Some(net("198.18.0.1/16")),
        "if all private addresses are routed, a range of RFC 2544 is used"
    );
    assert_eq!(gateway::choose_subnet(None, &all), None);
    assert_eq!(
        gateway::choose_subnet(Some(net("172.19.0.1/16")), &all),
        Some(net("172.19.0.1/16")),
        "the subnet in use is kept if no other is free"
    );
}

/// Damage contradicts the desired state; reports of our own steps do not.
#[test]
fn only_deviations_contradict_the_desired_state() {
    let mut cluster = cluster();
    cluster.local(1, 1, &["10.0.1.2/24"]);
    cluster.endpoint(2, 1, 2, &["10.0.1.3/24"]);
    let want = cluster.overlay(1);
    let port = PortName::of_endpoint(id(4, 1));
    let (mac, ip) = (mac_for_ip([10, 0, 1, 3].into()), IpAddr::from([10, 0, 1, 3]));
    let vtep = Some(IpAddr::from([192, 0, 2, 2]));
    let address: ipnet::IpNet = "10.0.1.2/24".parse().expect("an address");
    let element = Allowed { port, mac: mac_for_ip(address.addr()), ip: address.addr() };
    let other_mac = MacAddr([2, 0, 0, 0, 0, 9]);
    let confirming = [
        Event::Bridge { mtu: 1450, up: true },
        Event::Vxlan { mtu: 1450, up: true, on_bridge: true },
        Event::Port { port, mtu: 1450, up: true, on_bridge: true },
        Event::Address { port, address, gone: false },
        Event::Fdb { mac, vtep, gone: false },
        Event::Fdb { mac: other_mac, vtep, gone: true },
        Event::BridgeFdb { mac, remote: true, gone: false },
        Event::Neighbour { ip, mac: Some(mac), permanent: true, gone: false },
        Event::Neighbour { ip: [10, 0, 1, 9].into(), mac: None, permanent: false, gone: false },
        Event::Element { element, gone: false },
        Event::PortGone(PortName::of_endpoint(id(4, 77))),
        Event::Loopback { up: true },
    ];
    let contradicting = [
        Event::Lost,
        Event::Rules,
        Event::BridgeGone,
        Event::VxlanGone,
        Event::PortGone(port),
        Event::InsideGone(port),
        Event::Bridge { mtu: 1450, up: false },
        Event::Port { port, mtu: 1450, up: true, on_bridge: false },
        Event::Address { port, address, gone: true },
        Event::Address { port, address: "10.9.9.9/24".parse().expect("an address"), gone: false },
        Event::Fdb { mac, vtep: Some([192, 0, 2, 3].into()), gone: false },
        Event::Fdb { mac, vtep, gone: true },
        Event::Fdb { mac: other_mac, vtep, gone: false },
        Event::BridgeFdb { mac, remote: false, gone: false },
        Event::Neighbour { ip, mac: Some(other_mac), permanent: true, gone: false },
        Event::Neighbour { ip, mac: Some(mac), permanent: true, gone: true },
        Event::Element { element, gone: true },
        Event::Element { element: Allowed { mac: other_mac, ..element }, gone: false },
        Event::Loopback { up: false },
    ];
    for event in confirming {
        assert!(!contradicts(&event, &want), "{event:?} agrees with the desired state");
    }
    for event in contradicting {
        assert!(contradicts(&event, &want), "{event:?} contradicts the desired state");
    }
}

/// A node with an address that this host cannot send to loses only its own traffic.
#[test]
fn unreachable_peer_is_left_out_and_reported() {
    for odd in ["fe80::1", "fd00::3", "224.0.0.1", "0.0.0.0", "255.255.255.255"] {
        let mut cluster = cluster();
        cluster.local(1, 1, &["10.0.1.2/24"]);
        cluster.endpoint(2, 1, 2, &["10.0.1.3/24"]);
        cluster.endpoint(3, 1, 3, &["10.0.1.4/24"]);
        cluster.assigned.peers.get_mut(&id(1, 3)).expect("known").data_path_addr =
            odd.parse().expect("an address");
        let desired = cluster.desired();
        let overlays = desired.segments.iter().filter(|(scope, _)| matches!(scope, Scope::Overlay(_)));
        let vteps: Vec<_> =
            overlays.flat_map(|(_, s)| s.fdb.values().filter_map(|entry| entry.vtep)).collect();
        assert_eq!(vteps, [IpAddr::from([192, 0, 2, 2])], "{odd}");
        let told: Vec<_> =
            out_of_reach(&cluster.indexed(), &cluster.facts).iter().map(|peer| peer.node).collect();
        assert_eq!(told, [id(1, 3)], "{odd}");
    }
}

#[test]
fn virtual_machine_port_allows_only_its_addresses() {
    let mut cluster = cluster();
    cluster.local(1, 1, &["10.0.1.2/24"]);
    let sandboxed = cluster.overlay(1).ports[&PortName::of_endpoint(id(4, 1))].clone();
    cluster.sandboxes[0].kind = SandboxKind::VirtualMachine;
    let name = PortName::of_tap(id(4, 1));
    let port = cluster.overlay(1).ports[&name].clone();
    assert_eq!((port.addresses.len(), port.routes.len()), (0, 0));
    assert_eq!(port.allowed, sandboxed.allowed);
    assert_eq!(port.link.tap.as_deref(), Some("eth0"), "the tap has the interface's name");
    assert_eq!(&*port.link.inside.ifname, name.as_str());
    assert!(name.tap().is_some() && PortName::of_endpoint(id(4, 1)).tap().is_none());
    assert_eq!(
        cluster.desired().segments[&Scope::Gateway].ports.len(),
        0,
        "no second interface leads outside"
    );
}

#[test]
fn smallest_node_decides_the_mtu_of_its_networks() {
    let mut cluster = cluster();
    cluster.facts.underlay_mtu = 9000;
    cluster.network(2, &["10.0.3.0/24"]);
    cluster.local(1, 1, &["10.0.1.5/24"]);
    cluster.local(2, 2, &["10.0.3.5/24"]);
    cluster.endpoint(3, 1, 2, &["10.0.1.6/24"]);
    cluster.endpoint(4, 2, 3, &["10.0.3.6/24"]);
    let none: &[(u8, u32)] = &[];
    let cases =
        [(none, [8950, 8950]), (&[(2, 1500)][..], [1450, 8950]), (&[(2, 4000), (3, 1400)][..], [3950, 1350])];
    for (nodes, expected) in cases {
        let smaller = nodes.iter().map(|(node, mtu)| (IpAddr::from([192, 0, 2, *node]), *mtu));
        cluster.facts.smaller_mtus = Arc::new(smaller.collect());
        let mtus = [1, 2].map(|number| {
            let segment = cluster.overlay(number);
            let network = &cluster.assigned.networks[&id(2, number)];
            let mtu = mtu::network_mtu(network, &cluster.assigned, &cluster.facts);
            let links = segment.ports.values().flat_map(|port| [port.link.mtu, port.link.host_mtu]);
            let all = [segment.bridge.as_ref().unwrap().mtu, segment.vxlan.as_ref().unwrap().mtu];
            assert!(links.chain(all).all(|held| held == mtu), "{segment:?}");
            mtu
        });
        assert_eq!(mtus, expected, "{nodes:?}");
    }
}
