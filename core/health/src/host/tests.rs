use super::*;
use crate::tests::{codes, node};
use alloc::vec;
use swarm_model::{HostPort, MacAddr, Protocol};

fn healthy() -> HostReading {
    let ip = "10.88.0.1".parse().unwrap();
    let eth0 = Interface {
        name: "eth0".into(),
        is_up: true,
        has_carrier: true,
        is_ours: false,
        is_ipv6_disabled: false,
        refused: vec![],
        gateways: vec![],
        addresses: vec!["10.88.0.1/24".parse().unwrap()],
        routes: vec!["0.0.0.0/0".parse().unwrap(), "10.88.0.0/24".parse().unwrap()],
    };
    HostReading {
        now_ms: 0,
        addresses: NodeAddresses { control: ip, data_path: ip },
        seen_at: Vec::new(),
        interfaces: Some(vec![eth0]),
        probes: Some(vec![]),
        networks: vec![UsedNetwork { name: "my_net".into(), subnets: vec!["10.0.1.0/24".parse().unwrap()] }],
        way_out: WayOut { is_needed: true, is_forwarding: true, has_subnet: true, obstacles: vec![] },
        connections: Some(TrackedConnections { entries: 100, limit: 262_144 }),
        resolvers: vec![Resolver { address: "10.88.0.253".into(), answers: true }],
        clock: Some(Clock { ahead_ms: 12, manager: None }),
        disk: Some(Disk { free_bytes: 5 << 30, all_bytes: 40 << 30, ..Disk::default() }),
        engine_disk: None,
        mounts: None,
        kernel: KernelReading { lacks_encryption: "no ESP".into(), ..KernelReading::default() },
        lost: vec![],
        shadowed: vec![],
        unusable_peers: vec![],
        versions: IpVersions::default(),
    }
}

fn found(read: &HostReading) -> Vec<Finding> {
    HostCheck::default().findings(&node(), read)
}

#[test]
fn healthy_host_has_no_findings() {
    assert_eq!(found(&healthy()), []);
}

#[test]
fn every_finding_names_the_host_and_says_what_to_do() {
    let mut read = healthy();
    read.interfaces = Some(vec![]);
    let (ip, other) = ([10, 88, 0, 1].into(), [10, 88, 0, 2].into());
    read.probes = Some(vec![AddressProbe {
        interface: "eth0".into(),
        mac: MacAddr([2; 6]),
        own: ip,
        others: vec![ProbedNode { node: node(), address: other, is_doubted: false }],
        holders: vec![(ip, MacAddr([4; 6]))],
    }]);
    read.way_out.is_forwarding = false;
    read.way_out.has_subnet = false;
    read.connections = Some(TrackedConnections { entries: 99, limit: 100 });
    read.resolvers = vec![Resolver { address: "10.88.0.253".into(), answers: false }];
    read.clock = Some(Clock { ahead_ms: 7_200_000, manager: None });
    read.disk = Some(Disk::default());
    read.mounts = Some(Mounts { host: "".into(), own: "".into() });
    read.kernel.difference = "no port is left".into();
    read.kernel.encrypted_networks = vec!["secret".into()];
    read.lost = vec![LostInterface {
        sandbox: "web".into(),
        interface: "eth0".into(),
        network: "my_net".into(),
        reason: "its address is taken".into(),
        fix: "Start it again.".into(),
    }];
    read.shadowed = vec![ShadowedPort(HostPort { protocol: Protocol::Tcp, port: 80 }, None)];
    read.unusable_peers = vec![UnusablePeer { node: node(), address: "fd00::2".parse().unwrap() }];
    let all = found(&read);
    assert_eq!(all.len(), 14, "{:?}", codes(&all));
    for finding in &all {
        assert!(finding.what.contains("h1") && finding.what.ends_with('.'), "{finding:?}");
        assert!(finding.breaks.ends_with('.') && !finding.fix.is_empty(), "{finding:?}");
    }
}

#[test]
fn egress_matters_only_while_a_sandbox_needs_it() {
    let mut read = healthy();
    read.way_out.obstacles = vec![Obstacle::NotForwarding { interface: "eth0".into() }];
    assert_eq!(found(&read)[0].object, "eth0");
    read.way_out.is_forwarding = false;
    let all = found(&read);
    assert_eq!((all.len(), all[0].object.as_str()), (1, ""), "one cause is one finding");
    read.way_out.is_needed = false;
    assert_eq!(found(&read), []);
}
