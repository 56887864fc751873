//! The rules that load-balance connections to published ports and virtual IPs.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use swarm_model::*;
use swarm_overlay::Scope;
use swarm_overlay::mesh::{Flow, Mesh, Table, Tables};
use swarm_overlay::*;

/// `kind` is 1 for a node, 2 for a network, 3 for a sandbox, and 4 plus the network's number for an endpoint.
fn id<K>(kind: u8, number: u8) -> Id<K> {
    Id::from_random([kind, number, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1])
}

/// Node 1 is this host. Network 0 is `ingress`, 1 is an ordinary one with virtual IPs, 2 is internal.
struct World {
    assigned: NodeAssignment,
    sandboxes: Vec<LocalSandbox>,
}

fn world() -> World {
    let mut assigned = NodeAssignment::default();
    for number in 1..=3u8 {
        let data_path_addr = IpAddr::from([192, 0, 2, number]);
        let (node, hostname) = (id(1, number), format!("h{number}"));
        assigned.peers.insert(
            node,
            Peer {
                node,
                hostname,
                data_path_addr,
                is_drained: false,
                is_absent: false,
                answers_checks: false,
            },
        );
    }
    for (number, name) in [(0u8, "ingress"), (1, "plain"), (2, "inner")] {
        let mut spec = NetworkSpec {
            attachable: number > 0,
            internal: number == 2,
            ..NetworkSpec::new(name.parse().unwrap(), Driver::Overlay)
        };
        if number == 1 {
            spec.set_option("vip", "").unwrap();
        }
        let cidr: ipnet::IpNet = format!("10.0.{number}.0/24").parse().unwrap();
        let subnet = Subnet { cidr, gateway: cidr.addr(), ip_range: None, aux_addresses: BTreeMap::new() };
        let (vni, predefined) = (Vni::new(4096 + u32::from(number)).unwrap(), number == 0);
        let network = Network {
            id: id(2, number),
            spec,
            vni,
            subnets: vec![subnet],
            predefined,
            stack: None,
            created_ms: 0,
        };
        assigned.networks.insert(network.id, network);
    }
    World { assigned, sandboxes: Vec::new() }
}

impl World {
    /// Adds an endpoint to a sandbox. The sandbox's number is also the last byte of the address.
    fn endpoint(&mut self, node: u8, network: u8, sandbox: u8) -> &mut Endpoint {
        let ip = IpAddr::from([10, 0, network, sandbox]);
        let endpoint = Endpoint {
            id: id(4 + network, sandbox),
            network: id(2, network),
            node: id(1, node),
            sandbox: id(3, sandbox),
            name: format!("e{sandbox}").parse().unwrap(),
            aliases: Vec::new(),
            addresses: vec![ipnet::IpNet::new(ip, 24).unwrap()],
            mac: mac_for_ip(ip),
            created_ms: 0,
            ports: Vec::new(),
            virtuals: Vec::new(),
            readiness: Default::default(),
            labels: None,
            is_ipv6_disabled: false,
            route_target: None,
            is_fallback: false,
        };
        if node == 1 {
            let netns = format!("/run/sb-{sandbox}").into();
            let number = self.sandboxes.iter().position(|held| held.id == id(3, sandbox));
            let number = number.unwrap_or_else(|| {
                self.sandboxes.push(LocalSandbox {
                    gateway: Some(Ipv4Addr::new(172, 18, 0, sandbox)),
                    ..LocalSandbox::new(id(3, sandbox), netns)
                });
                self.sandboxes.len() - 1
            });
            let ifname = Arc::from(format!("eth{network}"));
            self.sandboxes[number].interfaces.insert(endpoint.id, ifname);
        }
        self.assigned.endpoints.entry(endpoint.id).or_insert(endpoint)
    }

    fn publish(&mut self, node: u8, sandbox: u8, published: u16) {
        let port = PublishedPort { protocol: Protocol::Tcp, published, target: 80 };
        self.endpoint(node, 0, sandbox).ports.push(port);
    }

