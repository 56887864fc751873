//! Decides which backups the leader starts now.
//!
//! No record says that a backup is running. A new leader simply finds it due, and the node takes one at a time.

use super::protected::{Capture, captures};
use super::{DAY_MS, HOUR_MS, MINUTE_MS};
use crate::presence::Presence;
use crate::runs::next_run_ms;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{BackupStatus, BackupSubject, NodeId, Service};
use swarm_state::State;

/// How long a backup waits for a deploy to end, so that it holds neither a database that is being initialized nor half a release.
const SETTLE_MS: u64 = 5 * MINUTE_MS;
/// The least time between two backups of a state that keeps changing.
const STATE_PAUSE_MS: u64 = 15_000;
/// Doubles with each failure, because an attempt may pause a database.
const FIRST_RETRY_MS: u64 = 30_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupDuty {
    /// Back up the cluster's state and images.
    Cluster,
    Volumes(Capture),
    Prune,
    /// These volumes need no more backups on this node.
    DropMirrors {
        node: NodeId,
        volumes: BTreeSet<String>,
    },
}

impl BackupDuty {
    /// Each node does one duty at a time. `None` stands for the leader itself.
    pub fn node(&self) -> Option<NodeId> {
        match self {
            Self::Cluster | Self::Prune => None,
            Self::Volumes(Capture { node, .. }) | Self::DropMirrors { node, .. } => Some(*node),
        }
    }
}

/// The duties to start beside those that are `running`. Pruning locks the repository, so it runs alone.
pub fn due_duties(state: &State, running: &[BackupDuty], now_ms: u64) -> Vec<BackupDuty> {
    let settings = state.backup_settings();
    let mut all = captures(state);
    let cleanups = obsolete_mirrors(state, &all);
    let mut due = Vec::new();
    if settings.repository.is_some() && !settings.is_paused && !running.contains(&BackupDuty::Prune) {
        if running.is_empty() && is_pruning_due(state, now_ms) {
            return Vec::from([BackupDuty::Prune]);
        }
        due.extend(is_cluster_due(state, now_ms).then_some(BackupDuty::Cluster));
        all.retain(|capture| is_capture_due(state, capture, now_ms));
        all.sort_by_cached_key(|capture| last_attempt_ms(state, capture));
        due.extend(all.into_iter().map(BackupDuty::Volumes));
    }
    let mut chosen: Vec<BackupDuty> = Vec::new();
    for duty in due.into_iter().chain(cleanups) {
        if running.iter().chain(&chosen).all(|other| other.node() != duty.node()) {
            chosen.push(duty);
        }
    }
    chosen
}

/// `next_ms` gives the due time after an attempt. A time in the future comes from a wrong clock, and delays nothing.
fn is_due(status: Option<&BackupStatus>, now_ms: u64, next_ms: impl Fn(u64) -> u64) -> bool {
    let (last_ms, due_ms) = match status {
        Some(BackupStatus { failure: Some(failure), .. }) => {
            let wait_ms = (FIRST_RETRY_MS << failure.count.saturating_sub(1).min(7)).min(HOUR_MS);
            (failure.at_ms, failure.at_ms.saturating_add(wait_ms).min(next_ms(failure.at_ms)))
        }
        Some(BackupStatus { success: Some(success), .. }) => (success.at_ms, next_ms(success.at_ms)),
        _ => return true,
    };
    now_ms >= due_ms || last_ms > now_ms + MINUTE_MS
}

fn is_capture_due(state: &State, capture: &Capture, now_ms: u64) -> bool {
    let subjects = capture.subjects();
    let mut statuses = subjects.iter().map(|subject| state.backup_status(subject));
    let is_new = statuses.clone().all(|status| status.is_none());
    let is_settling = is_new && capture.is_deploying && now_ms.abs_diff(capture.updated_ms) < SETTLE_MS;
    let mut jobs = capture.dumping_jobs.iter().flatten().filter_map(|job| state.service(job));
    !is_settling
        && !jobs.any(|job| is_running_or_due(state, job, now_ms))
        && is_present(state, capture.node)
        && capture.volumes.iter().all(|name| state.check_not_moving(capture.node, name).is_ok())
        && statuses.any(|status| is_due(status, now_ms, |after_ms| capture.next_due_ms(after_ms)))
}

