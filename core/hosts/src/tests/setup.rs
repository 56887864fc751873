//! Tests the plans of `host init` and `host add`.

use super::*;
use crate::setup::{Entry, Plan, Preparation, Request, Roles, common_cluster, plan};

fn planned(hosts: &[Host], cluster: &Cluster, roles: Roles) -> Result<Plan, Vec<Obstacle>> {
    plan(&Request {
        encrypts: None,
        hosts,
        cluster,
        packages: &[package(VERSION, 2)],
        roles,
        interface: None,
    })
}

fn init(hosts: &[Host]) -> Result<Plan, Vec<Obstacle>> {
    planned(hosts, &Cluster::default(), Roles::Automatic)
}

fn networks(plan: &Plan) -> Vec<String> {
    plan.networks.iter().map(|network| crate::outline::listed(network.addresses.values())).collect()
}

#[test]
fn first_three_hosts_become_managers_and_one_of_two() {
    for (count, promoted) in [(1, &[][..]), (2, &[]), (3, &[1, 2]), (5, &[1, 2])] {
        let plan = init(&Vec::from_iter((1..=count).map(empty_host))).unwrap();
        assert_eq!(plan.hosts[&0].entry, Some(Entry::Found));
        assert!(
            plan.hosts.keys().filter(|position| plan.hosts[position].is_promoted).eq(promoted),
            "{count}"
        );
    }
}

#[test]
fn all_obstacles_are_reported_at_once() {
    let old =
        host_with(1, "address eth0 10.0.0.1; kernel 5.10.0; nftables 1.0.2-1ubuntu3; glibc 2.28; free-kib 9");
    let busy = host_with(2, "address eth0 10.0.0.2; hostname H1; listener tcp 7946 serf; machine aarch64");
    let late = Host {
        clock_offset_s: -90,
        ..host_with(3, "address eth0 10.0.0.3; docker swarm-mode; listener tcp 2377 dockerd")
    };
    let expected = [
        "Linux 5.10",
        "nftables 1.0.2",
        "disk",
        "glibc 2.31",
        "7946/tcp",
        "MACHINE=aarch64",
        "swarm mode",
        "90 s",
        "NAME=root@server2",
    ];
    assert_obstacles(init(&[old, busy, late]), &expected);
}

#[test]
fn docker_is_not_started_if_its_bridge_would_cut_off_ssh() {
    let report = "address eth0 10.0.0.1; routed-client 172.17.4.4; docker default-bridge";
    assert_obstacles(init(&[host_with(1, report)]), &[]);
    assert_obstacles(init(&[host_with(1, &format!("{report}; docker stopped"))]), &["cut off ssh"]);
}

#[test]
fn private_network_comes_first_and_floating_addresses_are_avoided() {
    let hosts = [1, 2].map(|n| host_with(n, &format!("address eth0 10.19.0.{n}; address eth0 203.0.113.{n}; address eth1 10.114.0.{n}; default-source 203.0.113.{n}")));
    let plan = init(&hosts).unwrap();
    assert_eq!(
        networks(&plan),
        ["10.114.0.1, 10.114.0.2", "10.19.0.1, 10.19.0.2", "203.0.113.1, 203.0.113.2"]
    );
    assert!(plan.outline(&hosts).warnings.is_empty());

    let hosts = [
        empty_host(1),
        host_with(2, "address eth0 203.0.113.9; address eth0 198.51.100.2; default-source 198.51.100.2"),
    ];
    let plan = init(&hosts).unwrap();
    assert_eq!(networks(&plan), ["203.0.113.1, 198.51.100.2"]);
    assert!(plan.networks[0].is_encrypted(&plan.staying));
}

#[test]
fn identical_nat_addresses_are_never_used() {
    assert_obstacles(
        init(&[1, 2].map(|n| host_with(n, "address eth0 10.0.2.15"))),
        &["address 10.0.2.15; connect"],
    );
    let hosts = [1, 2].map(|n| host_with(n, &format!("address eth0 10.0.2.15; address eth1 192.168.56.{n}")));
    assert_eq!(networks(&init(&hosts).unwrap()), ["192.168.56.1, 192.168.56.2"]);
}

#[test]
fn only_a_network_without_any_open_port_is_given_up() {
    let result = |probe: &str, has_passed| ProbeResult {
        from: "h1".into(),
        probe: probe.parse().unwrap(),
        has_passed,
    };
    let verdict = |tcp, udp| {
        ProbeVerdict::of(
            &[result("10.0.0.2:2377/tcp", tcp), result("10.0.0.2:4789/udp", udp)],
            &[empty_host(2)],
        )
    };
    assert_eq!(verdict(true, true), ProbeVerdict::Connected);
    assert!(matches!(verdict(false, false), ProbeVerdict::Apart(_)));
    let ProbeVerdict::Blocked(obstacles) = verdict(true, false) else { panic!("not blocked") };
    assert_obstacles::<()>(Err(obstacles), &["h1: cannot reach h2 at 10.0.0.2, port 4789/udp;"]);
}