    fn router(&mut self) {
        self.endpoint(1, 0, 99);
        self.sandboxes.last_mut().unwrap().kind = SandboxKind::Router;
    }

    fn facts() -> HostFacts {
        HostFacts {
            node: id(1, 1),
            data_path_addr: IpAddr::from([192, 0, 2, 1]),
            underlay_mtu: 1500,
            smaller_mtus: Arc::default(),
            outside_mtu: 1500,
            lacks_esp: None,
            gateway_cidr: Some("172.18.0.1/16".parse().unwrap()),
            interfaces: Arc::default(),
        }
    }

    fn shared_sandboxes(&self) -> Vec<Arc<LocalSandbox>> {
        self.sandboxes.iter().cloned().map(Arc::new).collect()
    }

    fn desired(&self) -> Desired {
        Desired::derive(&self.assigned, &self.shared_sandboxes(), &Self::facts())
    }

    fn mesh(&self) -> Mesh {
        let assigned = IndexedAssignment::new(id(1, 1), self.assigned.clone());
        Mesh::derive(&assigned, &self.shared_sandboxes(), &self.desired())
    }

    fn tables(&self, doubted: &[u8]) -> Tables {
        self.mesh().tables(&silent(doubted), &Default::default())
    }
}

/// The rules that contain `with`, without their comments.
fn rules(text: &str, with: &str) -> Vec<String> {
    let bare = |line: &str| line.split(" comment ").next().unwrap_or_default().trim().to_owned();
    text.lines().filter(|line| line.contains(" comment ") && line.contains(with)).map(bare).collect()
}

fn silent(nodes: &[u8]) -> AvoidedNodes {
    nodes.iter().map(|number| (id(1, *number), [Avoidance::Silent].into())).collect()
}

#[test]
fn connections_are_spread_over_local_and_remote_endpoints() {
    let mut world = world();
    assert_eq!(world.tables(&[]), Tables::default(), "without published ports there are no tables");
    world.endpoint(1, 1, 5);
    world.publish(1, 5, 8080);
    assert!(!world.mesh().needs_router(), "all endpoints are on this host");
    world.publish(2, 6, 8080);
    world.publish(3, 7, 8080);
    assert!(world.mesh().needs_router());
    let host = |world: &World, doubted: &[u8]| {
        rules(&world.tables(doubted).host.unwrap().text(), "meta l4proto tcp")
    };
    assert_eq!(host(&world, &[]), ["meta l4proto tcp dnat to 172.18.0.5:80"], "there is no router yet");
    world.router();
    let router = id(3, 99);
    assert_eq!(
        host(&world, &[]),
        [
            "meta l4proto tcp dnat to numgen inc mod 3 map { 0 : 172.18.0.5 . 80, 1 : 172.18.0.99 . 8080, 2 : 172.18.0.99 . 8080 }"
        ]
    );
    let hops = world.mesh().next_hops(8080, &silent(&[3]));
    let hops: Vec<String> = hops.iter().map(ToString::to_string).collect();
    assert_eq!(hops, ["172.18.0.5:80", "172.18.0.99:8080"], "for connections that the tables do not see");
    assert_eq!(world.mesh().ports_of_every_node().collect::<Vec<_>>(), [8080]);
    let inside = |doubted: &[u8]| rules(&world.tables(doubted).inside[&router].text(), "l4proto tcp");
    assert_eq!(
        inside(&[]),
        ["meta l4proto tcp dnat to numgen inc mod 2 map { 0 : 10.0.0.6 . 80, 1 : 10.0.0.7 . 80 }"]
    );
    assert_eq!(inside(&[2]), ["meta l4proto tcp dnat to 10.0.0.7:80"]);
    assert_eq!(host(&world, &[2, 3]), ["meta l4proto tcp dnat to 172.18.0.5:80"]);
    world.assigned.peers.get_mut(&id(1, 1)).unwrap().is_drained = true;
    assert_eq!(
        host(&world, &[2]),
        ["meta l4proto tcp dnat to 172.18.0.99:8080"],
        "a drained node gets no connections"
    );
    assert_eq!(
        host(&world, &[2, 3]),
        ["meta l4proto tcp dnat to 172.18.0.5:80"],
        "a drained node gets connections if no other is left"
    );
}

