//! Tests the plans of `host upgrade`.

use super::*;
use crate::host::Replica;
use crate::rolling::check_recovery;
use crate::upgrade::{Request, baseline, plan};

fn request<'a>(hosts: &'a [Host], cluster: &'a Cluster) -> Request<'a> {
    Request {
        hosts,
        cluster: Some(cluster),
        packages: &[],
        are_packages_named: false,
        only: &[],
        broken_routes: &[],
    }
}

/// The positions of the hosts that get build 2.
fn order(request: Request<'_>) -> Result<Vec<usize>, Vec<Obstacle>> {
    Ok(plan(&Request { packages: &[package(VERSION, 2)], ..request })?
        .steps
        .iter()
        .map(|step| step.host)
        .collect())
}

fn upgrade(host: &mut Host) {
    host.facts.swarmd.running_build = Some(package(VERSION, 2).package.build);
}

#[test]
fn leader_is_last_and_a_host_with_the_build_is_skipped() {
    let (mut hosts, cluster) = cluster(3, 1);
    upgrade(&mut hosts[1]);
    assert_eq!(order(request(&hosts, &cluster)).unwrap(), [3, 2, 0]);
}

#[test]
fn downgrade_and_a_lost_manager_are_refused() {
    let (hosts, mut cluster) = cluster(3, 0);
    cluster.members[0].version = Version(0, 13, 0);
    cluster.members[2].state = NodeState::Down;
    assert_obstacles(
        order(request(&hosts[..2], &cluster)),
        &["h3: ssh", "downgrade", "h3: this manager is down"],
    );
}

#[test]
fn named_packages_go_back_only_within_a_feature_level() {
    let (hosts, mut cluster) = cluster(1, 0);
    cluster.members[0].version = Version(VERSION.0, VERSION.1, VERSION.2 + 1);
    assert_obstacles(order(request(&hosts, &cluster)), &["downgrade"]);
    assert_eq!(order(Request { are_packages_named: true, ..request(&hosts, &cluster) }).unwrap(), [0]);
    cluster.members[0].version = Version(VERSION.0, VERSION.1 + 1, 0);
    assert_obstacles(
        order(Request { are_packages_named: true, ..request(&hosts, &cluster) }),
        &["downgrade"],
    );
}

#[test]
fn unreached_worker_is_skipped_only_if_the_others_are_named() {
    let (hosts, cluster) = cluster(1, 1);
    assert_obstacles(order(request(&hosts[..1], &cluster)), &["h2: ssh"]);
    assert_eq!(order(Request { only: &["server1".into()], ..request(&hosts[..1], &cluster) }).unwrap(), [0]);
    assert_obstacles(order(Request { only: &["typo".into()], ..request(&hosts, &cluster) }), &["typo"]);
}

#[test]
fn stopped_daemon_is_repaired_first_and_also_without_a_quorum() {
    let (mut hosts, mut cluster) = cluster(3, 1);
    assert_obstacles(order(Request { cluster: None, ..request(&hosts, &cluster) }), &["quorum"]);
    hosts[2].node = None;
    cluster.members[2].state = NodeState::Down;
    assert_eq!(order(request(&hosts, &cluster)).unwrap(), [2, 3, 1, 0]);
    assert_eq!(order(Request { cluster: None, ..request(&hosts, &cluster) }).unwrap()[0], 2);
}

#[test]
fn repeated_upgrade_does_not_skip_the_failure_of_the_first() {
    let (mut hosts, cluster) = cluster(3, 1);
    upgrade(&mut hosts[1]);
    let before = baseline(&hosts[1], ["https://shop.test".into()].into());
    hosts[1].notes.baseline = Some(before.clone());
    assert_eq!(order(request(&hosts, &cluster)).unwrap(), [1, 3, 2, 0]);
    assert_eq!(baseline(&hosts[1], Vec::new()), before);
}

#[test]
fn only_manager_goes_back_only_from_a_version_that_has_never_worked() {
    let (mut hosts, cluster) = cluster(1, 0);
    hosts[0].node = None;
    hosts[0].facts.swarmd.version = Some(Version(0, 13, 0));
    assert_obstacles(order(Request { cluster: None, ..request(&hosts, &cluster) }), &["downgrade", "quorum"]);
    hosts[0].notes.baseline = Some(Baseline { version: Some(VERSION), ..Baseline::default() });
    assert_eq!(order(Request { cluster: None, ..request(&hosts, &cluster) }).unwrap(), [0]);
}

#[test]
fn package_from_before_that_of_another_architecture_is_not_current() {
    let (hosts, cluster) = cluster(1, 0);
    let mut packages = [package(VERSION, 1), package(VERSION, 2)];
    packages[1].package.machine = "aarch64".into();
    packages[1].package.source_time_s += 1;
    assert_obstacles(
        plan(&Request { packages: &packages, ..request(&hosts, &cluster) }),
        &["MACHINE=x86_64"],
    );
}

#[test]
fn manager_has_recovered_only_with_a_session_and_a_current_log() {
    let (hosts, mut cluster) = cluster(3, 0);
    cluster.raft_applied = 9;
    let at =
        |raft_applied| NodeInfo { replica: Some(Replica { raft_applied }), ..hosts[1].node.clone().unwrap() };
    assert_eq!(check_recovery(&Baseline::default(), &cluster, &at(9)), Ok(()));
    assert_eq!(check_recovery(&Baseline::default(), &cluster, &at(8)), Err("its Raft log is not current"));
    assert_eq!(
        check_recovery(&Baseline::default(), &cluster, &NodeInfo { session_manager: String::new(), ..at(9) }),
        Err("it is not Ready")
    );
}
