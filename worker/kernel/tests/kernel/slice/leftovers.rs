//! Tests that detached endpoints and leftovers of an earlier daemon are removed, and that objects of other programs are kept.

use crate::net::{World, eventually, must};
use swarm_netns::NetNs;
use swarm_overlay::OverlayNs;

#[test]
fn detached_endpoints_leave_nothing_behind() {
    let mut world = World::new(2, 1500);
    let before = must(&world.hosts[0].ns, "ip -br link");
    let (one, two) = (world.network(1, &["10.0.1.0/24"], |_| {}), world.network(2, &["10.0.2.0/24"], |_| {}));
    let a = world.sandbox(0, 1);
    let first = world.attach(0, one, a, &["10.0.1.2/24"]);
    let second = world.attach(0, two, a, &["10.0.2.2/24"]);
    world.apply_all();
    let inside = world.in_sandbox(0, a);
    assert_eq!(listening(&inside), 1, "both networks and the gateway share one socket");
    // The sandbox leaves one of its two networks.
    world.hosts[0].sandboxes[0].interfaces.remove(&first);
    world.assigned.endpoints.remove(&first);
    world.apply(0).unwrap();
    let links = must(&inside, "ip -br link");
    assert!(!links.contains("eth0") && links.contains("eth1") && links.contains("gw0"), "{links}");
    assert_eq!(overlays(&world), 1);
    world.hosts[0].sandboxes[0].interfaces.remove(&second);
    world.assigned.endpoints.remove(&second);
    world.apply(0).unwrap();
    assert_eq!(must(&inside, "ip -br link").lines().count(), 1, "only the loopback is left");
    eventually("nothing listens in the sandbox", || listening(&inside) == 0);
    assert_eq!(overlays(&world), 0);
    world.hosts[0].block_on(|r| async move { r.teardown_all().await }).unwrap();
    let after = || must(&world.hosts[0].ns, "ip -br link");
    eventually("the host looks as before", || after().lines().count() == before.lines().count());
    assert_eq!(must(&world.hosts[0].ns, "nft list ruleset"), "");
}

/// The sockets in a namespace that receive notifications about interfaces, addresses and routes.
fn listening(ns: &NetNs) -> usize {
    const ROUTE: Option<&str> = Some("0");
    // The second column is a socket's netlink protocol, the fourth its multicast groups.
    let sockets = must(ns, "cat /proc/thread-self/net/netlink");
    let columns = sockets.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    columns
        .filter(|c| c.get(1).copied() == ROUTE && c.get(3).is_some_and(|groups| *groups != "00000000"))
        .count()
}

#[test]
fn ports_that_are_deleted_together_take_no_others_with_them() {
    let mut world = World::new(1, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    for number in 0..70 {
        let sandbox = world.sandbox(0, number);
        world.attach(0, network, sandbox, &[&format!("10.0.1.{}/24", number + 2)]);
    }
    world.apply_all();
    let (overlay, host) = (world.hosts[0].overlay(network), world.hosts[0].ns.clone());
    must(&host, "ip link add theirs type veth peer name other");
    let on_bridges = || {
        let listed = [
            must(&overlay, "ip -o link show type veth"),
            must(&host, "ip -o link show master swarm_gwbridge"),
        ];
        listed.map(|links| links.lines().count())
    };
    assert_eq!(on_bridges(), [70, 70]);
    let ended = world.hosts[0].sandboxes.split_off(2);
    world.assigned.endpoints.retain(|_, endpoint| !ended.iter().any(|one| one.id == endpoint.sandbox));
    world.apply_all();
    assert_eq!(on_bridges(), [2, 2]);
    must(&host, "ip link show theirs");
    must(&world.in_sandbox(0, world.hosts[0].sandboxes[0].id), "ping -c 1 -W 60 10.0.1.3");
}

/// The number of networks with a namespace on the first host, without the one that checks the data path.
fn overlays(world: &World) -> usize {
    let files = std::fs::read_dir(world.hosts[0].dir.join("netns")).unwrap().flatten();
    let names = files.filter_map(|file| OverlayNs::from_file_name(&file.file_name().to_string_lossy()));
    names.filter(|name| *name != OverlayNs::PATH_CHECK).count()
}

#[test]
fn leftovers_of_an_earlier_daemon_are_removed() {
    let mut world = World::new(1, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let a = world.sandbox(0, 1);
    let endpoint = world.attach(0, network, a, &["10.0.1.2/24"]);
    world.apply_all();
    world.hosts[0].restart();
    // The endpoint was released while the daemon was stopped.
    world.assigned.endpoints.remove(&endpoint);
    world.hosts[0].sandboxes[0].interfaces.clear();
    world.apply(0).unwrap();
    assert_eq!(overlays(&world), 0);
    assert_eq!(must(&world.in_sandbox(0, a), "ip -br link").lines().count(), 1);
}

#[test]
fn routes_of_the_namespaces_owner_are_kept() {
    let mut world = World::new(1, 1500);
    let network = world.network(1, &["10.0.1.0/24", "10.0.2.0/24"], |_| {});
    let a = world.sandbox(0, 1);
    let inside = world.in_sandbox(0, a);
    for command in [
        "ip link add own0 up type veth peer name own1",
        "ip link set own1 up",
        "ip address add 10.9.9.50/24 dev own0",
        "ip route add default dev own0",
        "ip route add 10.0.2.0/24 dev own0",
        "ip route add default via 10.9.9.1 dev own0 metric 100",
    ] {
        must(&inside, command);
    }
    let before = must(&inside, "ip route show dev own0");
    let endpoint = world.attach(0, network, a, &["10.0.1.2/24"]);
    world.apply_all();
    assert_eq!(must(&inside, "ip route show dev own0"), before, "an attach must keep the owner's routes");
    assert!(must(&inside, "ip route get 192.0.2.9").contains("dev own0"), "the owner's route must be used");
    assert!(
        must(&inside, "ip route show dev gw0").contains("default via 172.18.0.1"),
        "our default route must exist too"
    );
    // A restarted daemon changes nothing.
    world.hosts[0].restart();
    world.apply_all();
    let adopted = world.hosts[0].reconciler.counters();
    assert_eq!((adopted.steps, adopted.last_error), (0, None));
    // The namespace's owner removes its routes and adds them again.
    must(&inside, "ip route del default dev own0 metric 100");
    must(&inside, "ip route del default dev own0");
    assert!(must(&inside, "ip route get 192.0.2.9").contains("dev gw0"));
    must(&inside, "ip route replace default dev own0");
    must(&inside, "ip route add default via 10.9.9.1 dev own0 metric 100");
    assert!(must(&inside, "ip route get 192.0.2.9").contains("dev own0"));
    world.hosts[0].sandboxes[0].interfaces.remove(&endpoint);
    world.assigned.endpoints.remove(&endpoint);
    world.apply(0).unwrap();
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<std::collections::BTreeSet<_>>();
    assert_eq!(
        lines(&must(&inside, "ip route show dev own0")),
        lines(&before),
        "a detach must keep the owner's routes"
    );
    assert!(!must(&inside, "ip -br link").contains("gw0"));
}
