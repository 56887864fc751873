//! Tests that the steps lead from any observed state to any desired one, and that no step is left to do afterwards.

use proptest::collection::{btree_map, btree_set};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use swarm_model::{Id, MacAddr, MacvlanMode, Parent, Vni};
use swarm_overlay::policy::{PolicyElement, RuleId};
use swarm_overlay::*;

fn scopes() -> [Scope; 3] {
    let overlay = |n| Scope::Overlay(OverlayNs::of(Id::from_random([n; 16])));
    [Scope::Gateway, overlay(1), overlay(200)]
}

fn mac() -> impl Strategy<Value = MacAddr> {
    (1u8..6).prop_map(|n| MacAddr([2, 0x42, 10, 0, 0, n]))
}

fn ip() -> impl Strategy<Value = IpAddr> {
    prop_oneof![
        (1u8..6).prop_map(|n| IpAddr::from([10, 0, 0, n])),
        (1u16..4).prop_map(|n| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, n])),
    ]
}

fn net() -> impl Strategy<Value = ipnet::IpNet> {
    ip().prop_map(|ip| ipnet::IpNet::new(ip, if ip.is_ipv4() { 24 } else { 64 }).expect("a prefix"))
}

fn port_name() -> impl Strategy<Value = PortName> {
    (1u8..5).prop_map(|n| PortName::of_endpoint(Id::from_random([n; 16])))
}

/// Whether a generated port may differ from what swarmd would set up.
#[derive(Clone, Copy, PartialEq)]
enum Damage {
    None,
    Possible,
}

fn link(damage: Damage) -> impl Strategy<Value = PortLink> {
    let yes = move || match damage {
        Damage::None => Just(true).boxed(),
        Damage::Possible => any::<bool>().boxed(),
    };
    let sandbox = if damage == Damage::None { 1u8..3 } else { 0u8..3 };
    ((sandbox, 0u8..3, 0u8..3), mac(), (0u32..2, 0u32..2), (yes(), yes(), yes(), yes())).prop_map(
        // `s` numbers the sandbox, `i` its interface, and `on` the macvlan parent. For `s` and `on`, 0 means none.
        |((s, i, on), mac, (mtu, host_mtu), (plugged, up, isolated, hairpin))| {
            let sandbox: Arc<str> = if s == 0 { Arc::from("") } else { format!("/run/sb-{s}").into() };
            PortLink {
                inside: Inside { sandbox, ifname: format!("eth{i}").into() },
                mac,
                mtu: 1450 + mtu,
                host_mtu: 1450 + host_mtu,
                plugged,
                up,
                isolated,
                hairpin,
                tap: (i == 2).then(|| Arc::from("vm1")),
                parent: (on > 0).then(|| Parent { ifname: format!("eth{on}"), mode: MacvlanMode::Bridge }),
            }
        },
    )
}

fn port(damage: Damage) -> impl Strategy<Value = Arc<Port>> {
    let route = (net(), proptest::option::of(ip())).prop_map(|(to, via)| Route { to: to.trunc(), via });
    let one_per_destination = |all: std::collections::BTreeSet<Route>| {
        let by_target: BTreeMap<_, _> = all.into_iter().map(|r| (r.to, r)).collect();
        by_target.into_values().collect()
    };
    (
        link(damage),
        btree_set(net(), 0..3),
        btree_set(route, 0..3).prop_map(one_per_destination),
        btree_set(ip(), 0..3),
    )
        .prop_map(|(link, addresses, routes, allowed)| Arc::new(Port { link, addresses, routes, allowed }))
}

fn vxlan() -> impl Strategy<Value = Vxlan> {
    (1u32..3, 0u8..2, 0u32..2, any::<(bool, bool, bool)>()).prop_map(
        |(vni, local, mtu, (nolearning, up, on_bridge))| Vxlan {
            vni: Vni::new(vni).expect("a VNI"),
            port: 4789,
            local: IpAddr::from([192, 0, 2, local]),
            nolearning,
            mtu: 1450 + mtu,
            up,
            on_bridge,
        },
    )
}

fn bridge() -> impl Strategy<Value = Bridge> {
    (0u32..2, any::<(bool, bool)>(), any::<bool>(), mac()).prop_map(|(mtu, (up, tuned), gateway, mac)| {
        Bridge {
            mtu: 1450 + mtu,
            up,
            tuned,
            mac,
            address: gateway.then(|| "172.18.0.1/16".parse().expect("a subnet")),
        }
    })
}

/// The elements of the filter, if the network is `ingress`.
fn admitted() -> impl Strategy<Value = Option<std::collections::BTreeSet<Admission>>> {
    let target = swarm_model::HostPort { protocol: swarm_model::Protocol::Tcp, port: 80 };
    let one = prop_oneof![
        mac().prop_map(Admission::Router),
        mac().prop_map(move |mac| Admission::Target(mac, target))
    ];
    proptest::option::of(btree_set(one, 0..3))
}