#[test]
fn sandbox_on_internal_networks_is_reached_through_the_router() {
    let mut world = world();
    world.endpoint(1, 2, 5);
    world.publish(1, 5, 8080);
    world.router();
    let desired = world.desired();
    let gateway = desired.segment(Scope::Gateway).unwrap();
    let ports: Vec<&PortName> = gateway.ports.keys().collect();
    assert_eq!(ports, [&PortName::of_gateway(id(3, 99))], "only the router leads outside");
    assert!(gateway.ports.values().all(|port| port.link.hairpin && !port.link.isolated));
    let text = world.tables(&[]).host.unwrap().text();
    assert_eq!(rules(&text, "meta l4proto tcp"), ["meta l4proto tcp dnat to 172.18.0.99:8080"]);
}

#[test]
fn client_is_masqueraded_only_for_targets_in_its_subnet() {
    let mut world = world();
    world.endpoint(1, 1, 4);
    world.endpoint(1, 1, 5);
    world.publish(1, 5, 8080);
    world.router();
    let text = world.tables(&[]).host.unwrap().text();
    let prefix = "oifname \"swarm_gwbridge\" ct status dnat ip saddr";
    assert_eq!(
        rules(&text, "ip saddr 10."),
        [
            format!("{prefix} 10.0.0.0/24 ip daddr {{ 172.18.0.5, 172.18.0.99 }} masquerade"),
            format!("{prefix} 10.0.1.0/24 ip daddr {{ 172.18.0.5 }} masquerade"),
        ]
    );
}

#[test]
fn host_port_shadows_programs_at_the_same_address() {
    let shadows = |published: &str, socket: &str| {
        mesh::shadows(&published.parse().unwrap(), Protocol::Tcp, socket.parse().unwrap())
    };
    for socket in ["0.0.0.0:80", "[::]:80", "192.0.2.1:80"] {
        assert!(
            shadows("192.0.2.1:80:1", socket) && shadows("published=80,target=1,mode=host", socket),
            "{socket}"
        );
    }
    for socket in ["192.0.2.2:80", "[::1]:80", "0.0.0.0:81"] {
        assert!(!shadows("192.0.2.1:80:1", socket), "{socket}");
    }
    assert!(!shadows("192.0.2.1:80:1/udp", "0.0.0.0:80"));
}

#[test]
fn host_port_for_one_address_takes_precedence() {
    let mut world = world();
    world.endpoint(1, 1, 5);
    world.endpoint(1, 1, 6);
    let published = |text: &str| vec![text.parse().unwrap()];
    world.sandboxes[0].ports = published("published=53,target=5353,protocol=udp,mode=host");
    world.sandboxes[1].ports = published("192.0.2.1:53:53/udp");
    let text = world.tables(&[]).host.unwrap().text();
    assert_eq!(
        rules(&text, "meta l4proto udp"),
        [
            "ip daddr 192.0.2.1 meta l4proto udp dnat to 172.18.0.6:53",
            "meta l4proto udp dnat to 172.18.0.5:5353"
        ]
    );
    assert_eq!(
        rules(&text, "vmap").len(),
        4,
        "two rules for connections from outside, two for those from this host"
    );
    assert_eq!(rules(&text, "127.0.0.0/8 drop").len(), 1);
}

