//! Which names and addresses a node may claim.

use super::*;
use crate::testing::{node_id as id, worker as node};
use std::net::Ipv4Addr;

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 3));

fn honest() -> Claim<'static> {
    Claim { node: id(3), hostname: "h3", addr: HERE, data_path_addr: HERE, is_translated: false, from: HERE }
}

fn judged(claim: Claim<'_>) -> Result<(), String> {
    let nodes = [node(1, NodeState::Ready), node(2, NodeState::Down), node(3, NodeState::Ready)];
    claim.check(None, nodes.iter())
}

fn refused(claim: Claim<'_>, words: &str) {
    let error = judged(claim).expect_err(words);
    assert!(error.contains(words), "{error}");
}

#[test]
fn plausible_claims_are_accepted() {
    judged(honest()).unwrap();
    judged(Claim { hostname: "node-3.example_1.com", from: "::ffff:192.0.2.3".parse().unwrap(), ..honest() })
        .unwrap();
    // The node is behind NAT, or has a separate network for the data path.
    judged(Claim { from: IpAddr::from([198, 51, 100, 1]), ..honest() }).unwrap();
}

#[test]
fn unreachable_kinds_of_addresses_are_refused() {
    for (given, kind) in [
        ("224.0.0.1", "multicast"),
        ("ff02::1", "multicast"),
        ("0.0.0.0", "unspecified"),
        ("::", "unspecified"),
        ("255.255.255.255", "broadcast"),
        ("127.0.0.1", "loopback"),
        ("::1", "loopback"),
        ("fe80::1", "link-local"),
        ("169.254.1.1", "link-local"),
    ] {
        let ip = given.parse().unwrap();
        refused(Claim { data_path_addr: ip, ..honest() }, kind);
        refused(Claim { addr: ip, ..honest() }, kind);
    }
    // Loopback addresses are accepted if the connection comes from one too: then all nodes run on one host.
    let here = IpAddr::from([127, 0, 0, 1]);
    judged(Claim { addr: here, data_path_addr: here, from: here, ..honest() }).unwrap();
}

#[test]
fn data_path_of_another_address_family_is_rejected() {
    let v6 = "fd00::3".parse().unwrap();
    refused(Claim { data_path_addr: v6, ..honest() }, "the nodes of this cluster use IPv4");
    let first = Claim { data_path_addr: v6, ..honest() };
    first.check(None, [node(3, NodeState::Ready), node(4, NodeState::Disconnected)].iter()).unwrap();
}

#[test]
fn data_path_of_a_ready_node_is_refused_unless_connecting_from_it() {
    let taken = IpAddr::from([192, 0, 2, 1]);
    refused(Claim { data_path_addr: taken, ..honest() }, "belongs to node");
    judged(Claim { data_path_addr: taken, from: taken, ..honest() }).unwrap();
    let shared = Claim { data_path_addr: taken, from: taken, is_translated: true, ..honest() };
    refused(shared, "each node needs its own external address");
    judged(Claim { data_path_addr: IpAddr::from([192, 0, 2, 2]), ..honest() }).unwrap();
}

#[test]
fn invalid_host_names_are_refused_unless_on_record() {
    let long = "a".repeat(64);
    for name in ["", "h3 \u{1b}[7mX", "a\nb", "a b", "a..b", ".", "-a", "ü", "h1   Ready", &long] {
        refused(Claim { hostname: name, ..honest() }, "is not a DNS name");
    }
    let before = Node { hostname: "an old name".to_owned(), ..node(3, NodeState::Ready) };
    Claim { hostname: "an old name", ..honest() }.check(Some(&before), std::iter::empty()).unwrap();
}