/// A filter and its elements.
fn filter() -> impl Strategy<Value = (Option<Filter>, FilterElements)> {
    let caller =
        |(receiver, mac, rule)| PolicyElement::Caller { receiver, mac, port: None, rule: RuleId(rule) };
    let element = prop_oneof![
        port_name().prop_map(PolicyElement::Protected),
        port_name().prop_map(PolicyElement::Enforced),
        (port_name(), mac(), 1u32..3).prop_map(caller)
    ];
    prop_oneof![
        admitted().prop_map(|admitted| (
            admitted.as_ref().map(|_| Filter::Ingress),
            admitted.into_iter().flatten().map(FilterElement::Ingress).collect()
        )),
        btree_set(element.prop_map(FilterElement::Policy), 1..4)
            .prop_map(|all| (Some(Filter::Policy), all.into_iter().collect()))
    ]
}

/// Any state that a kernel can have.
fn seen() -> impl Strategy<Value = Segment> {
    let fdb = (proptest::option::of(ip()), any::<bool>())
        .prop_filter("in neither table", |(vtep, bridged)| vtep.is_some() || *bridged)
        .prop_map(|(vtep, bridged)| FdbEntry { vtep, bridged });
    let stray = (port_name(), mac(), ip()).prop_map(|(port, mac, ip)| Allowed { port, mac, ip });
    (
        any::<bool>(),
        proptest::option::of(bridge()),
        proptest::option::of(vxlan()),
        proptest::option::of(any::<u32>().prop_map(|of| Rules {
            gateway_settings: None,
            filter: None,
            digest: RulesDigest(of),
        })),
        btree_map(port_name(), port(Damage::Possible), 0..4),
        (btree_set(stray, 0..3), btree_map(mac(), fdb, 0..4), btree_map(ip(), mac(), 0..4)),
        any::<bool>(),
    )
        .prop_map(
            |(namespace, bridge, vxlan, rules, ports, (strays, fdb, neighbours), has_old_programs)| {
                // Some states get a guard that differs from the desired one. The number of neighbors only serves as a coin
                // flip.
                let guard = (neighbours.len() > 2).then(|| Arc::new(esp::Guard::wrong()));
                possible(Segment {
                    namespace,
                    bridge,
                    vxlan,
                    rules,
                    ports,
                    strays,
                    admitted: Default::default(),
                    fdb: fdb.into_iter().collect(),
                    guard,
                    neighbours: neighbours.into_iter().collect(),
                    has_old_programs,
                    forwarding: None,
                })
            },
        )
}

/// Removes objects that cannot exist without another one.
fn possible(mut segment: Segment) -> Segment {
    if !segment.namespace {
        return Segment::default();
    }
    if segment.bridge.is_none() {
        segment.neighbours.clear();
        let not_bridged = |(mac, entry): (&MacAddr, &FdbEntry)| (*mac, FdbEntry { bridged: false, ..*entry });
        segment.fdb = segment.fdb.iter().map(not_bridged).collect();
        segment.vxlan.iter_mut().for_each(|vxlan| vxlan.on_bridge = false);
        segment.ports_mut().for_each(|port| port.link.plugged = false);
    }
    if segment.vxlan.is_none() {
        segment.fdb.clear();
    }
    if segment.rules.is_none() {
        segment.strays.clear();
        segment.ports_mut().for_each(|port| port.allowed.clear());
    }
    let somewhere = segment.fdb.iter().filter(|(_, entry)| entry.vtep.is_some() || entry.bridged);
    segment.fdb = somewhere.map(|(mac, entry)| (*mac, *entry)).collect();
    let of_port = |a: &Allowed| segment.ports.get(&a.port).is_some_and(|p| p.link.mac == a.mac);
    segment.strays = segment.strays.iter().filter(|a| !of_port(a)).copied().collect();
    segment
}

