//! Tests the plans of `host rm`.

use super::*;
use crate::removal::{Plan, Request, find, plan};
use alloc::collections::{BTreeMap, BTreeSet};

struct Case {
    hosts: Vec<Host>,
    cluster: Cluster,
    context: BTreeMap<SshDestination, String>,
    sites: BTreeMap<String, BTreeSet<IpAddr>>,
    other_losses: Vec<String>,
    is_forced: bool,
}

impl Case {
    fn new(managers: usize, workers: usize) -> Self {
        let (hosts, cluster) = cluster(managers, workers);
        let context = hosts.iter().map(|host| (host.destination.clone(), host.name().into())).collect();
        Self { hosts, cluster, context, sites: BTreeMap::new(), other_losses: Vec::new(), is_forced: false }
    }

    fn remove(&self, reference: &str) -> Result<Plan, Vec<Obstacle>> {
        let Self { hosts, cluster, sites, .. } = self;
        let found = find(reference, &self.context, hosts, cluster);
        assert_eq!(found.len(), 1, "{found:?}");
        plan(&Request {
            leaver: &found[0],
            hosts,
            cluster,
            other_losses: &self.other_losses,
            sites,
            ssh_addresses: &BTreeSet::new(),
            is_forced: self.is_forced,
        })
    }
}

#[test]
fn worker_takes_a_managers_place_only_once() {
    let successor = |managers, workers| {
        Case::new(managers, workers).remove("h1").unwrap().successor.map(|member| member.name)
    };
    assert_eq!(
        [successor(3, 1), successor(1, 1), successor(4, 1)],
        [Some("h4".into()), Some("h2".into()), None]
    );
}

#[test]
fn force_gives_up_neither_the_quorum_nor_the_last_way_in() {
    let forced = |managers| Case { is_forced: true, ..Case::new(managers, 0) };
    assert_obstacles(forced(1).remove("h1"), &["last manager"]);
    let mut case = forced(3);
    case.hosts.truncate(1);
    assert_obstacles(case.remove("h1"), &["only manager that this context reaches"]);
    case.cluster.members[2].state = NodeState::Down;
    assert_obstacles(case.remove("h2"), &["lose its quorum"]);
}

#[test]
fn volumes_services_and_sites_are_given_up_only_by_force() {
    let mut case = Case::new(1, 1);
    case.cluster.members[1].duties.volumes.insert("data".into());
    case.sites.insert("only.test".into(), [ip("203.0.113.2"), ip("2001:db8::1")].into());
    case.sites.insert("both.test".into(), [ip("203.0.113.1"), ip("203.0.113.2")].into());
    case.sites.insert("other.test".into(), [ip("203.0.113.1")].into());
    case.other_losses.push("web would stop".into());
    assert_obstacles(case.remove("h2"), &["volumes data", "web would stop", "only.test"]);
    case.is_forced = true;
    let warnings = case.remove("h2").unwrap().outline.warnings.join("\n");
    assert!(
        warnings.contains("data")
            && warnings.contains("web would stop")
            && warnings.contains("both.test for 203.0.113.2,")
            && !warnings.contains("other.test"),
        "{warnings}"
    );
}

#[test]
fn host_that_ssh_does_not_reach_is_removed_only_when_it_is_down() {
    let mut case = Case::new(3, 0);
    case.hosts.pop();
    assert_obstacles(case.remove("server3"), &["cannot be told to leave"]);
    case.cluster.members[2].state = NodeState::Down;
    let plan = case.remove("server3").unwrap();
    assert!(!plan.drains && !plan.leaves);
    assert_eq!(plan.firewalls[&0], [ip("10.0.0.1"), ip("10.0.0.2")].into());
}

#[test]
fn repeated_removal_closes_firewalls_except_in_another_cluster() {
    let mut case = Case::new(1, 1);
    case.cluster.members.pop();
    case.hosts[1].node = Some(NodeInfo::default());
    assert!(case.remove("h2").unwrap().firewalls[&1].is_empty());
    case.hosts[1].node =
        Some(NodeInfo { membership: Membership::Active, cluster_id: "theirs".into(), ..NodeInfo::default() });
    let plan = case.remove("h2").unwrap();
    assert!(!plan.leaves && !plan.firewalls.contains_key(&1));
}

#[test]
fn worker_whose_role_a_service_needs_is_not_promoted() {
    let mut case = Case::new(3, 1);
    case.cluster.members[3].duties.must_stay_worker = true;
    let plan = case.remove("h1").unwrap();
    assert!(plan.successor.is_none() && plan.outline.warnings[0].contains("two remaining managers"));
}
