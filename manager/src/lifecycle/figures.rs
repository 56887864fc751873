//! The values that the daemon exports as this manager's metrics.

use crate::rpc::ManagerContext;
use crate::rpc::backup_status::host_of;
use crate::rpc::health::FindingList;
use crate::rpc::sites::read_certificates;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_health::sites::Validity;
use swarm_model::{
    BackupSubject, BackupSuccess, NodeId, NodeState, Service, ServiceMode, SiteName, SlotResult, is_step_job,
};
use swarm_os::now_ms;
use swarm_planner::backups::backup_standings;
use swarm_planner::{count_running, count_wanted, finished_slots};
use swarm_state::State;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Figures {
    pub term: u64,
    pub leads: bool,
    /// Whether any leader is known.
    pub has_leader: bool,
    pub voters: usize,
    pub applied: u64,
    pub last_index: u64,
    /// Worker sessions that are open with this manager.
    pub sessions: usize,
    pub nodes: BTreeMap<NodeState, usize>,
    /// How long the last response of each other node took, by hostname. Of nodes with the same name, the slowest.
    pub round_trips: BTreeMap<String, Duration>,
    pub networks: usize,
    pub endpoints: usize,
    /// For each service, `[running, desired]` containers.
    pub services: BTreeMap<String, [usize; 2]>,
    /// Only hosts with routes and a certificate have an entry.
    pub site_certificates: BTreeMap<SiteName, Validity>,
    /// The compressed size of the recorded images.
    pub image_bytes: u64,
    pub image_limit_bytes: u64,
    /// The recorded images of which this manager lacks a blob.
    pub missing_images: usize,
    pub backups: Vec<BackupFigures>,
    pub audit_lines: u64,
    pub audit_lines_lost: u64,
    /// The findings of the whole cluster.
    pub findings: FindingList,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupFigures {
    /// This and `host` are empty for the cluster's state.
    pub volume: String,
    pub host: String,
    pub success: Option<BackupSuccess>,
    /// It has failed, is overdue or is paused.
    pub is_failing: bool,
}

pub fn figures(ctx: &ManagerContext) -> Figures {
    let raft = ctx.raft.status();
    let (audit_lines, audit_lines_lost) = ctx.audit.counts();
    let round_trips = ctx.local_gossip.round_trips();
    let now_ms = now_ms();
    let of_state = ctx.replica.read(|state| Figures {
        nodes: nodes_by_state(state),
        round_trips: slowest_by_hostname(state, &round_trips),
        networks: state.networks().len(),
        endpoints: state.endpoints().len(),
        services: containers_by_service(state, now_ms),
        image_bytes: state.image_usage(None).bytes,
        image_limit_bytes: state.image_settings().storage_bytes,
        missing_images: ctx.blobs.copies_missing(state).len(),
        backups: backup_figures(state, now_ms),
        ..Figures::default()
    });
    Figures {
        term: raft.term,
        leads: raft.role == swarm_raft::Role::Leader,
        has_leader: raft.leader.is_some(),
        voters: raft.voters.len(),
        applied: raft.applied,
        last_index: raft.last_index,
        sessions: ctx.replica.sessions().count(),
        site_certificates: site_certificates(ctx),
        audit_lines,
        audit_lines_lost,
        findings: ctx.health.findings(),
        ..of_state
    }
}

fn backup_figures(state: &State, now_ms: u64) -> Vec<BackupFigures> {
    let mut all = Vec::new();
    for (subject, standing) in backup_standings(state, now_ms) {
        let volume = match &subject {
            BackupSubject::Volume { name, .. } => name.clone(),
            BackupSubject::Cluster => String::new(),
            BackupSubject::Pruning | BackupSubject::Ping | BackupSubject::Check => continue,
        };
        let is_failing =
            standing.problem.is_some() || standing.is_damaged || state.backup_settings().is_paused;
        all.push(BackupFigures {
            volume,
            host: host_of(state, &subject).to_owned(),
            success: standing.success,
            is_failing,
        });
    }
    all
}

fn site_certificates(ctx: &ManagerContext) -> BTreeMap<SiteName, Validity> {
    let certificates = read_certificates(ctx, |_| true).into_iter();
    certificates.filter_map(|(host, certificate)| Some((host, certificate.validity()?))).collect()
}

fn nodes_by_state(state: &State) -> BTreeMap<NodeState, usize> {
    use NodeState::{Disconnected, Down, Pending, Ready, Unknown};
    let mut counts: BTreeMap<NodeState, usize> =
        [Pending, Ready, Unknown, Down, Disconnected].map(|s| (s, 0)).into();
    for node in state.nodes() {
        *counts.entry(node.status.state).or_default() += 1;
    }
    counts
}

fn slowest_by_hostname(
    state: &State,
    round_trips: &BTreeMap<NodeId, Duration>,
) -> BTreeMap<String, Duration> {
    let mut by_hostname = BTreeMap::new();
    for node in state.nodes() {
        if let Some(took) = round_trips.get(&node.id) {
            let slowest: &mut Duration = by_hostname.entry(node.hostname.clone()).or_default();
            *slowest = (*slowest).max(*took);
        }
    }
    by_hostname
}

fn containers_by_service(state: &State, now_ms: u64) -> BTreeMap<String, [usize; 2]> {
    let services = state.services().filter(|service| !is_step_job(&service.spec.labels)).map(|service| {
        let containers = [count_running(state, service, now_ms), count_desired(state, service, now_ms)];
        (service.spec.name.to_string(), containers)
    });
    services.collect()
}

/// How many of the service's tasks should be running now.
fn count_desired(state: &State, service: &Service, now_ms: u64) -> usize {
    let Some(current) = service.in_effect() else { return 0 };
    let completed = || finished_slots(state, &current, SlotResult::Completed).len();
    without_completed(current.spec.mode, count_wanted(state, service, now_ms), completed)
}

/// A job's task that has given up still counts, so that the failed job raises an alert.
fn without_completed(mode: ServiceMode, wanted: usize, completed: impl FnOnce() -> usize) -> usize {
    match mode {
        ServiceMode::Replicated { .. } | ServiceMode::Global => wanted,
        ServiceMode::GlobalJob => wanted.saturating_sub(completed()),
        ServiceMode::ReplicatedJob { concurrent, .. } => {
            wanted.saturating_sub(completed()).min(concurrent as usize)
        }
    }
}

#[cfg(test)]
#[test]
fn job_desires_only_the_tasks_that_it_can_run_now() {
    let job = ServiceMode::ReplicatedJob { concurrent: 2, completions: 5 };
    assert_eq!([0, 4, 5].map(|completed| without_completed(job, 5, || completed)), [2, 1, 0]);
    assert_eq!(without_completed(ServiceMode::GlobalJob, 3, || 2), 1);
    assert_eq!(without_completed(ServiceMode::Replicated { replicas: 3 }, 3, || 2), 3);
}
