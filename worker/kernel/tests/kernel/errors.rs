//! Tests that an operation that fails is explained, changes nothing, and does not block others.

use crate::net::{self, World, eventually, must};
use swarm_netns::NetNs;

#[test]
fn a_foreign_vxlan_with_our_vni_is_reported_and_kept() {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let a = world.sandbox(0, 1);
    world.attach(0, network, a, &["10.0.1.2/24"]);
    net::foreign_vxlan(&world, 4097);
    let error = world.apply(0).unwrap_err().to_string();
    assert!(error.contains("VNI 4097") && error.contains("4789") && error.contains("--opt vni="), "{error}");
    assert!(must(&world.hosts[0].ns, "ip -br link").contains("foreign"));
    // The packets of the foreign device still arrive, although they have the VNI of a network that this host should have.
    let before = net::received(&world.hosts[0].ns, "foreign");
    must(&world.hosts[1].ns, "ping -c 3 -i 0.01 -W 60 10.9.9.1");
    assert!(net::received(&world.hosts[0].ns, "foreign") >= before + 3);
    let last_error = || world.hosts[0].reconciler.counters().last_error;
    assert!(
        last_error().is_some_and(|error| error.contains("network net1") && error.contains("VNI 4097")),
        "{:?}",
        last_error()
    );
    // The reconciler tries again without a new request.
    must(&world.hosts[0].ns, "ip link delete foreign");
    eventually("the network comes up", || {
        net::run(&world.hosts[0].overlay(network), "ip link show vxlan0").is_ok_and(|s| s.contains("UP"))
    });
    eventually("no error is reported any more", || last_error().is_none());
}

#[test]
fn an_interface_name_in_use_fails_only_that_sandbox() {
    let mut world = World::new(1, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let (a, b) = (world.sandbox(0, 1), world.sandbox(0, 2));
    must(&world.in_sandbox(0, a), "ip link add eth0 type bridge");
    world.attach(0, network, a, &["10.0.1.2/24"]);
    world.attach(0, network, b, &["10.0.1.3/24"]);
    let desired = world.desired(0);
    let (of_a, of_b) = world.hosts[0].block_on(|r| async move {
        let (of_a, of_b) = (r.submit(desired.clone()), r.submit(desired));
        (of_a.wait_for(a).await, of_b.wait_for(b).await)
    });
    let error = of_a.unwrap_err().to_string();
    assert!(error.contains("eth0") && error.contains("--ifname"), "{error}");
    of_b.unwrap();
    must(&world.in_sandbox(0, b), "ping -c 1 -W 60 10.0.1.3");
    assert!(
        must(&world.in_sandbox(0, a), "ip -d link show eth0").contains("bridge"),
        "the existing interface must be kept"
    );
}

#[test]
fn a_missing_sandbox_does_not_block_others() {
    let mut world = World::new(1, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let (a, b) = (world.sandbox(0, 1), world.sandbox(0, 2));
    world.attach(0, network, a, &["10.0.1.2/24"]);
    swarm_netns::remove(std::path::Path::new(&*world.hosts[0].sandboxes[0].netns)).unwrap();
    let error = world.apply(0).unwrap_err().to_string();
    assert!(error.contains("no network namespace"), "{error}");
    world.attach(0, network, b, &["10.0.1.3/24"]);
    let desired = world.desired(0);
    world.hosts[0].block_on(|r| async move { r.submit(desired).wait_for(b).await }).unwrap();
    must(&world.in_sandbox(0, b), "ping -c 1 -W 60 10.0.1.3");
}

#[test]
fn objects_of_other_programs_are_not_changed() {
    let mut world = World::new(1, 1500);
    let host: NetNs = world.hosts[0].ns.clone();
    must(&host, "ip link add gw-other type bridge");
    must(&host, "ip link add other0 up type bridge");
    must(&host, "nft add table inet other");
    let network = world.network(1, &["10.0.1.0/24"], |_| {});
    let a = world.sandbox(0, 1);
    world.attach(0, network, a, &["10.0.1.2/24"]);
    world.apply_all();
    world.hosts[0].block_on(|r| async move { r.teardown_all().await }).unwrap();
    let links = must(&host, "ip -br link");
    assert!(links.contains("gw-other") && links.contains("other0"), "{links}");
    assert_eq!(must(&host, "nft list tables").trim(), "table inet other");
}
