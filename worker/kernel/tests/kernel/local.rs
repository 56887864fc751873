//! Tests local networks in the kernel: bridges and macvlan interfaces.

use crate::net::{Host, World, eventually, id, must, run};
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_model::*;
use swarm_overlay::local::{
    ExistingNetworks, Holder, HostObjects, NetworkRequest, RequestedAddresses, lease, plan,
};
use swarm_overlay::{Desired, IndexedAssignment, PortMemo};

/// A network of one host and its endpoints.
struct HostNetwork {
    network: LocalNetwork,
    endpoints: BTreeMap<EndpointId, Endpoint>,
}

impl HostNetwork {
    fn new(driver: Driver, subnet: &str, options: &[(&str, &str)]) -> Self {
        let subnet = IpamConfig { subnet: Some(subnet.parse().unwrap()), ..IpamConfig::default() };
        let mut spec = NetworkSpec { ipam: vec![subnet], ..NetworkSpec::new("own".parse().unwrap(), driver) };
        options.iter().for_each(|(option, value)| spec.set_option(option, value).unwrap());
        let (own, cluster) = (BTreeMap::new(), BTreeMap::new());
        let around = ExistingNetworks { own: &own, cluster: &cluster, routes: &HostRoutes::default() };
        let network = plan(NetworkRequest { id: id(9, 1), spec, created_ms: 0 }, &around).unwrap();
        Self { network, endpoints: BTreeMap::new() }
    }

