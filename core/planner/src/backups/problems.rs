//! Decides which backups have failed or are overdue. Findings, metrics, lists and the ping all show this conclusion.

use super::protected::captures;
use super::schedule::SETTLE_MS;
use super::{DAY_MS, HOUR_MS, MINUTE_MS};
use alloc::collections::BTreeMap;
use swarm_model::{BackupProblem, BackupSubject, BackupSuccess, RESTORE_POINTS_LEVEL};
use swarm_state::State;

/// Pruning and repairs fail for half an hour while the lock of a dead node is not stale yet. This many attempts take longer.
const TOLERATED_UPKEEP_FAILURES: u32 = 8;
/// A first backup uploads everything.
const FIRST_BACKUP_MS: u64 = 6 * HOUR_MS;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupStanding {
    pub success: Option<BackupSuccess>,
    pub problem: Option<BackupProblem>,
    /// The last check of the repository, unless the first backup is newer.
    pub verified_ms: Option<u64>,
    /// True if that check has found some of the backups damaged.
    pub is_damaged: bool,
}

/// Has an entry for everything that the cluster should do regularly.
pub fn backup_standings(state: &State, now_ms: u64) -> BTreeMap<BackupSubject, BackupStanding> {
    let judge = Judge { state, now_ms };
    let mut all = BTreeMap::new();
    for capture in captures(state) {
        let release = capture.stack.as_deref().and_then(|stack| state.history(stack)?.releases.last());
        // A release delays a backup that becomes due during it.
        let delay_ms = |after_ms| {
            if release.is_some_and(|release| release.started_ms + SETTLE_MS > after_ms) {
                SETTLE_MS
            } else {
                0
            }
        };
        for subject in capture.subjects() {
            let standing = judge.standing(
                &subject,
                capture.updated_ms,
                |after_ms| capture.next_due_ms(after_ms),
                delay_ms,
            );
            all.insert(subject, standing);
        }
    }
    let intervals = [
        (BackupSubject::Cluster, HOUR_MS),
        (BackupSubject::Pruning, 7 * DAY_MS),
        (BackupSubject::Ping, u64::MAX),
    ];
    let check = (state.feature_level() >= RESTORE_POINTS_LEVEL).then_some((BackupSubject::Check, 3 * DAY_MS));
    for (subject, interval_ms) in
        intervals.into_iter().chain(check).filter(|_| state.backup_settings().repository.is_some())
    {
        let standing =
            judge.standing(&subject, now_ms, |after_ms| after_ms.saturating_add(interval_ms), |_| 0);
        all.insert(subject, standing);
    }
    all
}

/// True if the state and every protected volume have a current backup, and the repository has no damage.
pub fn may_ping(state: &State, now_ms: u64) -> bool {
    let mut standings = backup_standings(state, now_ms);
    standings.retain(|subject, _| matches!(subject, BackupSubject::Cluster | BackupSubject::Volume { .. }));
    !state.backup_settings().is_paused
        && state.backup_settings().verification.damage.is_none()
        && standings.contains_key(&BackupSubject::Cluster)
        && standings.values().all(|standing| standing.success.is_some() && standing.problem.is_none())
}

struct Judge<'s> {
    state: &'s State,
    now_ms: u64,
}

impl Judge<'_> {
    /// `wanted_ms`: since when the subject should have had backups, if there has been no attempt.
    fn standing(
        &self,
        subject: &BackupSubject,
        wanted_ms: u64,
        next_ms: impl Fn(u64) -> u64,
        delay_ms: impl Fn(u64) -> u64,
    ) -> BackupStanding {
        let status = self.state.backup_status(subject);
        let success = status.and_then(|status| status.success);
        let is_upkeep = matches!(subject, BackupSubject::Pruning | BackupSubject::Check);
        let tolerated = if is_upkeep { TOLERATED_UPKEEP_FAILURES } else { 0 };
        let failure =
            status.and_then(|status| status.failure.as_ref()).filter(|failure| failure.count > tolerated);
        let since_ms = status.map_or(wanted_ms, |status| status.since_ms);
        let deadline_ms = deadline_ms(success, since_ms, next_ms)
            .saturating_add(success.map_or(0, |last| delay_ms(last.at_ms)));
        let problem = match failure {
            _ if self.state.backup_settings().repository.is_none() => {
                Some(BackupProblem::Failed("the cluster has no backup repository".into()))
            }
            Some(failure) => Some(BackupProblem::Failed(failure.reason.clone())),
            None => (self.now_ms > deadline_ms && *subject != BackupSubject::Ping)
                .then_some(BackupProblem::Overdue),
        };
        let check = self.state.backup_status(&BackupSubject::Check).and_then(|status| status.success);
        let verified_ms =
            check.map(|check| check.at_ms).filter(|at_ms| success.is_some() && *at_ms >= since_ms);
        BackupStanding { success, problem, verified_ms, is_damaged: self.is_damaged(subject) }
    }

    fn is_damaged(&self, subject: &BackupSubject) -> bool {
        let name = match subject {
            BackupSubject::Volume { name, .. } => name,
            _ => "",
        };
        let damage = self.state.backup_settings().verification.damage.as_ref();
        damage.is_some_and(|damage| damage.backups.is_empty() || damage.newest_whole.contains_key(name))
    }
}

/// A backup may be late by its interval, within limits, and by twice the time that the last one took.
fn deadline_ms(success: Option<BackupSuccess>, since_ms: u64, next_ms: impl Fn(u64) -> u64) -> u64 {
    let Some(last) = success else { return since_ms.saturating_add(FIRST_BACKUP_MS) };
    let due_ms = next_ms(last.at_ms);
    let grace_ms = next_ms(due_ms).saturating_sub(due_ms).clamp(MINUTE_MS, 30 * MINUTE_MS);
    due_ms.max(since_ms).saturating_add(grace_ms).saturating_add(last.took_ms.saturating_mul(2))
}