/// Any state that can be desired of this scope.
fn wanted(scope: Scope) -> impl Strategy<Value = Segment> {
    let entries = (btree_map(mac(), ip(), 0..4), btree_map(ip(), mac(), 0..4), filter());
    (bridge(), vxlan(), btree_map(port_name(), port(Damage::None), 0..4), entries, 4789u16..4791).prop_map(
        move |(bridge, vxlan, ports, (fdb, neighbours, filter), data_path_port)| {
            let gateway = scope == Scope::Gateway;
            // Any interface index will do. The port number is reused only because it varies between states.
            let interfaces = Arc::new([u32::from(data_path_port)].into());
            let forwarding = (gateway && !ports.is_empty()).then_some(Forwarding { interfaces, works: true });
            let address = bridge.address.filter(|_| gateway);
            let gateway_settings = address.map(|gateway_cidr| GatewaySettings {
                gateway_cidr,
                vtep: vxlan.local,
                data_path_port,
            });
            let bridged = |(mac, vtep)| (mac, FdbEntry { vtep: Some(vtep), bridged: true });
            let (filter, admitted) = if gateway { Default::default() } else { filter };
            Segment {
                namespace: true,
                rules: Some(Rules::new(scope, gateway_settings, filter)),
                admitted,
                bridge: Some(Bridge { up: true, tuned: true, address, ..bridge }),
                vxlan: (!gateway).then_some(Vxlan { nolearning: true, up: true, on_bridge: true, ..vxlan }),
                ports,
                // The number of entries only serves as a coin flip.
                guard: (gateway && fdb.len() > 1)
                    .then(|| Arc::new(esp::Guard { port: data_path_port, ..esp::Guard::wrong() })),
                strays: std::collections::BTreeSet::new(),
                fdb: fdb.into_iter().filter(|_| !gateway).map(bridged).collect(),
                neighbours: neighbours.into_iter().filter(|_| !gateway).collect(),
                has_old_programs: false,
                forwarding,
            }
        },
    )
}

fn observed() -> impl Strategy<Value = Observed> {
    let broken = || Forwarding { interfaces: Arc::default(), works: false };
    // Only the first scope, the gateway, forwards IP packets. Only networks had programs.
    let gateway = (seen(), any::<bool>()).prop_map(move |(segment, forwards)| Segment {
        has_old_programs: false,
        forwarding: (forwards && segment.namespace).then(broken),
        ..segment
    });
    (gateway, seen(), seen()).prop_map(|(gateway, one, other)| Observed {
        segments: scopes()
            .into_iter()
            .zip([gateway, one, other])
            .filter(|(_, s)| *s != Segment::default())
            .collect(),
    })
}

fn desired() -> impl Strategy<Value = Desired> {
    let [a, b, c] = scopes().map(|scope| proptest::option::of(wanted(scope)));
    [a.boxed(), b.boxed(), c.boxed()].prop_map(|segments| Desired {
        segments: scopes().into_iter().zip(segments).filter_map(|(k, s)| Some((k, Arc::new(s?)))).collect(),
        ..Desired::default()
    })
}

fn run(kernel: &mut Observed, ops: &[Op]) {
    ops.iter().for_each(|op| kernel.apply(op));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn steps_reach_the_desired_state(mut kernel in observed(), desired in desired()) {
        let ops = diff(&kernel, &desired);
        run(&mut kernel, &ops);
        prop_assert_eq!(diff(&kernel, &desired), vec![], "after {:#?}", ops);
        // The gateway's namespace is the host's own and is always there.
        kernel.segments.retain(|_, segment| *segment != Segment { namespace: true, ..Segment::default() });
        prop_assert_eq!(kernel, Observed::matching(&desired));
    }

    #[test]
    fn repeating_steps_does_no_harm(mut kernel in observed(), desired in desired()) {
        let ops = diff(&kernel, &desired);
        run(&mut kernel, &ops);
        let puts = |op: &&Op| !op.act.is_removal() && !matches!(op.act, Act::AddPort(..) | Act::AddVxlan(_) | Act::AddBridge(_));
        let puts: Vec<Op> = ops.iter().filter(puts).cloned().collect();
        run(&mut kernel, &puts);
        prop_assert_eq!(diff(&kernel, &desired), vec![]);
    }

    #[test]
    fn desired_state_needs_no_steps(desired in desired()) {
        prop_assert_eq!(diff(&Observed::matching(&desired), &desired), vec![]);
    }

    #[test]
    fn delta_equals_diff(old in desired(), new in desired()) {
        let mut kernel = Observed::matching(&old);
        let ops = delta(&old, &new);
        prop_assert_eq!(&ops, &diff(&kernel, &new));
        run(&mut kernel, &ops);
        prop_assert_eq!(diff(&kernel, &new), vec![]);
    }

    #[test]
    fn unwanted_objects_are_removed(mut kernel in observed()) {
        let ops = diff(&kernel, &Desired::nothing());
        run(&mut kernel, &ops);
        let left = |(scope, segment): (&Scope, &Segment)| match scope {
            // The gateway's namespace is the host's own.
            Scope::Gateway => segment.bridge.is_some() || !segment.ports.is_empty() || segment.rules.is_some() || segment.forwarding.is_some(),
            Scope::Overlay(_) => *segment != Segment::default(),
            Scope::Macvlan => !segment.ports.is_empty(),
        };
        prop_assert!(!kernel.segments.iter().any(left), "{kernel:#?}");
    }

    #[test]
    fn every_step_prints_a_command(kernel in observed(), desired in desired()) {
        for op in diff(&kernel, &desired) {
            let text = op.to_string();
            prop_assert!(["ip ", "bridge ", "nft ", "sysctl "].iter().any(|c| text.starts_with(c)), "{text}");
        }
    }
}
