//! Networks of one host alone: which may be created, which addresses they assign, and what they become in the kernel.

use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use swarm_model::{
    Driver, Endpoint, EndpointId, HostRoutes, Id, IpamConfig, LocalAddresses, LocalNetwork, MacvlanMode,
    Network, NetworkId, NetworkSpec, NodeAssignment, Subnet, Vni, overlaps,
};
use swarm_overlay::local::{
    ExistingNetworks, Holder, HostObjects, LocalRefusal, NetworkRequest, RequestedAddresses, lease, plan,
};
use swarm_overlay::{
    Desired, GATEWAY_IFNAME, HostFacts, IndexedAssignment, LocalSandbox, OverlayNs, PortMemo, Route, Scope,
};

fn id<K>(number: u8) -> Id<K> {
    Id::from_random([number; 16])
}

fn spec(name: &str, driver: Driver, options: &[(&str, &str)]) -> NetworkSpec {
    let mut spec = NetworkSpec::new(name.parse().unwrap(), driver);
    options.iter().for_each(|(option, value)| spec.set_option(option, value).unwrap());
    spec
}

fn subnet(mut spec: NetworkSpec, cidr: &str) -> NetworkSpec {
    spec.ipam.push(IpamConfig { subnet: Some(cidr.parse().unwrap()), ..IpamConfig::default() });
    spec
}

fn routes(destinations: &[&str]) -> HostRoutes {
    HostRoutes {
        destinations: destinations.iter().map(|to| to.parse().unwrap()).collect(),
        gateway: Some("172.18.0.0/16".parse().unwrap()),
    }
}

#[derive(Default)]
struct Host {
    own: BTreeMap<NetworkId, LocalNetwork>,
    cluster: BTreeMap<NetworkId, Network>,
    routes: HostRoutes,
}

impl Host {
    fn make(&mut self, number: u8, spec: NetworkSpec) -> Result<LocalNetwork, LocalRefusal> {
        let around = ExistingNetworks { own: &self.own, cluster: &self.cluster, routes: &self.routes };
        let network = plan(NetworkRequest { id: id(number), spec, created_ms: 7 }, &around)?;
        self.own.insert(network.id, network.clone());
        Ok(network)
    }

    /// Adds a network of the cluster.
    fn overlay(&mut self, name: &str, cidr: &str) {
        let cidr: ipnet::IpNet = cidr.parse().unwrap();
        let subnet = Subnet { cidr, gateway: cidr.addr(), ip_range: None, aux_addresses: BTreeMap::new() };
        let network = Network {
            id: id(200),
            spec: spec(name, Driver::Overlay, &[]),
            vni: Vni::new(4097).unwrap(),
            subnets: vec![subnet],
            predefined: false,
            stack: None,
            created_ms: 0,
        };
        self.cluster.insert(network.id, network);
    }
}

#[test]
fn chosen_subnets_overlap_with_nothing() {
    let mut host =
        Host { routes: routes(&["192.168.128.0/24", "10.0.0.0/8", "172.16.0.0/16"]), ..Host::default() };
    host.overlay("web", "192.168.129.0/24");
    let mut taken: BTreeSet<ipnet::IpNet> = BTreeSet::new();
    for number in 1..=126 {
        let made = host.make(number, spec(&format!("n{number}"), Driver::Bridge, &[])).unwrap();
        let [subnet] = made.subnets.as_slice() else { panic!("{made:?}") };
        assert!(taken.insert(subnet.cidr), "{} is given out twice", subnet.cidr);
        assert!(!host.routes.destinations.iter().any(|route| overlaps(route, &subnet.cidr)));
        assert!(!overlaps(&"192.168.129.0/24".parse().unwrap(), &subnet.cidr));
    }
    let full = host.make(127, spec("full", Driver::Bridge, &[])).unwrap_err();
    assert!(matches!(full, LocalRefusal::NoFreeSubnet), "{full}");
    assert!(host.make(127, subnet(spec("given", Driver::Bridge, &[]), "172.30.0.0/24")).is_ok());
    let routed = host.make(128, subnet(spec("routed", Driver::Bridge, &[]), "10.0.0.0/24"));
    assert!(routed.is_ok(), "a requested subnet may overlap with a route");
}

