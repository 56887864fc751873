//! Hosts and clusters for the tests of the planners.

mod reboot;
mod removal;
mod setup;
mod upgrade;

use crate::package::Format;
use crate::*;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use swarm_model::{Availability, Digest, NodeState, Role};

const VERSION: Version = Version(0, 12, 0);
const SYSTEM: &str = "login root\ncan-use-socket\nmachine x86_64\nkernel 6.1.0-18-amd64\nglibc 2.36\nnftables v1.0.6 (Lester Gooch #5)\napt\n\
                      free-kib 9000000\ndocker running\naddress docker0 172.17.0.1";

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// An empty server `hN`. The lines of `report` are separated by semicolons.
fn host_with(n: usize, report: &str) -> Host {
    Host {
        destination: format!("root@server{n}").parse().unwrap(),
        is_given: true,
        given_name: None,
        facts: format!("{SYSTEM}\nhostname h{n}\n{}", report.replace(';', "\n")).parse().unwrap(),
        node: None,
        kept_package: None,
        notes: Notes::default(),
        clock_offset_s: 0,
        is_copy: false,
    }
}

fn empty_host(n: usize) -> Host {
    host_with(n, &format!("address eth0 203.0.113.{n}; address eth1 10.0.0.{n}"))
}

fn package(version: Version, build: u8) -> PackageChoice {
    let build = Digest::from_hex(&format!("{build:064}")).unwrap();
    let package = Package {
        version,
        source_time_s: 1,
        machine: "x86_64".into(),
        format: Format::Deb,
        glibc: Version(2, 31, 0),
        build,
        digest: build,
    };
    PackageChoice { package, source: PackageSource::File("file".into()) }
}

/// The first host leads. All run build 1.
fn cluster(managers: usize, workers: usize) -> (Vec<Host>, Cluster) {
    let members: Vec<Member> = (1..=managers + workers).map(|n| member(n, n <= managers)).collect();
    let hosts = (1..).zip(&members).map(|(n, member)| member_host(n, member)).collect();
    (hosts, Cluster { id: "ours".into(), members, is_encrypted: Some(false), ..Cluster::default() })
}

fn member(n: usize, is_manager: bool) -> Member {
    let address = ip(&format!("10.0.0.{n}"));
    Member {
        id: format!("id{n}"),
        name: format!("h{n}"),
        address,
        data_address: address,
        state: NodeState::Ready,
        availability: Availability::Active,
        role: if is_manager { Role::Manager } else { Role::Worker },
        voter: is_manager.then_some(Voter {
            address: SocketAddr::new(address, 2377),
            is_reachable: true,
            is_leader: n == 1,
        }),
        version: VERSION,
        labels: Default::default(),
        is_edge: true,
        duties: Duties::default(),
    }
}

fn member_host(n: usize, member: &Member) -> Host {
    let node = NodeInfo {
        membership: Membership::Active,
        id: member.id.clone(),
        cluster_id: "ours".into(),
        hostname: member.name.clone(),
        session_manager: "id1".into(),
        is_manager: member.is_manager(),
        ..NodeInfo::default()
    };
    let kept = package(VERSION, 1).package;
    let mut host =
        Host { is_given: false, node: Some(node), kept_package: Some(kept.clone()), ..empty_host(n) };
    host.facts.swarmd.running_build = Some(kept.build);
    host.facts.swarmd.has_state = true;
    host
}

/// There must be one obstacle for each text, in this order.
#[track_caller]
fn assert_obstacles<P>(planned: Result<P, Vec<Obstacle>>, expected: &[&str]) {
    let found: Vec<String> = planned
        .err()
        .into_iter()
        .flatten()
        .map(|o| format!("{}: {}; {}", o.subject, o.cause, o.help))
        .collect();
    assert!(
        found.len() == expected.len() && found.iter().zip(expected).all(|(found, text)| found.contains(text)),
        "{found:#?}"
    );
}

#[test]
fn versions_are_compared_as_numbers() {
    let versions = ["0.9.0", "0.12.0", "v1.0.6", "2.4", "2.36", "5.15.0-91-generic", "20.10.24+dfsg1"]
        .map(|text| text.parse::<Version>().unwrap());
    assert!(versions.is_sorted());
    assert_eq!(
        versions.map(|version| version.to_string()),
        ["0.9.0", "0.12.0", "1.0.6", "2.4", "2.36", "5.15", "20.10.24"]
    );
}
