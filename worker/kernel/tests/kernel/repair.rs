//! Tests that manual changes are repaired within two seconds, and that a correct state is left alone.

use crate::net::{DEADLINE, World, eventually, must, run};
use std::time::{Duration, Instant};
use swarm_model::{NetworkId, SandboxId};

const REPAIR: Duration = Duration::from_secs(2);

struct Pair {
    world: World,
    network: NetworkId,
    a: SandboxId,
    repair_limit: Duration,
}

/// Two hosts with one sandbox each, on a network with IPv4 and IPv6.
fn pair() -> Pair {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24", "fd00:1::/64"], |_| {});
    let (a, b) = (world.sandbox(0, 1), world.sandbox(1, 2));
    world.attach(0, network, a, &["10.0.1.2/24", "fd00:1::2/64"]);
    world.attach(1, network, b, &["10.0.1.3/24", "fd00:1::3/64"]);
    world.apply_all();
    Pair { world, network, a, repair_limit: DEADLINE }
}

impl Pair {
    fn reaches(&self) -> bool {
        let a = self.world.in_sandbox(0, self.a);
        ["10.0.1.3", "fd00:1::3", "192.0.2.1"]
            .iter()
            .all(|to| run(&a, &format!("ping -c 1 -W 0.2 {to}")).is_ok())
    }

    fn repairs(&self) -> u64 {
        self.world.hosts[0].reconciler.counters().repairs
    }

    /// The lines of the host's and the overlay's firewalls. They are sorted, because a repair changes the order of tables.
    fn rules(&self) -> Vec<String> {
        let host = &self.world.hosts[0];
        let listings = [&host.ns, &host.overlay(self.network)]
            .map(|ns| must(ns, "nft --stateless --terse list ruleset"));
        let mut lines: Vec<_> = listings.iter().flat_map(|text| text.lines()).map(str::to_owned).collect();
        lines.sort();
        lines
    }

    /// Damages something, and waits until it is repaired and packets pass. They also pass without a firewall, so its rules are compared.
    fn assert_repaired(&self, what: &str, damage: impl FnOnce(&Self)) {
        let before = self.repairs();
        let rules = self.rules();
        damage(self);
        let took = eventually(what, || self.repairs() > before && self.reaches() && self.rules() == rules);
        assert!(took < self.repair_limit, "{what}: repaired only after {took:?}");
    }
}

#[test]
fn manual_changes_are_repaired() {
    check_manual_changes(DEADLINE);
}

#[test]
fn manual_changes_are_repaired_in_time() {
    check_manual_changes(REPAIR);
}

fn check_manual_changes(repair_limit: Duration) {
    let pair = Pair { repair_limit, ..pair() };
    assert!(pair.reaches(), "the first packets must pass");
    let overlay = || pair.world.hosts[0].overlay(pair.network);
    let host = || pair.world.hosts[0].ns.clone();
    let inside = || pair.world.in_sandbox(0, pair.a);
    let port = must(&overlay(), "ip -br link show type veth");
    let port = port.split('@').next().unwrap();
    let in_overlay = |command: String| move |_: &Pair| drop(must(&overlay(), &command));
    for command in [
        "bridge fdb delete 02:42:0a:00:01:03 dev vxlan0 self".into(),
        "bridge fdb delete 02:42:0a:00:01:03 dev vxlan0 master".into(),
        "bridge fdb replace 02:42:0a:00:01:03 dev vxlan0 self dst 192.0.2.77".into(),
        "ip neigh flush dev br0 nud permanent".into(),
        "ip neigh replace 10.0.1.3 dev br0 lladdr 02:00:00:00:00:99 nud permanent".into(),
        "ip link set vxlan0 down".into(),
        "ip link set vxlan0 nomaster".into(),
        "ip link set br0 down".into(),
        "ip link delete vxlan0".into(),
        "ip link delete br0".into(),
        format!("ip link set {port} nomaster"),
        format!("ip link set {port} down"),
        format!("ip link set {port} mtu 1000"),
        format!("ip link delete {port}"),
        "nft flush ruleset".into(),
        "nft flush set bridge swarmd v4".into(),
        "nft flush chain bridge swarmd source".into(),
        "nft insert rule bridge swarmd source drop".into(),
    ] {
        pair.assert_repaired(&command.clone(), in_overlay(command));
    }
    for command in [
        "ip address flush dev eth0",
        "ip address add 10.9.9.9/24 dev eth0",
        "ip link set eth0 down",
        "ip link set eth0 address 02:00:00:00:00:98",
        "ip link set lo down",
        "ip link delete eth0",
        "ip link delete gw0",
        "ip route delete default",
        "ip route delete 10.0.1.0/24",
        "ip -6 route delete fd00:1::/64",
        "ip route flush table main",
        "ip -6 route flush table main",
    ] {
        pair.assert_repaired(command, |_| drop(must(&inside(), command)));
    }
    // The interface is up again before the scope is read, but has lost its routes.
    for interface in ["eth0", "gw0"] {
        pair.assert_repaired(&format!("{interface} down and up"), |_| {
            must(&inside(), &format!("ip link set {interface} down"));
            must(&inside(), &format!("ip link set {interface} up"));
        });
    }
    for command in [
        "ip link delete swarm_gwbridge",
        "nft flush ruleset",
        "nft flush chain inet swarmd leaving",
        "nft delete chain inet swarmd arriving",
        "ip address flush dev swarm_gwbridge",
        "nft delete table ip swarmd-forwarding",
        "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.ip_forward=0",
        "sysctl -qw net.ipv4.conf.swarm_gwbridge.forwarding=0",
    ] {
        pair.assert_repaired(command, |_| drop(must(&host(), command)));
    }
    pair.assert_repaired("eth0 renamed", |_| {
        must(&inside(), "ip link set eth0 down");
        must(&inside(), "ip link set eth0 name other0");
    });
}

