//! Tests that facts about the host are read, and followed when they change.

use crate::net::{self, World, must};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::Arc;
use swarm_kernel::{DataPathSource, FactsWatch};
use swarm_overlay::HostFacts;
use tokio::time::timeout;

fn source(addr: IpAddr) -> DataPathSource {
    DataPathSource { addr, is_translated: false }
}

#[test]
fn facts_follow_the_mtu_and_find_a_free_gateway_subnet() {
    let world = World::new(1, 1450);
    let host = &world.hosts[0];
    must(&host.ns, "ip address add 172.18.9.1/24 dev eth0");
    let (node, addr, ns) = (host.node, host.addr, host.ns.clone());
    host.block_on(move |_| async move {
        let mut watch = FactsWatch::start(node, source(addr), None).await.unwrap();
        let first = watch.facts.borrow_and_update().clone();
        let gateway = Some("172.19.0.1/16".parse().unwrap());
        // This test works with and without ESP.
        let lacks_esp = first.lacks_esp.clone();
        let expected = HostFacts {
            node,
            data_path_addr: addr,
            underlay_mtu: 1450,
            smaller_mtus: Arc::default(),
            outside_mtu: 1450,
            lacks_esp,
            gateway_cidr: gateway,
            interfaces: Arc::new([net::index_of(&ns, "eth0")].into()),
        };
        assert_eq!(first, expected, "172.18 is in use on this host");
        must(&ns, "ip link set eth0 mtu 1400");
        timeout(net::DEADLINE, watch.facts.wait_for(|f| f.underlay_mtu == 1400)).await.unwrap().unwrap();
        // Changes that do not affect the facts are not reported.
        watch.facts.borrow_and_update();
        must(&ns, "ip link add other0 type bridge");
        must(&ns, "ip link set eth0 mtu 1300");
        timeout(net::DEADLINE, watch.facts.changed()).await.unwrap().unwrap();
        assert_eq!(watch.facts.borrow().underlay_mtu, 1300);
        // If an interface or a network takes the gateway's subnet, the gateway moves to a free one.
        must(&ns, "ip address add 172.19.0.1/16 dev other0");
        must(&ns, "ip link set other0 up");
        watch.networks.send_replace(vec!["172.20.5.0/24".parse().unwrap()]);
        let free = Some("172.21.0.1/16".parse().unwrap());
        timeout(net::DEADLINE, watch.facts.wait_for(|f| f.gateway_cidr == free)).await.unwrap().unwrap();
        // The data-path address may change while everything runs.
        let second = "172.18.9.1".parse().unwrap();
        watch.data_path.send_replace(source(second));
        let moved = watch.facts.wait_for(|f| f.data_path_addr == second);
        timeout(net::DEADLINE, moved).await.unwrap().unwrap();
    });
}

#[test]
fn every_next_hop_of_a_route_counts() {
    let world = World::new(1, 1500);
    let host = &world.hosts[0];
    must(&host.ns, "ip link add u0 mtu 1400 type veth peer name u1");
    must(&host.ns, "ip address add 198.51.100.1/24 dev u0");
    must(&host.ns, "ip link set u1 up");
    must(&host.ns, "ip link set u0 up");
    let hops = "nexthop via 192.0.2.254 nexthop via 198.51.100.9";
    must(&host.ns, &format!("ip route replace default {hops}"));
    must(&host.ns, &format!("ip route add 172.16.0.0/12 {hops}"));
    let (node, addr) = (host.node, host.addr);
    host.block_on(move |_| async move {
        let watch = FactsWatch::start(node, source(addr), None).await.unwrap();
        let facts = watch.facts.borrow().clone();
        assert_eq!(facts.gateway_cidr, Some("198.18.0.1/16".parse().unwrap()), "172.16.0.0/12 is in use");
        assert_eq!((facts.underlay_mtu, facts.outside_mtu), (1500, 1400));
    });
}

/// Tested with and without TCP timestamps, because these take up a part of each segment.
#[test]
fn a_tcp_connection_reveals_the_peers_mtu() {
    let world = World::new(2, 9000);
    let [one, other] = [&world.hosts[0].ns, &world.hosts[1].ns];
    let listener = other.run(|| TcpListener::bind("0.0.0.0:7946")).unwrap().unwrap();
    let revealed_mtu = || {
        let stream = one.run(|| TcpStream::connect("192.0.2.2:7946")).unwrap().unwrap();
        drop(listener.accept().unwrap());
        // The IPv4 header has 20 bytes.
        swarm_netns::largest_payload(&stream).unwrap() + 20
    };
    for timestamps in ["1", "0"] {
        must(one, &format!("sysctl -qw net.ipv4.tcp_timestamps={timestamps}"));
        for mtu in [1500, 9000, 1400] {
            must(other, &format!("ip link set eth0 mtu {mtu}"));
            assert_eq!(revealed_mtu(), mtu, "timestamps {timestamps}");
        }
    }
}