#[test]
fn repeated_init_plans_only_what_is_missing() {
    let (mut hosts, cluster) = cluster(2, 1);
    hosts.iter_mut().for_each(|host| host.is_given = true);
    let outline = planned(&hosts, &cluster, Roles::Automatic).unwrap().outline(&hosts);
    assert_eq!(outline.steps, [("h3".into(), "become a manager".into())]);
}

#[test]
fn new_host_gets_the_members_build_and_network() {
    let (mut hosts, cluster) = cluster(1, 0);
    hosts.insert(0, empty_host(2));
    let plan = planned(&hosts, &cluster, Roles::Automatic).unwrap();
    let kept = PackageChoice { source: PackageSource::Host(1), ..package(VERSION, 1) };
    assert_eq!(plan.hosts[&0].preparations, [Preparation::Install(kept)]);
    assert_eq!(plan.hosts[&0].entry, Some(Entry::Join));
    assert_eq!(networks(&plan), ["10.0.0.2"]);
}

#[test]
fn reinstalled_manager_replaces_its_record_but_a_namesake_does_not() {
    let (mut hosts, mut cluster) = cluster(3, 0);
    cluster.members[2].state = NodeState::Down;
    cluster.members[2].duties.volumes.insert("shop_data".into());
    hosts[2] = empty_host(3);
    let plan = planned(&hosts, &cluster, Roles::Given(None)).unwrap();
    assert!(plan.hosts[&2].is_promoted && plan.hosts[&2].replaces == cluster.members[2..]);
    assert!(plan.outline(&hosts).warnings[0].contains("shop_data"));
    hosts[2] = Host { given_name: Some("h3".into()), ..empty_host(4) };
    assert_obstacles(planned(&hosts, &cluster, Roles::Given(None)), &["host rm h3"]);
}

#[test]
fn host_that_may_be_in_another_cluster_is_not_touched() {
    let (mut hosts, cluster) = cluster(1, 0);
    hosts.push(Host { is_given: true, ..member_host(2, &member(2, true)) });
    hosts[1].node.as_mut().unwrap().cluster_id = "theirs".into();
    assert!(common_cluster(&hosts).is_err());
    assert_obstacles(planned(&hosts, &cluster, Roles::Given(None)), &["another cluster"]);
    hosts[1].node = None;
    assert_obstacles(planned(&hosts, &cluster, Roles::Given(None)), &["not running"]);
}

#[test]
fn interrupted_replacement_keeps_the_role_and_the_labels() {
    let (mut hosts, mut cluster) = cluster(3, 0);
    cluster.members[2].state = NodeState::Down;
    cluster.members[2].labels.insert("db".into(), "true".into());
    hosts[2] = empty_host(3);
    hosts[2].notes.inheritance =
        planned(&hosts, &cluster, Roles::Given(None)).unwrap().hosts[&2].inheritance.clone();
    cluster.members.pop();
    let repeated = &planned(&hosts, &cluster, Roles::Given(None)).unwrap().hosts[&2];
    assert!(repeated.is_promoted && repeated.inheritance.as_ref().unwrap().labels.contains_key("db"));
}

#[test]
fn repeated_command_ends_only_its_own_pause_and_spares_a_needed_worker() {
    let (mut hosts, mut cluster) = cluster(1, 2);
    hosts.iter_mut().for_each(|host| host.is_given = true);
    cluster.members.iter_mut().for_each(|member| member.availability = Availability::Pause);
    cluster.members[1].duties.must_stay_worker = true;
    hosts[2].notes.joins_paused = true;
    let outline = planned(&hosts, &cluster, Roles::Automatic).unwrap().outline(&hosts);
    assert_eq!(outline.steps, [("h3".into(), "begin to take tasks".into())]);
}

#[test]
fn public_network_is_encrypted_and_needs_only_two_ports() {
    let public = |n, report: &str| host_with(n, &format!("address eth0 203.0.113.{n}; {report}"));
    let hosts = [public(1, ""), public(2, "apt; lacks-wireguard")];
    let plan = init(&hosts).unwrap();
    let steps = plan.outline(&hosts).steps;
    assert!(steps.contains(&("h1".into(), "encrypt all traffic between nodes".into())), "{steps:?}");
    assert!(steps.iter().filter(|(_, step)| step.contains("wireguard-go")).map(|(host, _)| host).eq(["h2"]));
    let probes = plan.networks[0].probes(0, &plan.staying);
    assert_eq!(crate::outline::listed(probes), "203.0.113.2:2377/tcp, 203.0.113.2:4790/udp");
    assert_obstacles(init(&[public(1, "listener udp 4790 vpn")]), &["4790/udp"]);

    let plan = init(&[1, 2].map(empty_host)).unwrap();
    assert!(plan.networks.iter().map(|network| network.is_encrypted(&plan.staying)).eq([false, true]));
}

