//! Tests that a daemon detaches the programs with which earlier releases bypassed the bridges.

use super::two_on_one_network;
use crate::net::{World, must, run};

#[test]
fn programs_of_an_earlier_release_are_detached() {
    let mut world = World::new(2, 1500);
    let (a, _) = two_on_one_network(&mut world);
    let network = *world.assigned.networks.keys().next().unwrap();
    let overlay = world.hosts[0].overlay(network);
    let inside = world.in_sandbox(0, a);
    let port = must(&overlay, "ip -br link show type veth");
    world.hosts[0].restart();
    for device in [port.split('@').next().unwrap(), "vxlan0"] {
        must(&overlay, &format!("tc qdisc add dev {device} ingress"));
        // This stands for a program with outdated maps.
        let filter = "protocol all u32 match u32 0 0 action mirred egress redirect dev lo";
        must(&overlay, &format!("tc filter add dev {device} ingress {filter}"));
    }
    assert!(run(&inside, "ping -c 1 -W 0.1 10.0.1.3").is_err());
    world.apply_all();
    assert!(!must(&overlay, "tc qdisc").contains("ingress"), "a program is left");
    must(&inside, "ping -c 1 -W 60 10.0.1.3");
}