#[test]
fn host_has_room_for_256_networks_and_the_predefined_one() {
    let mut host = Host { routes: routes(&["192.168.178.0/24"]), ..Host::default() };
    for number in 0..=u8::MAX {
        host.make(number, spec(&format!("n{number}"), Driver::Bridge, &[])).unwrap();
    }
    let subnets: BTreeSet<_> = host.own.values().map(|network| network.subnets[0].cidr).collect();
    assert_eq!(subnets.len(), 256);
    assert_eq!(host.make(0, spec("more", Driver::Bridge, &[])), Err(LocalRefusal::Limit(256)));
    assert!(host.make(0, spec("bridge", Driver::Bridge, &[])).is_ok());
}

#[test]
fn refusals_name_the_reason() {
    let mut host = Host { routes: routes(&["10.9.0.0/16"]), ..Host::default() };
    host.overlay("web", "10.1.0.0/24");
    host.make(1, subnet(spec("own", Driver::Bridge, &[]), "10.2.0.0/24")).unwrap();
    let parent = [("parent", "eth0")];
    let internal = NetworkSpec { internal: true, ..spec("n", Driver::Macvlan, &parent) };
    let labels = [("rack".to_owned(), "a\nb".to_owned())].into();
    for (spec, said) in [
        (spec("web", Driver::Bridge, &[]), "the cluster already has a network \"web\""),
        (spec("OWN", Driver::Bridge, &[]), "this host already has a network \"OWN\""),
        (spec("host", Driver::Bridge, &[]), "reserved"),
        (spec("n", Driver::Overlay, &[]), "belongs to the cluster"),
        (spec("n", Driver::Bridge, &[("encrypted", "")]), "no option \"encrypted\""),
        (spec("n", Driver::Bridge, &parent), "no option \"parent\""),
        (subnet(spec("n", Driver::Bridge, &[]), "10.1.0.0/25"), "network \"web\" uses"),
        (subnet(spec("n", Driver::Bridge, &[]), "10.2.0.0/23"), "network \"own\" uses"),
        (subnet(spec("n", Driver::Bridge, &[]), "172.18.1.0/24"), "use for external traffic"),
        (subnet(spec("n", Driver::Macvlan, &[]), "10.9.1.0/24"), "--opt parent=eth0"),
        (spec("n", Driver::Macvlan, &parent), "--subnet"),
        (
            subnet(spec("n", Driver::Macvlan, &[("parent", "a/b")]), "10.9.1.0/24"),
            "not the name of an interface",
        ),
        (
            subnet(spec("n", Driver::Macvlan, &[("parent", "eth0"), ("macvlan_mode", "x")]), "10.9.1.0/24"),
            "bridge, private, vepa or passthru",
        ),
        (subnet(internal, "10.9.1.0/24"), "cannot be `--internal`"),
        (NetworkSpec { labels, ..spec("n", Driver::Bridge, &[]) }, "one line of plain text"),
    ] {
        let refusal = host.make(9, spec.clone()).unwrap_err().to_string();
        assert!(refusal.contains(said), "{spec:?}: {refusal}");
    }
    assert_eq!(host.own.len(), 1);
    // A macvlan network may use a subnet that the host has a route to: that of its parent.
    let made = host.make(9, subnet(spec("lan", Driver::Macvlan, &parent), "10.9.1.0/24")).unwrap();
    assert_eq!(made.parent.map(|p| (p.ifname, p.mode)), Some(("eth0".to_owned(), MacvlanMode::Bridge)));
}

