//! An assignment that has followed any changes, and ports derived earlier, lead to the same desired state as a new start.

use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

/// Few numbers, so that endpoints often share an address, a MAC, a network or a node.
fn put_endpoint() -> impl Strategy<Value = Change> {
    (1u16..9, 1u16..4, 1u16..4, vec(1u8..6, 1..3), any::<bool>(), proptest::option::of(labels())).prop_map(
        |(number, network, node, last, is_published, labels)| {
            let mut cluster = cluster();
            let addresses: Vec<String> = last.iter().map(|last| format!("10.0.1.{last}/24")).collect();
            let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
            let id = cluster.endpoint(number, network, node, &addresses);
            let mut endpoint = cluster.assigned.endpoints.remove(&id).expect("made just now");
            let port = PublishedPort { protocol: Protocol::Tcp, published: 80, target: 80 };
            endpoint.ports.extend(is_published.then_some(port));
            if labels.is_some() {
                (endpoint.mac, endpoint.labels) = (mac_for_id(id), labels.map(Arc::new));
            }
            Change::PutEndpoint(endpoint)
        },
    )
}

fn labels() -> impl Strategy<Value = NetworkLabels> {
    let rule = select(&["web", "web:80", "db:80", "stack=shop", "stack=blog:80", "service=shop_web"]);
    let policy =
        vec(rule, 0..4).prop_map(|rules| Policy::parse(&rules.join(","), false).expect("valid rules"));
    (select(&["shop", "blog"]), select(&["web", "db"]), proptest::option::of(policy)).prop_map(
        |(stack, service, policy)| NetworkLabels {
            service: format!("{stack}_{service}").parse().ok(),
            stack: Some(stack.into()),
            policy,
            ..NetworkLabels::default()
        },
    )
}

fn put_network(number: u16) -> Change {
    let mut cluster = cluster();
    cluster.network(number, &["10.0.1.0/24"]);
    Change::PutNetwork(cluster.assigned.networks.remove(&id(2, number)).expect("made just now"))
}

fn put_peer((number, address): (u16, usize)) -> Change {
    let mut peer = cluster().assigned.peers.remove(&id(1, number)).expect("one of three");
    let addresses = ["192.0.2.2", "192.0.2.3", "192.0.2.4", "fd00::2", "224.0.0.1"];
    peer.data_path_addr = addresses[address].parse().expect("an address");
    Change::PutPeer(peer)
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        8 => put_endpoint(),
        4 => (1u16..9).prop_map(|number| Change::DropEndpoint(id(4, number))),
        2 => (2u16..4, 0usize..5).prop_map(put_peer),
        1 => (2u16..4).prop_map(|number| Change::DropPeer(id(1, number))),
        2 => (1u16..4).prop_map(put_network),
        1 => (1u16..4).prop_map(|number| Change::DropNetwork(id(2, number))),
    ]
}

/// A change of a sandbox on this host.
#[derive(Debug, Clone, Copy)]
enum SandboxChange {
    LendInterface,
    GiveBackInterface,
    PublishPort,
    RenameInterface,
    TakeGatewayAddress(u8),
}

fn sandbox_change() -> impl Strategy<Value = SandboxChange> {
    prop_oneof![
        Just(SandboxChange::LendInterface),
        Just(SandboxChange::GiveBackInterface),
        Just(SandboxChange::PublishPort),
        Just(SandboxChange::RenameInterface),
        (2u8..5).prop_map(SandboxChange::TakeGatewayAddress),
    ]
}

impl SandboxChange {
    fn apply(self, sandbox: &mut Arc<LocalSandbox>) {
        let sandbox = Arc::make_mut(sandbox);
        match self {
            Self::LendInterface => sandbox.lent.extend(sandbox.interfaces.keys()),
            Self::GiveBackInterface => sandbox.lent.clear(),
            Self::PublishPort => {
                let port = PublishedPort { protocol: Protocol::Tcp, published: 80, target: 80 };
                sandbox.ports = vec![Publication { port, mode: PublishMode::Host, ip: None }];
            }
            Self::RenameInterface => {
                sandbox.interfaces.values_mut().for_each(|ifname| *ifname = format!("{ifname}x").into());
            }
            Self::TakeGatewayAddress(last) => sandbox.gateway = Some([172, 18, 0, last].into()),
        }
    }
}

