//! The peers of the WireGuard device.

use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{Encryption, MemberTunnel, NodeId, TunnelIdentity, TunnelKey};
use swarm_overlay::tunnels::{ObservedPeer, PeerChange, TunnelTarget, peer_changes};

const KEY: TunnelKey = TunnelKey([2; 32]);

fn member(addr: &str, gateway: Option<&str>) -> MemberTunnel {
    let addr = addr.parse().unwrap();
    MemberTunnel {
        identity: TunnelIdentity { key: KEY, addr, nat_gateway: gateway.map(|ip| ip.parse().unwrap()) },
        outer_addr: addr,
        control_addr: addr,
    }
}

fn target(own_gateway: Option<&str>, peer_gateway: Option<&str>) -> TunnelTarget {
    let own = member("10.0.0.1", own_gateway);
    TunnelTarget {
        encryption: Encryption::default(),
        data_path_port: 4789,
        addr: own.outer_addr,
        mtu: 1440,
        own: Some(own),
        peers: [(NodeId::from_random([2; 16]), member("10.0.0.2", peer_gateway))].into(),
        keyless: BTreeMap::new(),
    }
}

fn roamed() -> BTreeMap<TunnelKey, ObservedPeer> {
    let allowed = vec!["10.0.0.2/32".parse().unwrap()];
    [(
        KEY,
        ObservedPeer {
            endpoint: "198.51.100.7:61000".parse().ok(),
            allowed,
            keepalive_s: 0,
            handshake_ms: Some(1),
            received_bytes: 1,
        },
    )]
    .into()
}

#[test]
fn workers_behind_nat_keep_alive_and_meet_in_their_lan() {
    let gateway = Some("203.0.113.9");
    for (own, endpoint, keepalive_s) in [(None, "203.0.113.9:4790", 0), (gateway, "10.0.0.2:4790", 25)] {
        let put = PeerChange::Put {
            key: KEY,
            allowed: "10.0.0.2".parse().ok(),
            endpoint: endpoint.parse().ok(),
            keepalive_s,
        };
        assert_eq!(peer_changes(&target(own, gateway), &BTreeMap::new(), &BTreeSet::new()), [put]);
    }
}

#[test]
fn learned_endpoint_is_replaced_only_by_a_known_one_after_a_failure() {
    let fixed = target(None, None);
    let unreachable = fixed.peers.keys().copied().collect();
    assert_eq!(peer_changes(&target(None, Some("203.0.113.9")), &roamed(), &unreachable), []);
    assert_eq!(peer_changes(&fixed, &roamed(), &BTreeSet::new()), []);
    let reset =
        PeerChange::Put { key: KEY, allowed: None, endpoint: "10.0.0.2:4790".parse().ok(), keepalive_s: 0 };
    assert_eq!(peer_changes(&fixed, &roamed(), &unreachable), [reset]);
}

#[test]
fn key_of_a_removed_node_is_revoked() {
    let alone = TunnelTarget { peers: BTreeMap::new(), ..target(None, None) };
    assert_eq!(peer_changes(&alone, &roamed(), &BTreeSet::new()), [PeerChange::Remove(KEY)]);
}

#[test]
fn gateway_of_the_session_counts_only_if_the_data_path_may_pass_it() {
    let seen_at = "203.0.113.9".parse().unwrap();
    let mut joining = TunnelTarget { own: None, ..target(None, None) };
    assert!(!joining.may_be_behind_nat(seen_at));
    joining.peers.insert(NodeId::from_random([3; 16]), member("198.51.100.7", None));
    assert!(joining.may_be_behind_nat(seen_at));
    assert!(!TunnelTarget { own: target(None, None).own, ..joining }.may_be_behind_nat(seen_at));
}
