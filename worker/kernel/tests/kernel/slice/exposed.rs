//! Tests exposed ports. One end of such a port is in the host's namespace, where other programs can limit its rate. Otherwise these ports
//! work like all others.

use super::spoofing::assert_forged_frames_are_dropped;
use crate::net::{World, eventually, must, run};
use std::net::UdpSocket;
use std::time::Duration;
use swarm_model::NetworkId;
use swarm_netns::NetNs;

/// The rate limit that another program has set on the host end.
const LIMIT: &str = "root tbf rate 8mbit burst 100kb latency 25ms";

struct Exposed {
    world: World,
    network: NetworkId,
    /// With 10.0.1.2, on the first host.
    inside: NetNs,
    /// With 10.0.1.3, on the same host.
    neighbour: NetNs,
    /// The name of the exposed port's host end. The interface on the network's bridge has the same name.
    end: String,
}

/// A sandbox with an exposed port, another one on the same host, and one with 10.0.1.4 on the second host.
fn exposed() -> Exposed {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24", "fd00:1::/64"], |_| {});
    let (a, b, c) = (world.sandbox(0, 1), world.sandbox(0, 2), world.sandbox(1, 3));
    let endpoint = world.attach(0, network, a, &["10.0.1.2/24", "fd00:1::2/64"]);
    world.attach(0, network, b, &["10.0.1.3/24", "fd00:1::3/64"]);
    world.attach(1, network, c, &["10.0.1.4/24", "fd00:1::4/64"]);
    let end = world.expose(0, endpoint);
    world.apply_all();
    let (inside, neighbour) = (world.in_sandbox(0, a), world.in_sandbox(0, b));
    must(&world.hosts[0].ns, &format!("tc qdisc add dev {end} {LIMIT}"));
    Exposed { world, network, inside, neighbour, end }
}

impl Exposed {
    fn host(&self) -> &NetNs {
        &self.world.hosts[0].ns
    }

    fn is_limited(&self) -> bool {
        run(self.host(), &format!("tc qdisc show dev {}", self.end)).is_ok_and(|shown| shown.contains("tbf"))
    }

    fn reaches(&self) -> bool {
        ["10.0.1.3", "10.0.1.4", "fd00:1::4"]
            .iter()
            .all(|to| run(&self.inside, &format!("ping -c 1 -W 0.2 {to}")).is_ok())
    }
}

#[test]
fn exposed_port_has_the_networks_mtu_and_checks_senders() {
    let exposed = exposed();
    must(&exposed.inside, "ping -c 1 -W 60 -M do -s 1422 10.0.1.4");
    assert!(run(&exposed.inside, "ping -c 1 -W 1 -M do -s 1423 10.0.1.4").is_err());
    must(&exposed.neighbour, "ping -c 1 -W 60 10.0.1.2");
    assert_forged_frames_are_dropped(&exposed.inside, &exposed.neighbour);
    assert_eq!(exposed.world.hosts[0].reconciler.counters().repairs, 0);
}

#[test]
fn exposed_port_is_repaired_and_keeps_what_others_have_set() {
    let exposed = exposed();
    let (overlay, end) = (exposed.world.hosts[0].overlay(exposed.network), &exposed.end);
    let repairs = || exposed.world.hosts[0].reconciler.counters().repairs;
    let on_host = [
        format!("ip link set {end} down"),
        format!("ip link set {end} mtu 1000"),
        format!("ip link set {end} arp on"),
        format!("ip link set {end} name other"),
    ];
    let on_bridge = [
        format!("ip link delete {end}"),
        format!("ip link set {end} nomaster"),
        format!("ip link set {end} down"),
        "ip link delete br0".into(),
    ];
    let damages = on_host.iter().map(|damage| (exposed.host(), damage));
    for (ns, damage) in damages.chain(on_bridge.iter().map(|damage| (&overlay, damage))) {
        let before = repairs();
        must(ns, damage);
        eventually(damage, || repairs() > before && exposed.reaches());
        assert!(exposed.is_limited(), "{damage}");
    }
    // If the host end itself is deleted, a new veth pair is created, and the limit is lost.
    must(exposed.host(), &format!("ip link delete {end}"));
    eventually("a new veth pair connects the sandbox", || exposed.reaches() && !exposed.is_limited());
}

#[test]
fn exposed_port_survives_a_restart_and_leaves_nothing_behind() {
    let mut exposed = exposed();
    exposed.world.hosts[0].restart();
    exposed.world.apply_all();
    let adopted = exposed.world.hosts[0].reconciler.counters();
    assert_eq!((adopted.steps, adopted.last_error), (0, None), "a restarted daemon must change nothing");
    assert!(exposed.is_limited() && exposed.reaches());
    // A daemon that was killed while it created the port has left a host end without a port on the bridge.
    exposed.world.hosts[0].restart();
    must(&exposed.world.hosts[0].overlay(exposed.network), &format!("ip link delete {}", exposed.end));
    exposed.world.hosts[0].sandboxes[0].interfaces.clear();
    exposed.world.apply(0).unwrap();
    assert!(!must(exposed.host(), "ip -br link").contains("sw-"));
    assert!(!must(&exposed.inside, "ip -br link").contains("eth0"));
}

#[test]
fn removed_exposed_port_is_gone_from_the_host() {
    for node_leaves in [false, true] {
        let mut exposed = exposed();
        if node_leaves {
            exposed.world.hosts[0].block_on(|r| async move { r.teardown_all().await }).unwrap();
        } else {
            exposed.world.hosts[0].sandboxes[0].interfaces.clear();
            exposed.world.apply(0).unwrap();
        }
        assert!(!must(exposed.host(), "ip -br link").contains("sw-"), "node leaves: {node_leaves}");
        assert!(!must(&exposed.inside, "ip -br link").contains("eth0"), "node leaves: {node_leaves}");
    }
}

/// The kernel gives broadcast frames to the host too.
#[test]
fn host_hears_nothing_from_an_exposed_port() {
    let exposed = exposed();
    let host = exposed.host().run(|| UdpSocket::bind("0.0.0.0:7000")).unwrap().unwrap();
    host.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
    let inside = exposed.inside.run(|| UdpSocket::bind("10.0.1.2:0")).unwrap().unwrap();
    inside.set_broadcast(true).unwrap();
    // Some distributions set the loose mode (2) on new interfaces.
    for mode in ["1", "2"] {
        must(exposed.host(), &format!("sysctl -w net.ipv4.conf.{}.rp_filter={mode}", exposed.end));
        inside.send_to(b"hello", "10.0.1.255:7000").unwrap();
        assert!(host.recv(&mut [0; 8]).is_err(), "rp_filter {mode}");
    }
    let shown = must(exposed.host(), &format!("ip address show dev {}", exposed.end));
    assert!(shown.contains("NOARP") && !shown.contains("inet"), "{shown}");
}