/// The forwarding and neighbor entries of a network, read from all endpoints.
fn entries(
    assigned: &NodeAssignment,
    network: NetworkId,
) -> (BTreeMap<MacAddr, IpAddr>, BTreeMap<IpAddr, MacAddr>) {
    let reachable = |endpoint: &&Endpoint| {
        let vtep = assigned.peers.get(&endpoint.node)?.data_path_addr;
        (endpoint.node != id(1, 1) && vtep.is_ipv4() && !vtep.is_multicast()).then_some(vtep)
    };
    let on_it = || assigned.endpoints.values().filter(|endpoint| endpoint.network == network);
    let others = || on_it().filter_map(|endpoint| Some((endpoint, reachable(&endpoint)?)));
    (
        others().map(|(endpoint, vtep)| (endpoint.mac, vtep)).collect(),
        others().flat_map(|(endpoint, _)| endpoint.ips().map(|ip| (ip, endpoint.mac))).collect(),
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn changes_lead_to_the_same_state_as_all_endpoints(
        messages in vec(
            (vec(change(), 0..5), proptest::bool::weighted(0.9), vec((0usize..5, sandbox_change()), 0..2), 1400u32..1402),
            1..20,
        ),
    ) {
        let mut cluster = cluster();
        let sandbox = |number: u16| LocalSandbox {
            interfaces: [(id(4, number), Arc::from("eth0"))].into(),
            ..LocalSandbox::new(id(3, number), format!("/run/sb-{number}").into())
        };
        let mut sandboxes: Vec<Arc<LocalSandbox>> = (1..6).map(sandbox).map(Arc::new).collect();
        let mut indexed = cluster.indexed();
        let (mut previous, mut kernel, mut memo) = (Desired::nothing(), Observed::default(), PortMemo::default());
        for (changes, follows, sandbox_changes, mtu) in messages {
            (cluster.facts.underlay_mtu, cluster.facts.outside_mtu) = (mtu, mtu);
            let facts = &cluster.facts;
            let derive = |assigned: &IndexedAssignment, sandboxes: &[Arc<LocalSandbox>], memo: &mut PortMemo| {
                let (networks, endpoints) = Default::default();
                let here = local::HostObjects { sandboxes, networks: &networks, endpoints: &endpoints };
                Desired::derive_with_host_networks(assigned, here, facts, memo)
            };
            sandbox_changes.into_iter().for_each(|(number, change)| change.apply(&mut sandboxes[number]));
            let own_endpoint = indexed.own_endpoint_in(&changes);
            let before_message = derive(&indexed, &sandboxes, &mut memo);
            let (before, applies_to) = (indexed.clone(), indexed.revision + u64::from(!follows));
            let applied = indexed.apply(Assignment::Incremental { applies_to, results_in: applies_to + 1, changes });
            prop_assert_eq!(applied.is_ok(), follows);
            prop_assert!(follows || indexed == before, "a message after a gap changed something");
            let anew = IndexedAssignment::new(facts.node, NodeAssignment::clone(&indexed));
            prop_assert_eq!(&indexed, &anew);
            let desired = derive(&indexed, &sandboxes, &mut memo);
            prop_assert_eq!(&desired, &derive(&anew, &sandboxes, &mut PortMemo::default()));
            let has_interface = |id| sandboxes.iter().any(|sandbox| sandbox.interfaces.contains_key(&id));
            if own_endpoint.is_some_and(|id| !has_interface(id)) {
                prop_assert_eq!(&desired, &before_message);
                let others = |assigned: &IndexedAssignment| {
                    let wanted = esp::Wanted::derive(assigned, facts.node, facts.data_path_addr);
                    (wanted, mesh::Mesh::derive(assigned, &sandboxes, &desired))
                };
                prop_assert_eq!(others(&before), others(&indexed));
            }
            for (id, network) in &indexed.networks {
                let Some(segment) = desired.segment(Scope::Overlay(OverlayNs::of(*id))) else { continue };
                let fdb: BTreeMap<MacAddr, IpAddr> =
                    segment.fdb.iter().filter_map(|(mac, entry)| Some((*mac, entry.vtep?))).collect();
                let neighbours: BTreeMap<IpAddr, MacAddr> =
                    segment.neighbours.iter().map(|(ip, mac)| (*ip, *mac)).collect();
                prop_assert_eq!((fdb, neighbours), entries(&indexed, *id), "on network {}", network.name());
            }
            delta(&previous, &desired).iter().for_each(|op| kernel.apply(op));
            prop_assert_eq!(diff(&kernel, &desired), vec![]);
            previous = desired;
        }
    }
}