#[test]
fn virtual_address_is_spread_over_its_live_endpoints() {
    let mut world = world();
    let virtuals = vec![VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) }];
    world.endpoint(1, 1, 5);
    world.endpoint(1, 1, 6).virtuals = virtuals.clone();
    world.endpoint(2, 1, 7).virtuals = virtuals;
    world.endpoint(1, 2, 8);
    let tables = world.tables(&[]);
    assert_eq!(tables.inside.keys().copied().collect::<Vec<_>>(), [id(3, 5), id(3, 6)]);
    assert!(Arc::ptr_eq(&tables.inside[&id(3, 5)], &tables.inside[&id(3, 6)]), "the table is built once");
    let text = tables.inside[&id(3, 5)].text();
    assert_eq!(
        rules(&text, "to"),
        [
            "meta mark != 0x73777072 ip daddr vmap { 10.0.1.200 : goto to10.0.1.200 }",
            "meta mark != 0x73777072 ip daddr vmap { 10.0.1.200 : goto to10.0.1.200 }",
            "dnat to numgen random mod 2 map { 0 : 10.0.1.6, 1 : 10.0.1.7 }"
        ]
    );
    assert_eq!(rules(&world.tables(&[2]).inside[&id(3, 5)].text(), "dnat"), ["dnat to 10.0.1.6"]);
}

#[test]
fn endpoint_that_is_not_ready_gets_no_new_connections() {
    let mut world = world();
    let virtuals = vec![VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) }];
    world.router();
    world.endpoint(1, 1, 5);
    for sandbox in [6, 7] {
        world.publish(2, sandbox, 8080);
        world.endpoint(2, 1, sandbox).virtuals = virtuals.clone();
    }
    // For the router (sandbox 99) and the caller (sandbox 5): whether endpoints 6 and 7 get new connections.
    let found = |world: &World, doubted: &[u8]| {
        let inside = world.tables(doubted).inside;
        [99, 5].map(|sandbox| {
            let rules = rules(&inside[&id(3, sandbox)].text(), "dnat to").join(" ");
            let words = || rules.split(|c: char| !(c.is_ascii_digit() || c == '.'));
            [".6", ".7"].map(|end| words().any(|word| word.ends_with(end)))
        })
    };
    assert_eq!(found(&world, &[]), [[true, true]; 2]);
    let set = |world: &mut World, sandbox: u8, readiness| {
        for network in [0, 1] {
            world.endpoint(2, network, sandbox).readiness = readiness;
        }
    };
    for readiness in [Readiness::Starting, Readiness::Unhealthy, Readiness::Stopping] {
        set(&mut world, 6, readiness);
        assert_eq!(found(&world, &[]), [[false, true]; 2], "{readiness:?}");
        assert_eq!(found(&world, &[2]), [[false, true]; 2], "{readiness:?}");
        set(&mut world, 7, readiness);
        assert_eq!(found(&world, &[]), [[true, true]; 2], "all are {readiness:?}");
        set(&mut world, 7, Readiness::Ready);
    }
    set(&mut world, 7, Readiness::Starting);
    assert_eq!(found(&world, &[]), [[false, true]; 2], "a stopping one will soon be gone");
}

#[test]
fn proxy_keeps_its_port_until_an_endpoint_that_publishes_it_is_ready() {
    let mut world = world();
    world.assigned.edge = Some(Arc::new(EdgeAssignment {
        http_port: 80,
        https_port: 443,
        trusted_proxies: Vec::new(),
        routes: Vec::new(),
        challenges: Vec::new(),
        certificates: None,
        user_files: None,
    }));
    world.publish(1, 5, 80);
    world.publish(1, 5, 8080);
    for (readiness, ports) in [(Readiness::Starting, &[8080][..]), (Readiness::Ready, &[80, 8080])] {
        world.endpoint(1, 0, 5).readiness = readiness;
        assert_eq!(Vec::from_iter(world.mesh().ports_of_every_node()), ports);
    }
}

#[test]
fn flow_stays_with_an_endpoint_that_is_no_longer_ready() {
    let mut world = world();
    let alias = VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) };
    world.endpoint(1, 1, 5);
    world.endpoint(2, 1, 6).virtuals.push(alias.clone());
    world.endpoint(3, 1, 7).virtuals.push(alias);
    let is_outdated = |world: &World, doubted: &[u8]| {
        let tables = world.tables(doubted);
        flow("10.0.1.200:99", "10.0.1.6:99").is_outdated(Some(&tables.inside[&id(3, 5)]), None, &|_| false)
    };
    world.endpoint(2, 1, 6).readiness = Readiness::Stopping;
    assert!(!is_outdated(&world, &[]));
    assert!(is_outdated(&world, &[2]), "its node may be down");
    world.assigned.endpoints.remove(&id(5, 6));
    assert!(is_outdated(&world, &[]), "it is gone");
}

