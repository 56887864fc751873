use super::*;
use crate::tests::{codes, node};
use alloc::vec;
use swarm_model::{Id, Protocol, SandboxId};

pub(super) fn healthy() -> SandboxReading {
    let interface = |name: &str, address: &str, route: &str| Interface {
        name: name.into(),
        is_up: true,
        has_carrier: true,
        is_ours: true,
        is_ipv6_disabled: false,
        refused: vec![],
        gateways: vec![],
        addresses: vec![address.parse().unwrap()],
        routes: vec![route.parse().unwrap()],
    };
    SandboxReading {
        now_ms: 1_000_000,
        age_ms: 1_000_000,
        name: "web".into(),
        is_container: false,
        name_servers: Some(vec!["127.0.0.11".parse().unwrap()]),
        given: vec![GivenInterface {
            name: "eth0".into(),
            network: "my_net".into(),
            addresses: vec!["10.0.1.5/24".parse().unwrap()],
        }],
        foreign: vec![],
        interfaces: vec![
            interface("eth0", "10.0.1.5/24", "10.0.1.0/24"),
            interface("out0", "172.18.0.2/16", "0.0.0.0/0"),
        ],
        needs_default_route: true,
        ports: vec![PublishedPort { protocol: Protocol::Tcp, published: 8080, target: 80 }],
        reached_at: vec!["172.18.0.2".parse().unwrap()],
        listeners: vec![Listener { protocol: Protocol::Tcp, address: "0.0.0.0:80".parse().unwrap() }],
        ipv6_only: BTreeSet::new(),
        damaged: DamagedPackets::default(),
    }
}

fn id(number: u8) -> SandboxId {
    Id::from_random([number; 16])
}

#[test]
fn healthy_sandbox_has_no_findings() {
    let mut checks = SandboxChecks::default();
    checks.choose(&[id(1)], 1);
    for now_ms in [1_000_000, 1_005_000] {
        checks.add(&node(), id(1), &SandboxReading { now_ms, ..healthy() });
    }
    assert_eq!((checks.findings(), checks.pending()), (vec![], 0));
}

#[test]
fn sandboxes_take_turns_and_new_findings_are_confirmed_first() {
    let (mut checks, all) = (SandboxChecks::default(), [id(1), id(2), id(3)]);
    let unhealthy = |now_ms| SandboxReading {
        now_ms,
        name_servers: Some(vec!["192.0.2.1".parse().unwrap()]),
        ..healthy()
    };
    assert_eq!(checks.choose(&all, 2), [id(1), id(2)]);
    checks.add(&node(), id(1), &SandboxReading { now_ms: 1, ..healthy() });
    checks.add(&node(), id(2), &unhealthy(1));
    assert_eq!((checks.findings(), checks.pending()), (vec![], 1));
    assert_eq!(checks.choose(&all, 2), [id(2), id(3)]);
    checks.add(&node(), id(2), &unhealthy(2));
    assert_eq!(codes(&checks.findings()), ["resolv-conf"]);
    assert_eq!(checks.choose(&all, 1), [id(3)]);
    assert_eq!(checks.choose(&[id(1)], 9), [id(1)]);
    assert!(checks.findings().is_empty(), "the sandbox is gone");
}