/// The module br_netfilter passes bridged packets to the IP firewall of each namespace. Docker loads it, perhaps after swarmd has started.
#[test]
fn overlay_frames_bypass_the_ip_firewall() {
    check_firewall_bypass(DEADLINE);
}

#[test]
fn firewall_bypass_is_repaired_in_time() {
    check_firewall_bypass(REPAIR);
}

fn check_firewall_bypass(repair_limit: Duration) {
    let pair = Pair { repair_limit, ..pair() };
    let overlay = pair.world.hosts[0].overlay(pair.network);
    let reaches_firewall = || {
        let setting = must(&overlay, "sysctl -n net.bridge.bridge-nf-call-iptables");
        let shown = must(&overlay, "ip -d link show br0");
        (setting.trim() == "1", shown.contains("nf_call_iptables 1"))
    };
    assert_eq!(reaches_firewall(), (false, false), "by the namespace's setting, by the bridge's");
    // No event reports either change, so another change triggers the read.
    let trigger = "ip neigh flush dev br0 nud permanent";
    for command in
        ["sysctl -qw net.bridge.bridge-nf-call-iptables=1", "ip link set br0 type bridge nf_call_iptables 1"]
    {
        must(&overlay, command);
        assert_ne!(reaches_firewall(), (false, false), "{command}");
        pair.assert_repaired(command, |_| drop(must(&overlay, trigger)));
        assert_eq!(reaches_firewall(), (false, false), "{command}");
    }
}

/// Interfaces that are created while the setting `default` is off do not forward, whatever the setting `all` is.
#[test]
fn sandboxes_get_out_although_new_interfaces_do_not_forward() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let a = world.sandbox(0, 1);
    world.attach(0, network, a, &["10.0.1.2/24"]);
    must(&world.hosts[0].ns, "sysctl -qw net.ipv4.ip_forward=1");
    must(&world.hosts[0].ns, "sysctl -qw net.ipv4.conf.default.forwarding=0");
    world.apply(0).unwrap();
    must(&world.in_sandbox(0, a), "ping -c 1 -W 60 192.0.2.2");
}

#[test]
fn notifications_before_a_new_target_are_not_lost() {
    check_notifications_before_a_target(DEADLINE, DEADLINE);
}

#[test]
fn notifications_neither_delay_a_new_target_nor_get_lost() {
    check_notifications_before_a_target(Duration::from_millis(10), REPAIR);
}

fn check_notifications_before_a_target(apply_limit: Duration, repair_limit: Duration) {
    let mut pair = pair();
    let b = pair.world.hosts[1].sandboxes[0].id;
    let overlay = pair.world.hosts[0].overlay(pair.network);
    let took = (10..15).map(|number| {
        must(&overlay, &format!("ip link add d{number} type bridge"));
        pair.world.endpoint(1, pair.network, b, &[&format!("10.0.1.{number}/24")]);
        let begun = Instant::now();
        pair.world.apply(0).unwrap();
        begun.elapsed()
    });
    let fastest = took.min().unwrap();
    assert!(fastest < apply_limit, "{fastest:?}");
    pair.world.endpoint(1, pair.network, b, &["10.0.1.20/24"]);
    must(&overlay, "bridge fdb delete 02:42:0a:00:01:03 dev vxlan0 self");
    pair.world.apply(0).unwrap();
    // The pass for the new target may restore the entry, and `repairs` does not count the operations of that pass.
    let is_entry = |line: &str| line.starts_with("02:42:0a:00:01:03") && line.contains("self");
    let is_restored = || must(&overlay, "bridge fdb show dev vxlan0").lines().any(is_entry);
    let took = eventually("damage right before a new target", || is_restored() && pair.reaches());
    assert!(took < repair_limit, "repaired only after {took:?}");
}

#[test]
fn a_second_pass_and_a_restart_change_nothing() {
    check_second_pass_and_restart(DEADLINE);
}