fn is_running_or_due(state: &State, job: &Service, now_ms: u64) -> bool {
    let is_due = !state.is_scheduling_paused() && next_run_ms(job).is_some_and(|due_ms| due_ms <= now_ms);
    is_due || job.runs.open().is_some() || state.tasks_of(&job.id).any(|task| !task.status.state.is_final())
}

fn last_attempt_ms(state: &State, capture: &Capture) -> Option<u64> {
    let status = state.backup_status(capture.subjects().first()?)?;
    status.failure.as_ref().map(|failure| failure.at_ms).or(status.success.map(|success| success.at_ms))
}

fn is_cluster_due(state: &State, now_ms: u64) -> bool {
    let status = state.backup_status(&BackupSubject::Cluster);
    let last = status.filter(|status| status.failure.is_none()).and_then(|status| status.success);
    let has_changed = last.is_some_and(|last| last.fingerprint != state_fingerprint(state));
    let mut open = state.histories().filter_map(|history| history.running());
    let is_deploying = open.any(|(release, _)| now_ms.abs_diff(release.started_ms) < SETTLE_MS);
    let interval_ms = if has_changed && !is_deploying { STATE_PAUSE_MS } else { HOUR_MS };
    is_due(status, now_ms, |after_ms| after_ms.saturating_add(interval_ms))
}

fn is_pruning_due(state: &State, now_ms: u64) -> bool {
    let is_working = |status: &BackupStatus| status.success.is_some() && status.failure.is_none();
    state.backup_status(&BackupSubject::Cluster).is_some_and(is_working)
        && state.active_restores().next().is_none()
        && is_due(state.backup_status(&BackupSubject::Pruning), now_ms, |after_ms| {
            after_ms.saturating_add(DAY_MS)
        })
}

fn obsolete_mirrors(state: &State, captures: &[Capture]) -> Vec<BackupDuty> {
    let needed: BTreeSet<BackupSubject> = captures.iter().flat_map(Capture::subjects).collect();
    let mut by_node: BTreeMap<NodeId, BTreeSet<String>> = BTreeMap::new();
    for status in state.backup_statuses().filter(|status| !needed.contains(&status.subject)) {
        if let BackupSubject::Volume { name, node } = &status.subject
            && (is_present(state, *node) || !state.has_member(*node))
        {
            by_node.entry(*node).or_default().insert(name.clone());
        }
    }
    by_node.into_iter().map(|(node, volumes)| BackupDuty::DropMirrors { node, volumes }).collect()
}

pub(super) fn is_present(state: &State, node: NodeId) -> bool {
    state.node(&node).is_some_and(|node| Presence::recorded(state, node).is_present())
}

/// Changes with what a restored site needs. Everything else waits for the hourly backup.
pub fn state_fingerprint(state: &State) -> u64 {
    const FNV_PRIME: u64 = 0x100_0000_01b3;
    let homes =
        state.volumes().filter(|volume| volume.has_data).flat_map(|volume| volume.node.as_str().bytes());
    let users = state.users().flat_map(|user| user.id.as_str().bytes());
    let ended = state.histories().filter(|history| history.running().is_none());
    (state.services().map(|service| service.revision))
        .chain(state.files().map(|file| file.version))
        .chain(state.certificates().map(|certificate| certificate.revision))
        .chain(state.images().map(|image| image.revision))
        .chain(state.nodes().map(|node| node.revision))
        .chain(ended.map(|history| history.last_number.into()))
        .chain(homes.chain(users).map(u64::from))
        .fold(1, |hash, value| (hash ^ value).wrapping_mul(FNV_PRIME))
}
