//! Tests the plans of `host reboot`.

use super::*;
use crate::reboot::{Fate, HostedTask, Plan, Request, plan, spent_notes, stop_waves};
use crate::rolling::Scope;
use alloc::collections::BTreeMap;

const NOW_S: u64 = 1_000_000;
static NO_TASKS: BTreeMap<String, Vec<HostedTask>> = BTreeMap::new();

fn request<'a>(hosts: &'a [Host], cluster: &'a Cluster) -> Request<'a> {
    Request {
        scope: Scope { hosts, cluster: Some(cluster), only: &[] },
        only_if_needed: false,
        is_forced: false,
        tasks: &NO_TASKS,
        has_sites: false,
        broken_routes: &[],
        now_s: NOW_S,
    }
}

fn task(name: &str, fate: Fate, stop_rank: u32) -> HostedTask {
    HostedTask {
        name: name.into(),
        service: name.into(),
        slot: 1,
        fate,
        reason: "its data is there".into(),
        stop_rank,
    }
}

fn note(host: &mut Host, has_begun: bool, has_rebooted: bool) {
    let begun = BegunReboot::new(Availability::Active, Baseline::default(), &[], &BTreeMap::new());
    host.notes.reboot = Some(RebootNote { queued_s: NOW_S, begun: has_begun.then_some(begun) });
    host.facts.system.awaits_reboot = !has_rebooted;
}

fn steps(plan: &Plan) -> Vec<String> {
    plan.outline.steps.iter().map(|(host, step)| format!("{host}: {step}")).collect()
}

#[test]
fn leader_is_last_and_a_host_without_updates_can_be_skipped() {
    let (mut hosts, cluster) = cluster(3, 1);
    assert_eq!(plan(&request(&hosts, &cluster)).unwrap().to_reboot, [3, 1, 2, 0]);
    hosts[2].node.as_mut().unwrap().needs_reboot = true;
    assert_eq!(plan(&Request { only_if_needed: true, ..request(&hosts, &cluster) }).unwrap().to_reboot, [2]);
}

#[test]
fn plan_says_that_the_database_stays_and_stops_last() {
    let (hosts, cluster) = cluster(1, 0);
    let hosted = [task("db", Fate::Stays, 1), task("web", Fate::Moves, 0), task("agent", Fate::IsCovered, 0)];
    let tasks = &[("id1".into(), hosted.to_vec())].into();
    let plan = plan(&Request { tasks, ..request(&hosts, &cluster) }).unwrap();
    let expected = [
        "h1: move web to other nodes",
        "h1: stop agent; its service keeps running on other nodes",
        "h1: stop db; it is down until the host is back, because its data is there",
        "h1: reboot",
        "h1: take its tasks back",
    ];
    assert_eq!(steps(&plan), expected);
    assert!(plan.outline.warnings[0].contains("fewer than three managers"));
    assert_eq!(stop_waves(&hosted), [["agent", "web"].into(), ["db"].into()]);
}

#[test]
fn no_host_reboots_if_the_quorum_or_a_task_would_not_come_back() {
    let (mut hosts, mut cluster) = cluster(3, 1);
    cluster.members[2].state = NodeState::Down;
    hosts[3].facts.docker.state = crate::facts::DockerState::Disabled;
    let tasks = &[("id4".into(), [task("once", Fate::Ends, 0)].into())].into();
    let expected = [
        "h3: this manager is down",
        "h4: Docker or swarmd would not start",
        "h4: the restart policy of once",
    ];
    assert_obstacles(plan(&Request { tasks, ..request(&hosts, &cluster) }), &expected);
}

#[test]
fn repeated_command_reboots_no_host_twice() {
    let (mut hosts, cluster) = cluster(3, 1);
    note(&mut hosts[0], false, false);
    note(&mut hosts[1], false, true);
    note(&mut hosts[2], true, true);
    let resumed = plan(&request(&hosts, &cluster)).unwrap();
    assert_eq!((resumed.to_finish, resumed.to_reboot), ([2].into(), [3, 0].into()), "h4 was not planned");
    assert!(resumed.outline.warnings[0].ends_with("has rebooted h2"));
    note(&mut hosts[2], true, false);
    let scope = Scope { hosts: &hosts, cluster: Some(&cluster), only: &["h4".into()] };
    let other = plan(&Request { scope, ..request(&hosts, &cluster) }).unwrap();
    assert_eq!(steps(&other), ["h3: call off its interrupted reboot, and take its tasks back", "h4: reboot"]);
    hosts[2].notes.reboot = None;
    assert_eq!(plan(&Request { now_s: 2 * NOW_S, ..request(&hosts, &cluster) }).unwrap().to_reboot.len(), 4);
}

#[test]
fn only_a_host_that_has_booted_since_its_note_is_done() {
    let (mut hosts, cluster) = cluster(3, 0);
    // The reboot of h3 was called off, or the command was interrupted before h3 got its note.
    note(&mut hosts[0], false, false);
    note(&mut hosts[1], false, true);
    assert_eq!(plan(&request(&hosts, &cluster)).unwrap().to_reboot, [2, 0]);
    assert!(spent_notes(&hosts, NOW_S).is_empty());
    note(&mut hosts[0], false, true);
    assert_eq!(spent_notes(&hosts, NOW_S), [0, 1]);
    assert_eq!(plan(&request(&hosts, &cluster)).unwrap().to_reboot, [1, 2, 0]);
}

#[test]
fn only_manager_is_unlocked_after_its_reboot_without_a_quorum() {
    let (mut hosts, cluster) = cluster(1, 0);
    let without_quorum = |hosts: &[Host]| {
        plan(&Request { scope: Scope { hosts, cluster: None, only: &[] }, ..request(hosts, &cluster) })
    };
    assert_obstacles(without_quorum(&hosts), &["quorum"]);
    note(&mut hosts[0], true, true);
    hosts[0].node.as_mut().unwrap().membership = Membership::Locked;
    assert!(without_quorum(&hosts).unwrap().needs_unlock_key);
}
