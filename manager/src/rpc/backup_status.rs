//! Tells clients, findings and deploys how the backups stand.

use swarm_health::{BackupFacts, ServiceTrouble};
use swarm_model::{BackupProblem, BackupSubject, NodeState, Service, StoredSpec};
use swarm_planner::Waiting;
use swarm_planner::backups::{BackupStanding, RestoreError, backup_standings};
use swarm_proto::v1::{self, BackupHealth};
use swarm_state::State;
use tonic::Status;

pub const PAUSED_WARNING: &str = "backups are paused; `swarmctl update --backups resume` resumes them";

pub fn no_repository() -> Status {
    Status::failed_precondition(
        "the cluster has no backup repository; set one with `swarmctl update --backup-repository REPOSITORY --backup-env FILE`",
    )
}

pub fn restore_failure(error: RestoreError) -> Status {
    match error {
        RestoreError::NotFound(text) => Status::not_found(text),
        RestoreError::Rejected(text) | RestoreError::Undecided(text) => Status::failed_precondition(text),
    }
}

/// Rejects a volume's first policy unless the repository works. Later deploys only warn, because they may be urgent.
pub fn check_destination(
    state: &State,
    spec: &StoredSpec,
    previous: Option<&StoredSpec>,
) -> Result<Option<String>, Status> {
    let settings = state.backup_settings();
    let failure = state.backup_status(&BackupSubject::Cluster).and_then(|status| status.failure.as_ref());
    let problem = match failure {
        _ if spec.backups.is_empty() => return Ok(None),
        _ if settings.repository.is_none() => no_repository().message().to_owned(),
        _ if settings.is_paused => {
            return Ok(Some(PAUSED_WARNING.into()));
        }
        Some(_) => {
            "the last backup of the cluster has failed; `swarmctl volume backup` tries again, and says why"
                .to_owned()
        }
        None => return Ok(None),
    };
    match spec
        .backups
        .keys()
        .find(|name| previous.is_none_or(|previous| !previous.backups.contains_key(*name)))
    {
        Some(name) => Err(Status::failed_precondition(format!("cannot back up volume {name:?}: {problem}"))),
        None => Ok(Some(problem)),
    }
}

pub fn standing_message(state: &State, standing: &BackupStanding) -> v1::BackupStanding {
    let (health, error) = match &standing.problem {
        _ if state.backup_settings().is_paused => (BackupHealth::Paused, ""),
        Some(BackupProblem::Failed(reason)) => (BackupHealth::Failed, reason.as_str()),
        Some(BackupProblem::Overdue) => (BackupHealth::Overdue, ""),
        None if standing.success.is_none() => (BackupHealth::Pending, ""),
        None => (BackupHealth::Current, ""),
    };
    v1::BackupStanding {
        health: health.into(),
        last_ms: standing.success.map(|last| last.at_ms),
        error: error.to_owned(),
        verified_ms: standing.verified_ms,
        is_damaged: standing.is_damaged,
    }
}

pub fn overview(state: &State, now_ms: u64) -> Option<v1::BackupOverview> {
    let settings = state.backup_settings();
    Some(v1::BackupOverview {
        location: settings.repository.as_ref()?.shown(),
        has_ping: settings.ping.is_some(),
        state: backup_standings(state, now_ms)
            .get(&BackupSubject::Cluster)
            .map(|standing| standing_message(state, standing)),
    })
}

pub fn backup_facts(state: &State, now_ms: u64) -> Vec<BackupFacts> {
    let mut facts = Vec::new();
    for record in state
        .active_restores()
        .filter(|record| state.may_have_installed(record) && !record.last_error.is_empty())
    {
        let volume = record.volumes.keys().next().cloned().unwrap_or_default();
        facts.push(BackupFacts::RestoreStuck { volume, reason: record.last_error.clone() });
    }
    let settings = state.backup_settings();
    if settings.is_paused && settings.repository.is_some() {
        let succeeded = settings
            .successors
            .as_ref()
            .map(|successors| BackupFacts::Succeeded { last_ms: successors.last_ms });
        facts.push(succeeded.unwrap_or(BackupFacts::Paused));
        return facts;
    }
    if let Some(damage) = settings.verification.damage.clone() {
        let failure = state.backup_status(&BackupSubject::Check).and_then(|status| status.failure.as_ref());
        facts.push(BackupFacts::Damaged {
            damage,
            repair_error: failure.map(|failure| failure.reason.clone()),
        });
    }
    for (subject, BackupStanding { success, problem, .. }) in backup_standings(state, now_ms) {
        let host = host_of(state, &subject).to_owned();
        let last_ms = success.map(|last| last.at_ms);
        facts.extend(problem.map(|problem| BackupFacts::Problem { subject, host, problem, last_ms }));
    }
    facts
}

/// Empty unless the subject is a volume.
pub fn host_of<'s>(state: &'s State, subject: &BackupSubject) -> &'s str {
    let BackupSubject::Volume { node, .. } = subject else { return "" };
    state.last_hostname(*node).unwrap_or_default()
}

/// For a task that waits for its volume.
pub fn volume_trouble(
    state: &State,
    service: &Service,
    Waiting { slot, reason, .. }: Waiting,
) -> ServiceTrouble {
    let slot = slot.map_or(0, |slot| slot.number());
    let names = service.volumes_of(service.version, slot);
    let is_lost = |node| {
        state
            .node(&node)
            .is_none_or(|node| matches!(node.status.state, NodeState::Down | NodeState::Disconnected))
    };
    let mut homes = names.iter().filter_map(|name| state.volume_for(service, slot, name));
    let Some(home) = homes.find(|home| is_lost(home.node)) else { return ServiceTrouble::VolumeAway(reason) };
    let subject = BackupSubject::Volume { name: home.name.clone(), node: home.node };
    let backup_ms = state.backup_status(&subject).and_then(|status| Some(status.success?.at_ms));
    ServiceTrouble::VolumeLost {
        reason,
        host: host_of(state, &subject).to_owned(),
        volume: home.name.clone(),
        backup_ms,
    }
}