/// The worker changes a table at once unless it only gets more targets.
#[test]
fn endpoint_that_stops_is_a_target_less() {
    let mut world = world();
    let alias = VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) };
    world.endpoint(1, 1, 5);
    world.endpoint(2, 1, 6).virtuals.push(alias.clone());
    let table = |world: &World| world.tables(&[]).inside[&id(3, 5)].clone();
    let one = table(&world);
    world.endpoint(3, 1, 7).virtuals.push(alias);
    let two = table(&world);
    assert!(two.only_adds_targets_to(&one) && !one.only_adds_targets_to(&two));
    // A stopping endpoint keeps its open connections and gets no new ones.
    world.endpoint(2, 1, 6).readiness = Readiness::Stopping;
    assert!(!table(&world).only_adds_targets_to(&two));
}

#[test]
fn retired_address_is_another_address_of_its_service() {
    let mut world = world();
    let alias = VirtualAddress { alias: "web".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) };
    world.endpoint(1, 1, 5);
    world.endpoint(2, 1, 6).virtuals.push(alias.clone());
    world.endpoint(2, 1, 6).readiness = Readiness::Stopping;
    let ip = Ipv4Addr::new(10, 0, 1, 6);
    world.assigned.put_retired(RetiredAddress { network: id(2, 1), ip, service: alias.alias.clone() });
    let table = |world: &World| world.tables(&[]).inside[&id(3, 5)].clone();
    let is_redirected = |world: &World| table(world).text().contains("10.0.1.6 : goto to10.0.1.200");
    let outdated = |world: &World, to: &str| {
        connection(to, "10.0.1.6:80").map(|flow| flow.is_outdated(Some(&table(world)), None, &|_| false))
    };
    assert!(!is_redirected(&world), "no other task could answer");

    world.endpoint(3, 1, 7).virtuals.push(alias);
    assert!(is_redirected(&world));
    assert_eq!(outdated(&world, "10.0.1.6:80"), [false, false], "the container still shuts down");

    world.assigned.endpoints.remove(&id(5, 6));
    assert!(is_redirected(&world));
    assert_eq!(outdated(&world, "10.0.1.6:80"), [true, true]);
    assert_eq!(outdated(&world, "10.0.1.200:80"), [true, true]);
    let before = table(&world);
    let moved = connection("10.0.1.6:80", "10.0.1.7:80");
    assert!(!moved.iter().any(|flow| flow.is_outdated(Some(&before), None, &|_| false)));

    world.assigned.retired.clear();
    assert!(!table(&world).only_adds_targets_to(&before), "another endpoint may have the address now");
    assert!(!moved[1].is_outdated(Some(&table(&world)), Some(&before), &|_| false));
}

#[test]
fn only_open_connections_to_doubted_nodes_are_probed() {
    let mut world = world();
    let alias = VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) };
    world.endpoint(1, 1, 5);
    world.endpoint(2, 1, 6).virtuals.push(alias);
    world.endpoint(2, 1, 6).readiness = Readiness::Stopping;
    world.publish(2, 6, 8080);
    world.publish(3, 7, 8080);
    world.router();
    assert!(world.mesh().avoided_targets(&silent(&[])).is_empty(), "a stopping task keeps its connections");

    let targets = world.mesh().avoided_targets(&silent(&[2]));
    let is_probed = |sandbox, flow: Flow| flow.is_connection_to(&targets[&id(3, sandbox)]);
    let probed = |sandbox, to, target| connection(to, target).map(|flow| is_probed(sandbox, flow));
    assert_eq!(probed(5, "10.0.1.200:80", "10.0.1.6:80"), [false, true], "the service's only endpoint");
    assert_eq!(probed(99, "172.18.0.99:8080", "10.0.0.6:80"), [false, true]);
    assert_eq!(probed(99, "172.18.0.99:8080", "10.0.0.7:80"), [false, false], "its node is alive");
    assert_eq!(probed(5, "10.0.1.6:80", "10.0.1.6:80"), [false, false], "not redirected, like a probe");
    assert!(!is_probed(5, flow("10.0.1.200:80", "10.0.1.6:80")));
}