#[test]
fn ipv6_network_without_a_subnet_gets_a_unique_one() {
    let mut host = Host::default();
    let mut six = |number: u8| {
        let spec = NetworkSpec { ipv6: true, ..spec(&format!("n{number}"), Driver::Bridge, &[]) };
        host.make(number, spec).unwrap().subnets[1].cidr
    };
    let (one, other) = (six(1), six(2));
    assert!("fd00::/8".parse::<ipnet::IpNet>().unwrap().contains(&one) && one.prefix_len() == 64, "{one}");
    assert_eq!(one.trunc(), one);
    assert!(!overlaps(&one, &other));
}

proptest! {
    /// Whatever is requested and released: no address and no MAC is assigned twice, and no reserved address is
    /// assigned.
    #[test]
    fn no_address_is_assigned_twice(steps in proptest::collection::vec((0u8..8, any::<bool>(), 0u8..20), 1..60)) {
        let mut host = Host::default();
        let asked = subnet(spec("n", Driver::Bridge, &[]), "10.7.0.0/28");
        let mut network = host.make(1, asked).unwrap();
        let mut held: BTreeMap<String, LocalAddresses> = BTreeMap::new();
        for (sandbox, attaches, wish) in steps {
            let name = format!("s{sandbox}");
            held.remove(&name);
            if !attaches { continue }
            let names: Vec<(swarm_model::DnsName, &LocalAddresses)> =
                held.iter().map(|(name, given)| (name.parse().unwrap(), given)).collect();
            let holders: Vec<Holder<'_>> = names.iter().map(|(name, given)| Holder { name, given }).collect();
            // Half of the sandboxes ask for an address, from .6 up to the broadcast address .15.
            let ip = (wish > 9).then(|| IpAddr::from([10, 7, 0, wish - 4]));
            let taken = |ip| held.values().any(|given: &LocalAddresses| given.addresses[0].addr() == ip);
            match lease(&mut network, RequestedAddresses { ips: [ip, None], mac: None }, &holders) {
                Ok(given) => {
                    let got = given.addresses[0].addr();
                    prop_assert!(ip.is_none_or(|ip| ip == got) && !taken(got));
                    prop_assert!(got != network.subnets[0].gateway && got != IpAddr::from([10, 7, 0, 15]));
                    held.insert(name, given);
                }
                Err(refusal) => prop_assert!(ip.is_some(), "{refusal}"),
            }
        }
    }
}

/// The desired state of a host. `sandboxes` lists the networks, by index, that each sandbox is on.
fn desired(networks: &[&LocalNetwork], sandboxes: &[&[usize]]) -> Desired {
    let (mut endpoints, mut local) = (BTreeMap::new(), Vec::new());
    for (number, on) in sandboxes.iter().enumerate() {
        let number = u8::try_from(number).unwrap() + 1;
        let mut interfaces = BTreeMap::new();
        for (nth, network) in on.iter().map(|n| networks[*n]).enumerate() {
            let of: EndpointId = id(number * 10 + u8::try_from(nth).unwrap());
            let given = lease(&mut network.clone(), RequestedAddresses::default(), &[]).unwrap();
            let endpoint = Endpoint {
                id: of,
                network: network.id,
                node: id(99),
                sandbox: id(number),
                name: format!("s{number}").parse().unwrap(),
                aliases: Vec::new(),
                addresses: given.addresses,
                mac: given.mac,
                created_ms: 0,
                ports: Vec::new(),
                virtuals: Vec::new(),
                readiness: Default::default(),
                labels: None,
                is_ipv6_disabled: false,
                route_target: None,
                is_fallback: false,
            };
            endpoints.insert(of, endpoint);
            interfaces.insert(of, Arc::from(format!("eth{nth}")));
        }
        let netns = format!("/run/sb-{number}").into();
        local.push(Arc::new(LocalSandbox { interfaces, ..LocalSandbox::new(id(number), netns) }));
    }
    let facts = HostFacts {
        node: id(99),
        data_path_addr: IpAddr::from([192, 0, 2, 1]),
        underlay_mtu: 1500,
        smaller_mtus: Arc::default(),
        outside_mtu: 1400,
        lacks_esp: None,
        gateway_cidr: Some("172.18.0.1/16".parse().unwrap()),
        interfaces: Arc::default(),
    };
    let networks = networks.iter().map(|n| (n.id, (*n).clone())).collect();
    let here = HostObjects { sandboxes: &local, networks: &networks, endpoints: &endpoints };
    let assigned = IndexedAssignment::new(facts.node, NodeAssignment::default());
    Desired::derive_with_host_networks(&assigned, here, &facts, &mut PortMemo::default())
}

