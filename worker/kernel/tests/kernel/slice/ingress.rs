//! Tests that `ingress` carries only connections from routers to target ports.

use super::frames;
use crate::net::{World, eventually, must, run};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;
use swarm_model::{MacAddr, NetworkId, Protocol, PublishedPort, ROUTER_PREFIX, mac_for_ip};
use swarm_netns::NetNs;

/// Every service publishes this port for TCP, and the next one for UDP.
const TCP_TARGET: u16 = 80;
const UDP_TARGET: u16 = 81;
/// How long a packet may take to arrive, and how long the test waits for one that must not.
const ARRIVES: Duration = Duration::from_secs(60);
const IS_DROPPED: Duration = Duration::from_millis(50);

struct Member {
    ns: NetNs,
    ip: [u8; 4],
}

impl Member {
    fn at(&self, port: u16) -> SocketAddr {
        (self.ip, port).into()
    }

    fn mac(&self) -> MacAddr {
        mac_for_ip(self.ip.into())
    }

    /// Waits until the port is free. A child that another test has forked holds a copy of the previous socket until it calls exec.
    fn bind<S: Send>(&self, port: u16, bind: fn(SocketAddr) -> std::io::Result<S>) -> S {
        let mut socket = None;
        eventually("the port is free", || {
            socket = self.ns.run(|| bind(self.at(port))).unwrap().ok();
            socket.is_some()
        });
        socket.unwrap()
    }

    fn connects(&self, to: &Self, port: u16, wait: Duration) -> bool {
        let _listener = to.bind(port, TcpListener::bind);
        self.ns.run(|| TcpStream::connect_timeout(&to.at(port), wait)).unwrap().is_ok()
    }

    /// True if a datagram arrives, whether or not a reply could return.
    fn delivers(&self, to: &Self, port: u16, bytes: usize, wait: Duration) -> bool {
        let receiver = to.bind(port, UdpSocket::bind);
        receiver.set_read_timeout(Some(wait)).unwrap();
        let sender = self.ns.run(|| UdpSocket::bind(self.at(0))).unwrap().unwrap();
        sender.send_to(&vec![0; bytes], to.at(port)).unwrap();
        receiver.recv(&mut [0]).is_ok()
    }

    /// True if a raw frame from this MAC arrives, with a datagram from 10.0.0.5 to the target port of 10.0.0.2.
    fn delivers_as_first_router(&self, mac: MacAddr, to: &Self, wait: Duration) -> bool {
        let receiver = to.bind(UDP_TARGET, UdpSocket::bind);
        receiver.set_read_timeout(Some(wait)).unwrap();
        let ip = "4500 001d 0000 0000 4011 66ca 0a000005 0a000002";
        let frame = format!("{} {mac} 0800 {ip} 9c40 {UDP_TARGET:04x} 0009 0000 00", to.mac());
        self.ns.run(|| frames::send(&frame.replace(':', ""))).unwrap();
        receiver.recv(&mut [0]).is_ok()
    }

    /// Sets the other's MAC, so that the test does not pass only because ARP is dropped.
    fn learn(&self, other: &Self) {
        let ip = other.at(0).ip();
        must(&self.ns, &format!("ip neigh replace {ip} lladdr {} dev eth0", other.mac()));
    }
}

/// Adds an endpoint with the address 10.0.0.`number`, and applies it on all hosts.
fn join(world: &mut World, network: NetworkId, host: usize, number: u8, is_router: bool) -> Member {
    let sandbox = world.sandbox(host, number.into());
    let id = world.attach(host, network, sandbox, &[&format!("10.0.0.{number}/24")]);
    let endpoint = world.assigned.endpoints.get_mut(&id).unwrap();
    if is_router {
        endpoint.name = format!("{ROUTER_PREFIX}{}", endpoint.node.short()).parse().unwrap();
    } else {
        let port =
            |(protocol, target)| PublishedPort { protocol, published: 8000 + u16::from(number), target };
        endpoint.ports = [(Protocol::Tcp, TCP_TARGET), (Protocol::Udp, UDP_TARGET)].map(port).into();
    }
    world.apply_all();
    Member { ns: world.in_sandbox(host, sandbox), ip: [10, 0, 0, number] }
}