/// A UDP flow that has been answered.
fn flow(to: &str, answered_by: &str) -> Flow {
    let [from, to, answered_by] = ["198.51.100.7:5000", to, answered_by].map(|end| end.parse().unwrap());
    Flow { protocol: Protocol::Udp, from, to, answered_by, answered_to: from, is_answered: true }
}

/// A TCP connection in two states: before its target has answered, and after.
fn connection(to: &str, target: &str) -> [Flow; 2] {
    [false, true].map(|is_answered| Flow { protocol: Protocol::Tcp, is_answered, ..flow(to, target) })
}

#[test]
fn only_unanswered_connections_to_a_failed_host_are_outdated() {
    let mut world = world();
    for node in [2, 3] {
        world.publish(node, 4 + node, 8080);
        let alias = VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) };
        world.endpoint(node, 1, 4 + node).virtuals.push(alias);
    }
    world.router();
    world.endpoint(1, 1, 5);
    let (before, after) = (world.tables(&[]), world.tables(&[2]));
    let is_local = |ip: Ipv4Addr| ip.octets()[..3] != [10, 0, 1];
    let (router, caller) = (id(3, 99), id(3, 5));
    let cases = [
        (router, "172.18.0.99:8080", "10.0.0.6:80", "10.0.0.7:80"),
        (caller, "10.0.1.200:80", "10.0.1.6:80", "10.0.1.7:80"),
    ];
    for (sandbox, to, failed, living) in cases {
        let (held, wanted) = (Some(&*before.inside[&sandbox]), Some(&*after.inside[&sandbox]));
        let outdated = |target| connection(to, target).map(|flow| flow.is_outdated(wanted, held, &is_local));
        assert_eq!(outdated(failed), [true, false], "{to}");
        assert_eq!(outdated(living), [false, false], "{to}");
    }
}

#[test]
fn connection_to_the_same_port_number_of_udp_is_not_outdated() {
    let mut world = world();
    world.endpoint(1, 1, 5);
    world.sandboxes[0].ports = vec!["published=53,target=5353,protocol=udp,mode=host".parse().unwrap()];
    let host = world.tables(&[]).host;
    let [unanswered, _] = connection("192.0.2.1:53", "192.0.2.1:53");
    assert!(!unanswered.is_outdated(host.as_ref(), None, &|_| true));
}

#[test]
fn flow_is_outdated_when_the_rules_change_its_target() {
    let mut world = world();
    world.endpoint(1, 1, 5);
    world.endpoint(1, 1, 6);
    let published = |text: &str| vec![text.parse().unwrap()];
    world.sandboxes[0].ports = published("published=53,target=5353,protocol=udp,mode=host");
    let first = world.tables(&[]).host;
    world.sandboxes[1].ports = published("192.0.2.1:53:53/udp");
    let second = world.tables(&[]).host;
    let is_local = |ip: Ipv4Addr| ip.is_loopback() || ip.octets()[..3] == [192, 0, 2];
    let outdated = |(to, answered_by), wanted: &Option<Table>, held: &Option<Table>| {
        flow(to, answered_by).is_outdated(wanted.as_ref(), held.as_ref(), &is_local)
    };
    let untranslated = ("192.0.2.1:53", "192.0.2.1:53");
    assert!(outdated(untranslated, &first, &None), "sent before the port was published");
    assert!(!outdated(("192.0.2.9:53", "172.18.0.5:5353"), &first, &None), "the flow has the right target");
    assert!(!outdated(("203.0.113.1:53", "203.0.113.1:53"), &first, &None), "the flow goes to another host");
    assert!(!outdated(("192.0.2.1:54", "192.0.2.1:54"), &first, &None), "the flow goes to another port");
    assert!(
        outdated(("192.0.2.1:53", "172.18.0.5:5353"), &second, &first),
        "this address has its own target now"
    );
    assert!(
        !outdated(("192.0.2.9:53", "172.18.0.5:5353"), &second, &first),
        "the other addresses keep their target"
    );
    assert!(outdated(("192.0.2.9:53", "172.18.0.5:5353"), &None, &first), "the port is no longer published");
    assert!(!outdated(untranslated, &None, &first), "the flow goes to a program on the host");
}

