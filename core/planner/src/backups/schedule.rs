//! Decides which backups the leader starts now.
//!
//! No record says that a backup is running. A new leader simply finds it due, and the node takes one at a time.

use super::protected::{Capture, captures};
use super::release_point::awaited_captures;
use super::versions::writers;
use super::{DAY_MS, HOUR_MS, MINUTE_MS};
use crate::prerequisites::count_up;
use crate::presence::Presence;
use crate::runs::next_run_ms;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{BackupStatus, BackupSubject, NodeId, RESTORE_POINTS_LEVEL, Service};
use swarm_state::{MigrationActivity, State};

/// How long a backup waits for a deploy to end, so that it holds neither a database that is being initialized nor half a release.
pub(super) const SETTLE_MS: u64 = 5 * MINUTE_MS;
/// The least time between two backups of a state that keeps changing.
const STATE_PAUSE_MS: u64 = 15_000;
/// Doubles with each failure, because an attempt may pause a database.
const FIRST_RETRY_MS: u64 = 30_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupDuty {
    /// Back up the cluster's state and images.
    Cluster,
    Volumes(Capture),
    /// Make the restore point that this release waits for.
    RestorePoint {
        stack: Arc<str>,
        release: u32,
    },
    Prune,
    Check,
    /// These volumes need no more backups on this node.
    DropMirrors {
        node: NodeId,
        volumes: BTreeSet<String>,
    },
}

/// Has one duty at a time.
#[derive(PartialEq, Eq)]
enum Lane<'d> {
    Leader,
    /// A check can take hours, and locks nothing.
    Check,
    Node(NodeId),
    /// A restore point does not wait for its turn, because a deploy waits for it.
    Release(&'d str, u32),
}

impl BackupDuty {
    fn lane(&self) -> Lane<'_> {
        match self {
            Self::Cluster | Self::Prune => Lane::Leader,
            Self::Check => Lane::Check,
            Self::RestorePoint { stack, release } => Lane::Release(stack, *release),
            Self::Volumes(Capture { node, .. }) | Self::DropMirrors { node, .. } => Lane::Node(*node),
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
        due.extend(awaited_restore_points(state));
        if running.is_empty() && due.is_empty() && is_pruning_due(state, now_ms) {
            return Vec::from([BackupDuty::Prune]);
        }
        due.extend(is_cluster_due(state, now_ms).then_some(BackupDuty::Cluster));
        all.retain(|capture| is_capture_due(state, capture, now_ms));
        all.sort_by_cached_key(|capture| last_attempt_ms(state, capture));
        due.extend(is_check_due(state, &all, now_ms).then_some(BackupDuty::Check));
        due.extend(all.into_iter().map(BackupDuty::Volumes));
    }
    let mut chosen: Vec<BackupDuty> = Vec::new();
    for duty in due.into_iter().chain(cleanups) {
        if running.iter().chain(&chosen).all(|other| other.lane() != duty.lane()) {
            chosen.push(duty);
        }
    }
    chosen
}

fn awaited_restore_points(state: &State) -> impl Iterator<Item = BackupDuty> {
    let open = state.histories().filter_map(|history| Some((&history.stack, history.running()?.0.number)));
    open.filter(|(stack, _)| !awaited_captures(state, stack).is_empty())
        .map(|(stack, release)| BackupDuty::RestorePoint { stack: stack.clone(), release })
}

/// Why the volumes cannot be captured now.
pub(super) fn obstacle_to_capture(state: &State, capture: &Capture) -> Option<&'static str> {
    let mut jobs = capture.dumping_jobs.iter().flatten().flat_map(|job| state.tasks_of(job));
    if !is_present(state, capture.node) {
        Some("its node is not responding")
    } else if capture.volumes.iter().any(|name| state.check_not_moving(capture.node, name).is_err()) {
        Some("it is being moved or restored")
    } else if jobs.any(|task| !task.status.state.is_final()) {
        Some("a job is writing to it")
    } else if capture.migration_mark(state).activity == MigrationActivity::Running {
        Some("a migration is running")
    } else {
        None
    }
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
    let mut jobs = capture.dumping_jobs.iter().flatten().filter_map(|job| state.service(job));
    capture.volumes.iter().any(|name| is_volume_due(state, capture, name, now_ms))
        && !jobs.any(|job| is_about_to_run(state, job, now_ms))
        && obstacle_to_capture(state, capture).is_none()
}