fn ingress(world: &mut World) -> NetworkId {
    let network = world.network(1, &["10.0.0.0/24"], |_| {});
    world.assigned.networks.get_mut(&network).unwrap().predefined = true;
    network
}

#[test]
fn only_routers_reach_endpoints_and_only_at_target_ports() {
    let mut world = World::new(2, 1500);
    let network = ingress(&mut world);
    let [service, neighbor, remote] =
        [(0, 2), (0, 3), (1, 4)].map(|(host, number)| join(&mut world, network, host, number, false));
    let routers = [(0, 5), (1, 6)].map(|(host, number)| join(&mut world, network, host, number, true));
    for router in &routers {
        // The service sends first, so it has to find the router by ARP.
        assert!(service.delivers(router, 40_000, 1, ARRIVES));
        assert!(router.connects(&service, TCP_TARGET, ARRIVES));
        for bytes in [1, 4000] {
            assert!(router.delivers(&service, UDP_TARGET, bytes, ARRIVES));
            assert!(!router.delivers(&service, TCP_TARGET, bytes, IS_DROPPED));
        }
        assert!(!router.connects(&service, UDP_TARGET, IS_DROPPED));
        must(&router.ns, "ping -c 1 -W 60 10.0.0.2");
        // An ICMP error from the router arrives.
        let socket = service.ns.run(|| UdpSocket::bind(service.at(0))).unwrap().unwrap();
        socket.set_read_timeout(Some(ARRIVES)).unwrap();
        socket.connect(router.at(9)).and_then(|()| socket.send(&[0])).unwrap();
        assert_eq!(socket.recv(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }
    assert!(routers[0].delivers_as_first_router(routers[0].mac(), &service, ARRIVES));
    for other in [neighbor, remote] {
        other.learn(&service);
        service.learn(&other);
        assert!(!other.connects(&service, TCP_TARGET, IS_DROPPED));
        assert!(!other.delivers(&service, UDP_TARGET, 1, IS_DROPPED));
        assert!(run(&other.ns, "ping -c 1 -W 0.05 10.0.0.2").is_err());
        for mac in [other.mac(), routers[0].mac()] {
            assert!(!other.delivers_as_first_router(mac, &service, IS_DROPPED));
        }
    }
}

#[test]
fn one_host_with_the_filter_isolates_its_endpoints_in_both_directions() {
    let mut world = World::new(2, 1500);
    let network = ingress(&mut world);
    let [filtered, unfiltered] =
        [(0, 2), (1, 3)].map(|(host, number)| join(&mut world, network, host, number, false));
    let router = join(&mut world, network, 1, 4, true);
    // The second host treats `ingress` like any network, as older releases do.
    world.assigned.networks.get_mut(&network).unwrap().predefined = false;
    world.apply(1).unwrap();
    assert!(router.connects(&filtered, TCP_TARGET, ARRIVES));
    for (from, to) in [(&filtered, &unfiltered), (&unfiltered, &filtered)] {
        from.learn(to);
        assert!(!from.delivers(to, UDP_TARGET, 1, IS_DROPPED));
    }
}

#[test]
fn filter_outlives_the_daemon_and_is_repaired() {
    let mut world = World::new(1, 1500);
    let network = ingress(&mut world);
    let [service, router] =
        [(2, false), (3, true)].map(|(number, is_router)| join(&mut world, network, 0, number, is_router));
    world.hosts[0].restart();
    world.apply_all();
    assert_eq!(world.hosts[0].reconciler.counters().steps, 0, "a restarted daemon must change nothing");
    assert!(router.connects(&service, TCP_TARGET, ARRIVES) && !router.connects(&service, 22, IS_DROPPED));
    let (overlay, mac) = (world.hosts[0].overlay(network), service.mac().to_string());
    must(&overlay, &format!("nft add element bridge swarmd routers {{ {mac} }}"));
    eventually("the false router is removed", || {
        !must(&overlay, "nft list set bridge swarmd routers").contains(&mac)
    });
}