    /// Attaches a sandbox and returns its address.
    fn attach(&mut self, host: &mut Host, sandbox: SandboxId) -> String {
        let held: Vec<(DnsName, LocalAddresses)> = self
            .endpoints
            .values()
            .map(|e| (e.name.clone(), LocalAddresses { addresses: e.addresses.clone(), mac: e.mac }))
            .collect();
        let holders: Vec<Holder<'_>> = held.iter().map(|(name, given)| Holder { name, given }).collect();
        let given = lease(&mut self.network, RequestedAddresses::default(), &holders).unwrap();
        let number = u32::try_from(self.endpoints.len()).unwrap() + 1;
        let endpoint = Endpoint {
            id: id(8, number),
            network: self.network.id,
            node: host.node,
            sandbox,
            name: format!("e{number}").parse().unwrap(),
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
        let local = host.sandboxes.iter_mut().find(|local| local.id == sandbox).unwrap();
        local.interfaces.insert(endpoint.id, Arc::from("eth0"));
        let address = endpoint.addresses[0].addr().to_string();
        self.endpoints.insert(endpoint.id, endpoint);
        address
    }

    fn apply(&self, host: &Host) -> Result<(), String> {
        let networks = BTreeMap::from([(self.network.id, self.network.clone())]);
        let sandboxes = host.shared_sandboxes();
        let here = HostObjects { sandboxes: &sandboxes, networks: &networks, endpoints: &self.endpoints };
        let assigned = IndexedAssignment::new(host.node, NodeAssignment::default());
        let desired = Arc::new(Desired::derive_with_host_networks(
            &assigned,
            here,
            &host.facts,
            &mut PortMemo::default(),
        ));
        host.block_on(|reconciler| async move { reconciler.apply(desired).await }).map_err(|e| e.to_string())
    }
}

#[test]
fn a_local_bridge_connects_sandboxes_without_vxlan() {
    let mut world = World::new(1, 1500);
    let (a, b) = (world.sandbox(0, 1), world.sandbox(0, 2));
    let mut network = HostNetwork::new(Driver::Bridge, "10.60.0.0/24", &[]);
    network.attach(&mut world.hosts[0], a);
    let there = network.attach(&mut world.hosts[0], b);
    network.apply(&world.hosts[0]).unwrap();
    must(&world.in_sandbox(0, a), &format!("ping -n -c 1 -W 60 {there}"));
    let steps = |host: &Host| host.block_on(|reconciler| async move { reconciler.counters().steps });
    let before = steps(&world.hosts[0]);
    network.apply(&world.hosts[0]).unwrap();
    assert_eq!(steps(&world.hosts[0]), before, "a second pass must change nothing");
    let bridge = world.hosts[0].overlay(network.network.id);
    assert!(!must(&bridge, "ip -d link").contains("vxlan"));
}

#[test]
fn macvlan_interfaces_are_repaired_and_removed() {
    let mut world = World::new(2, 1400);
    let sandboxes = [world.sandbox(0, 1), world.sandbox(1, 2)];
    let address = |host: usize, network: &mut HostNetwork, world: &mut World| {
        network.attach(&mut world.hosts[host], sandboxes[host])
    };
    let mut near = HostNetwork::new(Driver::Macvlan, "192.0.2.0/24", &[("parent", "eth0")]);
    let mut far = HostNetwork::new(Driver::Macvlan, "192.0.2.0/24", &[("parent", "eth0")]);
    // The first addresses are the hosts' own. The two hosts allocate without knowing of each other, so the test lets each begin at another
    // address.
    near.network.last = vec![Some("192.0.2.100".parse().unwrap())];
    far.network.last = vec![Some("192.0.2.200".parse().unwrap())];
    let here = address(0, &mut near, &mut world);
    let there = address(1, &mut far, &mut world);
    // The second host remembers the MAC of an earlier user of the address.
    let remembers = format!("ip neigh replace {here} lladdr 02:00:00:00:00:99 dev eth0 nud reachable");
    must(&world.hosts[1].ns, &remembers);
    near.apply(&world.hosts[0]).unwrap();
    far.apply(&world.hosts[1]).unwrap();
    let inside = world.in_sandbox(0, sandboxes[0]);
    must(&world.hosts[1].ns, &format!("ping -n -c 1 -W 60 {here}"));
    must(&inside, &format!("ping -n -c 1 -W 60 {there}"));
    assert!(
        must(&inside, "ip -d link show eth0").contains("mtu 1400"),
        "the interface must have its parent's MTU"
    );
    must(&inside, "ip link delete eth0");
    eventually("eth0 is created again", || run(&inside, &format!("ping -n -c 1 -W 1 {there}")).is_ok());

    // The sandbox was detached while no daemon ran, and still exists.
    world.hosts[0].restart();
    world.hosts[0].sandboxes[0].interfaces.clear();
    near.apply(&world.hosts[0]).unwrap();
    assert!(run(&inside, "ip link show eth0").is_err(), "an interface is left over");
    must(&world.hosts[0].ns, "ping -n -c 1 -W 60 192.0.2.2");
}

#[test]
fn macvlan_errors_are_explained() {
    let mut world = World::new(1, 1500);
    let (a, b) = (world.sandbox(0, 1), world.sandbox(0, 2));
    must(&world.hosts[0].ns, "ip link add br9 type bridge");
    must(&world.hosts[0].ns, "ip link add v9 master br9 type veth peer name v8");
    for (options, said) in [
        (&[("parent", "v9")][..], "part of a bridge"),
        (&[("parent", "nope")], "interface \"nope\" does not exist"),
        (&[("parent", "lo")], "not an Ethernet interface"),
        (&[("parent", "eth0"), ("mtu", "9000")], "its MTU is smaller than the network's"),
    ] {
        let mut network = HostNetwork::new(Driver::Macvlan, "10.61.0.0/24", options);
        network.attach(&mut world.hosts[0], a);
        let refused = network.apply(&world.hosts[0]).unwrap_err();
        assert!(refused.contains(said), "{options:?}: {refused}");
        world.hosts[0].sandboxes[0].interfaces.clear();
    }
    let alone = [("parent", "eth0"), ("macvlan_mode", "passthru")];
    let mut network = HostNetwork::new(Driver::Macvlan, "10.61.0.0/24", &alone);
    network.attach(&mut world.hosts[0], a);
    network.apply(&world.hosts[0]).unwrap();
    network.attach(&mut world.hosts[0], b);
    let refused = network.apply(&world.hosts[0]).unwrap_err();
    assert!(refused.contains("passthru needs exclusive use of the interface"), "{refused}");
}