fn is_volume_due(state: &State, capture: &Capture, name: &str, now_ms: u64) -> bool {
    let Some(status) = capture.status(state, name) else {
        return !capture.is_deploying || now_ms.abs_diff(capture.updated_ms) >= SETTLE_MS;
    };
    // Many programs migrate their data when they start.
    let delay_ms = if is_being_released(state, capture) { SETTLE_MS } else { 0 };
    let next_ms = |after_ms| capture.next_due_ms(after_ms).saturating_add(delay_ms);
    match status.success.filter(|_| status.failure.is_none()) {
        Some(last) if last.is_unproven && delay_ms == 0 && is_provable(state, capture, name, now_ms) => true,
        Some(_) => may_be_damaged(state, status) || is_due(Some(status), now_ms, next_ms),
        None if status.failure.is_some() => is_due(Some(status), now_ms, next_ms),
        // The volume was restored, or the repository is new.
        None => {
            now_ms.abs_diff(status.since_ms) >= SETTLE_MS || !is_starting(state, capture.node, name, now_ms)
        }
    }
}

/// True if a backup that begins now will be proven.
fn is_provable(state: &State, capture: &Capture, name: &str, now_ms: u64) -> bool {
    capture.migration_mark(state).activity == MigrationActivity::Idle
        && capture.is_proven(state, name, now_ms)
}

/// Canaries that wait for an operator may wait for days.
fn is_being_released(state: &State, capture: &Capture) -> bool {
    let open = capture.stack.as_deref().and_then(|stack| state.history(stack)?.running());
    open.is_some_and(|(_, run)| run.wait.is_none())
}

/// True if a server has yet to show whether it comes up on the volume.
fn is_starting(state: &State, node: NodeId, name: &str, now_ms: u64) -> bool {
    writers(state, node, name).into_iter().any(|service| {
        let mut tasks = state.tasks_of(&service.id).filter(|task| task.is_live());
        !service.spec.mode.is_job()
            && tasks.any(|task| task.status.failures == 0)
            && count_up(state, service, now_ms) == 0
    })
}

/// True if the last backup is from before a repair of the repository.
fn may_be_damaged(state: &State, status: &BackupStatus) -> bool {
    let damage = state.backup_settings().verification.damage.as_ref();
    let last = status.success.filter(|_| status.failure.is_none());
    last.zip(damage.and_then(|damage| damage.redo_through))
        .is_some_and(|(last, through)| last.order <= through)
}

fn is_about_to_run(state: &State, job: &Service, now_ms: u64) -> bool {
    let is_due = !state.is_scheduling_paused() && next_run_ms(job).is_some_and(|due_ms| due_ms <= now_ms);
    is_due || job.runs.open().is_some()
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
    status.is_some_and(|status| may_be_damaged(state, status))
        || is_due(status, now_ms, |after_ms| after_ms.saturating_add(interval_ms))
}

fn is_pruning_due(state: &State, now_ms: u64) -> bool {
    let is_working = |status: &BackupStatus| status.success.is_some() && status.failure.is_none();
    state.backup_status(&BackupSubject::Cluster).is_some_and(is_working)
        && state.active_restores().next().is_none()
        && is_daily_duty_due(state, &BackupSubject::Pruning, now_ms)
}

/// After a repair, the check waits for the new backups, which may have filled the gaps of the old ones.
fn is_check_due(state: &State, due_captures: &[Capture], now_ms: u64) -> bool {
    let damage = state.backup_settings().verification.damage.as_ref();
    let has_failed =
        state.backup_status(&BackupSubject::Check).is_some_and(|status| status.failure.is_some());
    let is_repeated = damage.is_some_and(|damage| damage.redo_through.is_some()) && !has_failed;
    let mut awaited = due_captures.iter().flat_map(Capture::subjects).chain([BackupSubject::Cluster]);
    let is_awaited =
        |subject| state.backup_status(&subject).is_some_and(|status| may_be_damaged(state, status));
    // Damage may be why that backup has failed.
    let is_attempted = |status: &BackupStatus| status.success.is_some() || status.failure.is_some();
    state.feature_level() >= RESTORE_POINTS_LEVEL
        && state.backup_status(&BackupSubject::Cluster).is_some_and(is_attempted)
        && ((is_repeated && !awaited.any(is_awaited))
            || is_daily_duty_due(state, &BackupSubject::Check, now_ms))
}

fn is_daily_duty_due(state: &State, subject: &BackupSubject, now_ms: u64) -> bool {
    is_due(state.backup_status(subject), now_ms, |after_ms| after_ms.saturating_add(DAY_MS))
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