#[test]
fn damage_after_a_restart_is_repaired_in_time() {
    check_second_pass_and_restart(REPAIR);
}

fn check_second_pass_and_restart(repair_limit: Duration) {
    let mut pair = Pair { repair_limit, ..pair() };
    let steps = pair.world.hosts[0].reconciler.counters().steps;
    assert!(steps > 0);
    pair.world.apply(0).unwrap();
    let after = pair.world.hosts[0].reconciler.counters();
    assert_eq!(
        (after.steps, after.repairs),
        (steps, 0),
        "the reconciler must not take its own changes for damage"
    );
    pair.world.hosts[0].restart();
    pair.world.apply(0).unwrap();
    let adopted = pair.world.hosts[0].reconciler.counters();
    assert_eq!((adopted.steps, adopted.last_error), (0, None), "a restarted daemon must change nothing");
    assert_eq!(
        adopted.audits, 4,
        "the gateway, the network, the path check and the macvlan interfaces must be read once each"
    );
    // The restarted daemon still repairs damage.
    pair.assert_repaired("after a restart", |p| {
        drop(must(&p.world.hosts[0].overlay(p.network), "ip neigh flush dev br0 nud permanent"));
    });
}

/// Earlier releases left the route to an address's own subnet to the kernel.
#[test]
fn routes_added_by_the_kernel_are_replaced_by_ours() {
    check_kernel_routes(DEADLINE);
}

#[test]
fn flushed_routes_are_repaired_in_time() {
    check_kernel_routes(REPAIR);
}

fn check_kernel_routes(repair_limit: Duration) {
    let mut pair = Pair { repair_limit, ..pair() };
    pair.world.hosts[0].block_on(|r| async move { r.shutdown().await });
    let inside = pair.world.in_sandbox(0, pair.a);
    for command in [
        "ip address delete 10.0.1.2/24 dev eth0",
        "ip address add 10.0.1.2/24 broadcast 10.0.1.255 dev eth0",
        "ip address delete fd00:1::2/64 dev eth0",
        "ip address add fd00:1::2/64 dev eth0 nodad",
        "ip -6 route delete fd00:1::/64 proto 83",
    ] {
        must(&inside, command);
    }
    assert!(must(&inside, "ip route show 10.0.1.0/24").contains("proto kernel"));
    assert!(pair.reaches());
    pair.world.hosts[0].restart();
    pair.world.apply(0).unwrap();
    let adopted = pair.world.hosts[0].reconciler.counters();
    assert_eq!(
        (adopted.steps, adopted.last_error),
        (2, None),
        "only one route for each family must be added"
    );
    assert!(pair.reaches());
    for family in ["-4", "-6"] {
        pair.assert_repaired(&format!("{family} routes flushed"), |_| {
            drop(must(&inside, &format!("ip {family} route flush table main")))
        });
    }
}

#[test]
fn sandboxes_follow_the_underlay_mtu() {
    let mut pair = pair();
    for (underlay, inner) in [(1400, 1350), (9000, 8950), (1500, 1450)] {
        for host in &mut pair.world.hosts {
            must(&host.ns, &format!("ip link set eth0 mtu {underlay}"));
            host.facts.underlay_mtu = underlay;
        }
        pair.world.apply_all();
        let shown = must(&pair.world.in_sandbox(0, pair.a), "ip link show eth0");
        assert!(shown.contains(&format!("mtu {inner} ")), "{shown}");
        if underlay <= 1500 {
            // The IPv4 and ICMP headers have 28 bytes.
            let size = inner - 28;
            must(&pair.world.in_sandbox(0, pair.a), &format!("ping -c 1 -W 60 -M do -s {size} 10.0.1.3"));
        }
    }
}

#[test]
fn interface_with_ipv6_disabled_keeps_ipv4_and_is_left_alone() {
    let Pair { mut world, a, .. } = pair();
    let inside = world.in_sandbox(0, a);
    must(&inside, "sysctl -qw net.ipv6.conf.all.disable_ipv6=1");
    let second = world.network(2, &["10.0.2.0/24", "fd00:2::/64"], |_| {});
    world.attach(0, second, a, &["10.0.2.2/24", "fd00:2::2/64"]);
    world.apply_all();
    assert_eq!(world.hosts[0].reconciler.counters().failures, 0);
    must(&inside, "ping -c 1 -W 60 10.0.1.3");

    // After a restart, the first pass reads the kernel.
    let steps_after_restart = |world: &mut World| {
        world.hosts[0].restart();
        world.apply_all();
        world.hosts[0].reconciler.counters().steps
    };
    assert_eq!(steps_after_restart(&mut world), 0);
    must(&inside, "sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0");
    assert!(steps_after_restart(&mut world) > 0);
    must(&inside, "ping -c 1 -W 60 fd00:1::3");
}
