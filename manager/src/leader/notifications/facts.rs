//! Reads from the state what the alarms need beside the list of problems.

use std::collections::BTreeSet;
use std::time::Duration;
use swarm_health::alarms::{AlarmFacts, FailedRelease, PlannedWork};
use swarm_health::sites::SiteHealth;
use swarm_health::{ClusterFinding, is_reboot_current};
use swarm_model::{AlarmRecord, AlarmTopic, Node, NodeId, NodeState, ReleaseResult, Service};
use swarm_os::now_ms;
use swarm_planner::{count_wanted, down_during_reboot};
use swarm_state::State;

pub(super) fn read_facts<'a>(
    state: &State,
    uptime: Duration,
    findings: &'a [ClusterFinding],
    sites: &'a [SiteHealth],
    record: &'a AlarmRecord,
) -> AlarmFacts<'a> {
    let now_ms = now_ms();
    let mut facts = AlarmFacts {
        now_ms,
        uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
        findings,
        sites,
        record,
        planned: planned_work(state, now_ms),
        ready_ms: Default::default(),
        stopped_services: BTreeSet::new(),
        failed_releases: failed_releases(state),
    };
    for alarm in &record.open {
        match &alarm.subject.topic {
            AlarmTopic::Node(node) | AlarmTopic::Other { node: Some(node), .. } => {
                facts.ready_ms.extend(state.node(node).and_then(|node| ready_time(node, now_ms)));
            }
            AlarmTopic::Service(name) => {
                let service = name.parse().ok().and_then(|name| state.service_named(&name));
                facts.stopped_services.extend(is_stopped(state, service, now_ms).then(|| name.clone()));
            }
            AlarmTopic::Site(_) | AlarmTopic::Other { node: None, .. } => {}
        }
    }
    facts
}

/// A global service wants no tasks while its nodes are down, but nobody has stopped it.
fn is_stopped(state: &State, service: Option<&Service>, now_ms: u64) -> bool {
    service.is_none_or(|service| !service.spec.mode.is_global() && count_wanted(state, service, now_ms) == 0)
}

/// `None` if the node has left.
fn ready_time(node: &Node, now_ms: u64) -> Option<(NodeId, u64)> {
    match node.status.state {
        NodeState::Disconnected => None,
        NodeState::Ready => Some((node.id, now_ms.abs_diff(node.status.since_ms))),
        NodeState::Pending | NodeState::Unknown | NodeState::Down => Some((node.id, 0)),
    }
}

fn planned_work(state: &State, now_ms: u64) -> PlannedWork {
    let name = |service: &Service| service.spec.name.to_string();
    let is_rebooting =
        |node: &&Node| node.reboot_announced_ms.is_some_and(|at| is_reboot_current(at, now_ms));
    let rebooting: BTreeSet<NodeId> = state.nodes().filter(is_rebooting).map(|node| node.id).collect();
    let mut interrupted: BTreeSet<String> =
        down_during_reboot(state, &rebooting).into_iter().map(name).collect();
    let mut changing = BTreeSet::new();
    for service in state.services() {
        if state.release_involving(service).is_some_and(|(_, run)| run.wait.is_none()) {
            changing.insert(name(service));
            // The release reports its own failure. It must not hide that visitors have lost a site.
            let has_worked = service.is_good || service.had_stable_version;
            interrupted.extend((!has_worked || !state.has_visitors(service)).then(|| name(service)));
        }
    }
    PlannedWork { rebooting, interrupted, changing }
}

fn failed_releases(state: &State) -> Vec<FailedRelease> {
    let mut failed = Vec::new();
    for (key, release) in state.failed_releases() {
        if let Some(ReleaseResult::Failed(error)) = &release.result {
            failed.push(FailedRelease { key, user: release.user.clone(), error: error.clone() });
        }
    }
    failed
}
