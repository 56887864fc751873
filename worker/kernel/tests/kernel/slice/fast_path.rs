//! Tests that packets bypass the bridges of networks if they may, and that everything works the same if they do not.

use crate::net::{World, must, run};
use swarm_model::{EndpointId, NetworkId};
use swarm_netns::NetNs;
use swarm_overlay::{OverlayNs, PortName};

/// Sandboxes with 10.0.1.2 and 10.0.1.4 on the first host, and one with 10.0.1.3 on the second.
struct Three {
    world: World,
    network: NetworkId,
    endpoints: [EndpointId; 3],
    inside: [NetNs; 3],
}

fn three() -> Three {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24", "fd00:1::/64"], |_| {});
    let placed = [(0, 2), (1, 3), (0, 4)].map(|(host, number)| {
        let sandbox = world.sandbox(host, number);
        let addresses = [format!("10.0.1.{number}/24"), format!("fd00:1::{number}/64")];
        (host, sandbox, world.attach(host, network, sandbox, &addresses.each_ref().map(String::as_str)))
    });
    world.apply_all();
    let inside = placed.map(|(host, sandbox, _)| world.in_sandbox(host, sandbox));
    Three { endpoints: placed.map(|(.., endpoint)| endpoint), world, network, inside }
}

/// Pings from the first sandbox to both others. Returns how many packets bypassed the bridge of its host in the
/// meantime: to the other host, from there, and within the host.
fn ping_others(three: &Three) -> [u64; 3] {
    let counts = || {
        let traffic = three.world.hosts[0].reconciler.fast_path_traffic();
        [traffic.to_other_hosts, traffic.from_other_hosts, traffic.within_host].map(|amount| amount.packets)
    };
    let before = counts();
    for address in ["10.0.1.3", "10.0.1.4", "fd00:1::3", "fd00:1::4"] {
        must(&three.inside[0], &format!("ping -c 2 -i 0.01 -W 60 {address}"));
    }
    let after = counts();
    std::array::from_fn(|way| after[way] - before[way])
}

/// Two pings to each of two addresses. Within the host, requests and answers count.
const ALL: [u64; 3] = [4, 4, 8];

#[test]
fn packets_bypass_the_bridge_unless_it_is_switched_off() {
    let mut three = three();
    assert_eq!(ping_others(&three), ALL);
    three.world.set_fast_path(false);
    three.world.apply_all();
    assert_eq!(ping_others(&three), [0; 3]);
    let overlay = three.world.hosts[0].overlay(three.network);
    assert!(!must(&overlay, "tc qdisc").contains("ingress"), "a program is left");
    three.world.set_fast_path(true);
    three.world.apply_all();
    assert_eq!(ping_others(&three), ALL);
}

#[test]
fn programs_outlive_the_daemon_and_are_repaired_by_the_next_one() {
    let mut three = three();
    three.world.hosts[0].restart();
    three.world.apply_all();
    assert_eq!(three.world.hosts[0].reconciler.counters().steps, 0, "a restarted daemon must change nothing");
    assert_eq!(ping_others(&three), ALL);
    let overlay = three.world.hosts[0].overlay(three.network);
    let port = must(&overlay, "ip -br link show type veth");
    let port = port.split('@').next().unwrap();
    for device in [port, "vxlan0"] {
        must(&overlay, &format!("tc qdisc delete dev {device} ingress"));
        // Without a program, packets take the bridge.
        assert_ne!(ping_others(&three), ALL);
        three.world.hosts[0].restart();
        three.world.apply_all();
        assert_eq!(ping_others(&three), ALL, "after the program of {device} was removed");
    }
}

#[test]
fn an_endpoint_that_moves_to_another_host_is_reached_there() {
    let mut three = three();
    // 10.0.1.3 moves to the first host, and back.
    for (from, to, number, expected) in [(1, 0, 10, [0, 0, 16]), (0, 1, 11, ALL)] {
        let endpoint = three.endpoints[1];
        three.world.hosts[from].sandboxes.iter_mut().for_each(|s| drop(s.interfaces.remove(&endpoint)));
        let mut moved = three.world.assigned.endpoints.remove(&endpoint).unwrap();
        moved.sandbox = three.world.sandbox(to, number);
        moved.node = three.world.hosts[to].node;
        let sandbox = three.world.hosts[to].sandboxes.last_mut().unwrap();
        sandbox.interfaces.insert(endpoint, "eth0".into());
        three.world.assigned.endpoints.insert(endpoint, moved);
        three.world.apply_all();
        assert_eq!(ping_others(&three), expected);
    }
}

#[test]
fn a_network_stays_separate_from_one_with_the_same_addresses() {
    let mut three = three();
    let other = three.world.network(2, &["10.0.1.0/24"], |spec| spec.internal = true);
    let unauthenticated = three.world.sandbox(0, 20);
    three.world.attach(0, other, unauthenticated, &["10.0.1.9/24"]);
    three.world.apply_all();
    let inside = three.world.in_sandbox(0, unauthenticated);
    // It knows the MAC of an endpoint on the first network.
    must(&inside, "ip neigh replace 10.0.1.4 lladdr 02:42:0a:00:01:04 dev eth0");
    assert!(run(&inside, "ping -c 1 -W 0.3 10.0.1.4").is_err());
    assert_eq!(ping_others(&three), ALL);
}

#[test]
fn traffic_counters_include_what_bypassed_the_bridge() {
    let mut three = three();
    let port = PortName::of_endpoint(three.endpoints[2]).to_string();
    for fast_path in [true, false] {
        three.world.set_fast_path(fast_path);
        three.world.apply_all();
        let read = || {
            let reader = three.world.hosts[0].reconciler.counter_reader();
            let counters = reader
                .read(OverlayNs::of(three.network), &three.world.hosts[0].overlay(three.network))
                .unwrap();
            let port = counters.into_iter().find(|one| one.name == port).unwrap();
            (port.received, port.all_sent())
        };
        let (received_before, sent_before) = read();
        must(&three.inside[0], "ping -c 5 -i 0.01 -s 1000 10.0.1.4");
        let (received_after, sent_after) = read();
        // There may be neighbor requests too.
        for (before, after) in [(received_before, received_after), (sent_before, sent_after)] {
            let passed = after.since(before);
            assert!((5..10).contains(&passed.packets) && passed.bytes >= 5 * 1042, "{fast_path}: {passed:?}");
        }
    }
}