fn default_routes(desired: &Desired, sandbox: u8) -> Vec<Route> {
    let netns = format!("/run/sb-{sandbox}");
    let ports = desired.segments.values().flat_map(|segment| segment.ports.values());
    let own = ports.filter(|port| *port.link.inside.sandbox == *netns);
    own.flat_map(|port| port.routes.iter().copied()).filter(|route| route.to.prefix_len() == 0).collect()
}

#[test]
fn host_bridge_has_no_vxlan_device() {
    let mut host = Host::default();
    let open = host.make(1, spec("open", Driver::Bridge, &[])).unwrap();
    let closed = NetworkSpec { internal: true, ..spec("closed", Driver::Bridge, &[("mtu", "9000")]) };
    let closed = host.make(2, closed).unwrap();
    let desired = desired(&[&open, &closed], &[&[0], &[1], &[0, 1]]);
    let segment = |n: &LocalNetwork| &desired.segments[&Scope::Overlay(OverlayNs::of(n.id))];
    assert!(segment(&open).vxlan.is_none() && segment(&open).fdb.is_empty());
    assert_eq!((segment(&open).ports.len(), segment(&closed).ports.len()), (2, 2));
    assert_eq!(segment(&open).bridge.as_ref().unwrap().mtu, 1400, "the MTU of the host's outside link");
    assert_eq!(segment(&closed).bridge.as_ref().unwrap().mtu, 9000);
    assert!(
        segment(&open).ports.values().all(|port| port.allowed.len() == 1),
        "ports are checked as on overlays"
    );
    assert_eq!(
        [1, 2, 3].map(|n| default_routes(&desired, n).len()),
        [1, 0, 1],
        "a sandbox on internal networks only has no way out"
    );
    let gateway = &desired.segments[&Scope::Gateway];
    assert!(gateway.guard.is_none(), "without VXLAN devices there is no guard");
    assert!(gateway.ports.values().all(|port| *port.link.inside.ifname == *GATEWAY_IFNAME));
}

#[test]
fn sandbox_has_one_default_route() {
    let mut host = Host::default();
    let bridge = host.make(1, spec("b", Driver::Bridge, &[])).unwrap();
    let mut lan = |number, name: &str, cidr: &str| {
        host.make(number, subnet(spec(name, Driver::Macvlan, &[("parent", "eth0")]), cidr)).unwrap()
    };
    let (one, other) = (lan(2, "one", "10.8.1.0/24"), lan(3, "other", "10.8.2.0/24"));
    let desired = desired(&[&bridge, &one, &other], &[&[1], &[1, 2], &[0, 1]]);
    for (sandbox, through) in [(1, [10, 8, 1, 1]), (2, [10, 8, 1, 1]), (3, [172, 18, 0, 1])] {
        let routes = default_routes(&desired, sandbox);
        assert_eq!(routes.iter().map(|route| route.via).collect::<Vec<_>>(), [Some(IpAddr::from(through))]);
    }
    let parents = &desired.segments[&Scope::Macvlan];
    assert!(parents.ports.values().all(|port| port.link.parent == one.parent && port.allowed.is_empty()));
    assert_eq!(parents.ports.len(), 4);
}