#[test]
fn flows_through_router_and_virtual_address_follow_endpoints() {
    let mut world = world();
    let port = PublishedPort { protocol: Protocol::Udp, published: 53, target: 5353 };
    world.endpoint(2, 0, 6).ports.push(port);
    world.router();
    world.endpoint(1, 1, 5);
    let alias = VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) };
    world.endpoint(2, 1, 7).virtuals.push(alias);
    let tables = world.tables(&[]);
    let outdated = |to: &str, answered_by: &str, table: Option<&Table>| {
        flow(to, answered_by).is_outdated(table, None, &|ip| ip != Ipv4Addr::new(10, 0, 1, 200))
    };
    let host = tables.host.as_ref();
    assert!(outdated("192.0.2.1:53", "172.18.0.5:5353", host), "the endpoint is on another node now");
    assert!(!outdated("192.0.2.1:53", "172.18.0.99:53", host));
    let router = Some(&*tables.inside[&id(3, 99)]);
    assert!(
        outdated("172.18.0.99:53", "172.18.0.99:53", router),
        "the flow began before the rules were loaded"
    );
    assert!(!outdated("172.18.0.99:53", "10.0.0.6:5353", router));
    let sandbox = Some(&*tables.inside[&id(3, 5)]);
    assert!(outdated("10.0.1.200:99", "10.0.1.8:99", sandbox));
    assert!(!outdated("10.0.1.200:99", "10.0.1.7:99", sandbox));
}

#[test]
fn flow_that_left_without_masquerade_is_recognised() {
    let gateway = "172.18.0.1/16".parse().unwrap();
    let [sandbox, outside, host]: [SocketAddrV4; 3] =
        ["172.18.0.5:5000", "203.0.113.1:53", "192.0.2.1:5000"].map(|end| end.parse().unwrap());
    let of = |from, to, answered_by, answered_to| {
        let (protocol, is_answered) = (Protocol::Udp, true);
        Flow { protocol, from, to, answered_by, answered_to, is_answered }
    };
    let left = |answered_to| of(sandbox, outside, outside, answered_to);
    assert!(left(sandbox).is_untranslated(gateway));
    assert!(!left(host).is_untranslated(gateway));
    assert!(!of(outside, host, sandbox, outside).is_untranslated(gateway));
    let connection = |is_answered| Flow { protocol: Protocol::Tcp, is_answered, ..left(sandbox) };
    assert!(connection(false).is_untranslated(gateway), "nobody can answer its first packet");
    assert!(!connection(true).is_untranslated(gateway));
}

#[test]
fn false_resets_are_dropped_in_every_translating_table() {
    let mut world = world();
    world.endpoint(1, 1, 5);
    let alias = VirtualAddress { alias: "db".parse().unwrap(), ip: Ipv4Addr::new(10, 0, 1, 200) };
    world.endpoint(2, 1, 7).virtuals.push(alias);
    world.publish(2, 6, 8080);
    world.router();
    let desired = world.desired();
    let gateway_rules = desired.segment(Scope::Gateway).unwrap().rules.unwrap();
    let inside = world.tables(&[]).inside;
    assert_eq!(inside.len(), 2, "the router's and the caller's");
    let texts = inside.values().map(|table| table.text()).chain([rules::creation(
        Scope::Gateway,
        gateway_rules,
        &[],
        &Default::default(),
        rules::Translation::Rewrite,
    )]);
    for text in texts {
        let drop = "tcp flags & (rst | ack) == rst ct state invalid drop";
        let chain = text.split("chain answers {").nth(1).unwrap().split('}').next().unwrap();
        assert!(chain.contains("hook output") && chain.contains(drop), "{text}");
    }
}