#[test]
fn flag_decides_about_encryption_only_for_a_new_cluster() {
    let hosts = [1, 2].map(|n| host_with(n, &format!("address eth0 203.0.113.{n}")));
    let request = Request {
        hosts: &hosts,
        cluster: &Cluster::default(),
        packages: &[package(VERSION, 2)],
        roles: Roles::Automatic,
        interface: None,
        encrypts: Some(false),
    };
    assert!(plan(&request).unwrap().outline(&hosts).warnings[0].contains("not encrypted"));
    let (hosts, cluster) = cluster(1, 0);
    let request = Request { hosts: &hosts, cluster: &cluster, encrypts: Some(true), ..request };
    assert_obstacles(plan(&request), &["update --encryption on"]);
}

/// The worker h2, which now has only this address.
fn readdressed(hosts: &[Host], address: &str) -> Host {
    let report = format!(
        "address eth1 {address}; swarmd state; swarmd version 0.13.0; firewall ufw; listener udp 4789 the kernel"
    );
    let node = NodeInfo {
        data_path_addr: "10.0.0.2".into(),
        session_manager: String::new(),
        ..hosts[1].node.clone().unwrap()
    };
    Host { node: Some(node), ..host_with(9, &report) }
}

#[test]
fn member_gets_what_it_lacks_only_if_it_is_named() {
    let (mut hosts, cluster) = cluster(1, 0);
    hosts[0].facts =
        host_with(1, "address eth1 10.0.0.1; firewall ufw; firewall-open 22; docker disabled").facts;
    let outline = |hosts: &[Host]| planned(hosts, &cluster, Roles::Automatic).unwrap().outline(hosts);
    assert!(
        outline(&hosts).steps.is_empty() && outline(&hosts).warnings[0].contains("open ports 80 and 443")
    );
    hosts[0].is_given = true;
    assert_eq!(outline(&hosts).steps.len(), 2);
    hosts[0].facts =
        host_with(1, "address eth1 10.0.0.1; firewall ufw; firewall-open 80; firewall-open 443").facts;
    assert_eq!(outline(&hosts), Outline::default(), "the user's own rules count");
}

#[test]
fn member_continues_at_a_new_address_that_the_firewalls_admit() {
    let (mut hosts, mut cluster) = cluster(1, 1);
    hosts[0].facts = host_with(1, "address eth1 10.0.0.1; firewall ufw; firewall-peer 10.0.0.2").facts;
    hosts[1] = readdressed(&hosts, "10.0.0.22");
    assert_obstacles(planned(&hosts, &cluster, Roles::Given(None)), &["may be a copy"]);
    cluster.members[1].state = NodeState::Down;
    let plan = planned(&hosts, &cluster, Roles::Given(None)).unwrap();
    assert_eq!((plan.hosts[&1].new_address, plan.hosts[&1].entry), (Some(ip("10.0.0.22")), None));
    let change =
        FirewallChange::admitting(&plan.networks[0].all_addresses(&plan.staying), &hosts[0]).unwrap();
    assert_eq!((change.open, change.close), ([ip("10.0.0.22")].into(), [ip("10.0.0.2")].into()));
}

#[test]
fn copy_of_a_member_is_reset_and_joins_as_a_new_node() {
    let (mut hosts, cluster) = cluster(1, 1);
    hosts.push(readdressed(&hosts, "10.0.0.3"));
    mark_copies(&mut hosts);
    assert_eq!(Vec::from_iter(hosts.iter().map(|host| host.is_copy)), [false, false, true]);
    assert_obstacles(planned(&hosts, &cluster, Roles::Given(None)), &["also called \"h2\""]);
    hosts[2].given_name = Some("h3".into());
    let plan = planned(&hosts, &cluster, Roles::Given(None)).unwrap();
    assert_eq!(
        (&plan.hosts[&2].preparations[0], plan.hosts[&2].entry),
        (&Preparation::ResetCopy, Some(Entry::Join))
    );
}

#[test]
fn copy_of_a_lost_node_is_not_reset() {
    let (mut hosts, mut cluster) = cluster(1, 1);
    hosts[1] = Host { is_copy: true, given_name: Some("h3".into()), ..readdressed(&hosts, "10.0.0.3") };
    cluster.members[1].state = NodeState::Down;
    assert_obstacles(
        planned(&hosts, &cluster, Roles::Given(None)),
        &["copy of the node \"h2\", which is down"],
    );
}

#[test]
fn docker_from_snap_and_a_bridge_over_a_node_are_obstacles() {
    assert_obstacles(init(&[host_with(1, "address eth0 10.0.0.1; docker snap")]), &["snap"]);
    let host = |n| host_with(n, &format!("address eth0 172.17.9.{n}; docker stopped; docker default-bridge"));
    assert_obstacles(init(&[host(1), host(2)]), &["node at 172.17.9.2", "node at 172.17.9.1"]);
}