#[test]
fn sandboxes_leave_from_ports_that_nobody_else_uses() {
    let mut world = world();
    let listening =
        [(Protocol::Tcp, 22), (Protocol::Tcp, 40_000), (Protocol::Udp, 123), (Protocol::Udp, 51_820)];
    let listening = listening.map(|(protocol, port)| HostPort { protocol, port }).into();
    assert_eq!(world.mesh().source_ports_table(&listening), None, "no sandbox sends anything to the outside");
    world.endpoint(1, 1, 5);
    let publish = |port: &str| vec![port.parse().unwrap()];
    world.sandboxes[0].ports = publish("published=30303,target=30303,protocol=udp,mode=host");
    world.endpoint(1, 1, 6);
    world.sandboxes[1].ports = publish("published=40001,target=53,protocol=udp,mode=host");
    let table = world.mesh().source_ports_table(&listening).unwrap();
    let outgoing = "ip saddr 172.18.0.0/16 oifname != \"swarm_gwbridge\"";
    assert_eq!(
        rules(&table.text(), ""),
        [
            format!("{outgoing} tcp sport {{ 22 }} masquerade to :600-1023"),
            format!("{outgoing} tcp sport {{ 40000 }} masquerade to :40001-65535"),
            "ip saddr . udp sport { 172.18.0.5 . 30303 } return".into(),
            format!("{outgoing} udp sport {{ 123 }} masquerade to :600-1023"),
            format!("{outgoing} udp sport {{ 1024-32767, 40001, 51820 }} masquerade to :51821-65535"),
        ]
    );
}

#[test]
fn flow_that_leaves_from_a_port_in_use_is_recognised() {
    let gateway = "172.18.0.1/16".parse().unwrap();
    let [sandbox, peer, host, bridge]: [SocketAddrV4; 4] =
        ["172.18.0.5:30303", "203.0.113.1:30303", "192.0.2.1:30303", "172.18.0.1:30303"]
            .map(|end| end.parse().unwrap());
    let flow = |from, answered_to| Flow {
        protocol: Protocol::Udp,
        from,
        to: peer,
        answered_by: peer,
        answered_to,
        is_answered: true,
    };
    let leaves = |from, answered_to, port| flow(from, answered_to).leaves_from(gateway, &[port].into());
    assert!(leaves(sandbox, host, 30303));
    assert!(!leaves(sandbox, host, 30304));
    assert!(!leaves(sandbox, bridge, 30303), "to a published port of this host");
    assert!(!leaves(host, host, 30303), "from a program of the host");
    let connection = Flow { protocol: Protocol::Tcp, ..flow(sandbox, host) };
    assert!(!connection.leaves_from(gateway, &[30303].into()), "it would end");
}

#[test]
fn ingress_admits_all_routers_and_the_target_ports_of_this_host() {
    let mut world = world();
    world.publish(1, 5, 8080);
    world.publish(2, 6, 8080);
    // A task of an earlier version may be on `ingress` without ports.
    world.endpoint(2, 0, 7).aliases.push("web".parse().unwrap());
    for (node, sandbox) in [(1, 8), (3, 9)] {
        let router = world.endpoint(node, 0, sandbox);
        router.name = format!("{ROUTER_PREFIX}{}", router.node.short()).parse().unwrap();
    }
    world.endpoint(1, 1, 5);
    let desired = world.desired();
    let admitted =
        |network| desired.segment(Scope::Overlay(OverlayNs::of(id(2, network)))).unwrap().admitted.clone();
    let mac = |sandbox| mac_for_ip(IpAddr::from([10, 0, 0, sandbox]));
    let target = Admission::Target(mac(5), HostPort { protocol: Protocol::Tcp, port: 80 });
    let expected = [Admission::Router(mac(8)), Admission::Router(mac(9)), target].map(FilterElement::Ingress);
    let own_router = FilterElement::OwnRouter(PortName::of_endpoint(id(4, 8)), mac(8));
    assert_eq!(admitted(0), expected.into_iter().chain([own_router]).collect());
    assert!(admitted(1).is_empty());
}
