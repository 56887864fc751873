//! Ends this manager's sessions when it no longer learns of changes, so that workers connect to another manager.
//!
//! There are three reasons: this manager has no contact with a majority, its disk is full, or it has fallen behind the
//! leader. A manager with a full disk still responds to heartbeats, so Raft considers it healthy. It therefore reports
//! the full disk itself, when managers ask each other for their epochs, and does not count toward the quorum that is
//! shown.

use crate::consensus::slow_election;
use crate::peers::{epochs, quorum_and_leader, survey};
use crate::replica::EndReason;
use crate::rpc::ManagerContext;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_model::{ClusterSettings, LineageRelation};
use swarm_raft::DiskState;
use tokio_util::sync::CancellationToken;

/// Heartbeats for which a problem may last before sessions end, so that workers look for a manager without the problem.
/// This is longer than an election with the default timeout.
const STALE_AFTER: u32 = 4;

/// Runs until stopped. It asks the leader itself, because Raft's status is not enough: on a follower that is cut off,
/// the status still names the last leader.
pub async fn end_stale_sessions(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let work = async {
        let (mut lag, mut timer) = (Lag::default(), ProblemTimer::default());
        loop {
            let pause = if ctx.peers.other_epochs.is_quorum_in_doubt() {
                heartbeat(&ctx).min(epochs::RECHECK_QUORUM_AFTER)
            } else {
                heartbeat(&ctx)
            };
            tokio::time::sleep(pause).await;
            let (quorum, leader_applied) = quorum_and_leader(&ctx.peers).await;
            let has_quorum = quorum.leader.is_some();
            ctx.peers.other_epochs.note_quorum_check(has_quorum, ctx.raft.timing().longest_election());
            let (now, timeout) = (Instant::now(), heartbeat(&ctx) * STALE_AFTER);
            let behind_for = lag.update(leader_applied, ctx.raft.status().applied, now);
            let is_disk_unwritable = ctx.raft.disk() != DiskState::Writable;
            let is_behind = behind_for >= timeout;
            let problem = problem(has_quorum, is_disk_unwritable, is_behind);
            let problem_for = timer.update(problem, now);
            // `Behind` needs no timer: it is only reported once the lag has lasted for the timeout.
            let has_lasted = match problem_for.checked_sub(timeout) {
                Some(overdue) if problem == Some(EndReason::Stale) => !may_be_electing(&ctx, overdue).await,
                overdue => overdue.is_some() || problem == Some(EndReason::Behind),
            };
            let lasting_problem = if has_lasted { problem } else { None };
            update_sessions(&ctx, lasting_problem).await;
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Workers would gain nothing from another manager during a slow election, and the new leader could find them without a session.
async fn may_be_electing(ctx: &ManagerContext, overdue: Duration) -> bool {
    overdue < ctx.raft.timing().election_delay()
        && slow_election::extra_wait(&ctx.raft, &ctx.peers.links).await.is_some()
}

/// The heartbeat from the cluster's settings. It is not scaled with the number of nodes, unlike `node_heartbeat`.
fn heartbeat(ctx: &ManagerContext) -> Duration {
    let setting = ctx.replica.read(|state| state.cluster().map(|c| c.settings.heartbeat_ms));
    Duration::from_millis(setting.unwrap_or(ClusterSettings::DEFAULT_HEARTBEAT_MS))
}

/// Why this manager does not learn of changes.
fn problem(has_quorum: bool, is_disk_unwritable: bool, is_behind: bool) -> Option<EndReason> {
    if !has_quorum {
        Some(EndReason::Stale)
    } else if is_disk_unwritable {
        Some(EndReason::Full)
    } else if is_behind {
        Some(EndReason::Behind)
    } else {
        None
    }
}

/// Ends and rejects sessions while there is a problem, and accepts them again afterwards.
async fn update_sessions(ctx: &ManagerContext, problem: Option<EndReason>) {
    let sessions = ctx.replica.sessions();
    match problem {
        // New sessions are rejected anyway, because there is no leader.
        Some(EndReason::Stale) => {
            sessions.set_refusal(None);
            sessions.end_all(EndReason::Stale);
        }
        Some(problem) if has_better_manager(ctx).await => {
            if sessions.set_refusal(Some(problem)) {
                tracing::warn!("closing all sessions and rejecting new ones: {}", problem.sentence());
            }
            sessions.end_all(problem);
        }
        // There is no problem, or no other manager would serve the workers better.
        _ => {
            sessions.set_refusal(None);
        }
    }
}

/// Whether another manager of this epoch could take the sessions. If not, the sessions stay here, because workers would
/// find no manager at all.
async fn has_better_manager(ctx: &ManagerContext) -> bool {
    let own = epochs::lineage(&ctx.peers);
    let others = survey::survey_others(&ctx.peers).await;
    others.iter().any(|(_, answer)| {
        !answer.disk_full && own.relation_to(&survey::lineage_of(answer)) == LineageRelation::Same
    })
}

/// Measures how long this manager has been behind the leader. Holds an index that the leader had applied and this manager
/// had not, and when that was seen. Once this manager reaches that index, the measurement starts again.
#[derive(Debug, Default)]
struct Lag(Option<(u64, Instant)>);

impl Lag {
    /// `leader_applied`: the last entry that the leader has applied. 0 if it does not say.
    fn update(&mut self, leader_applied: u64, applied: u64, now: Instant) -> Duration {
        match self.0 {
            Some((wanted, since)) if applied < wanted => now.saturating_duration_since(since),
            _ => {
                self.0 = (applied < leader_applied).then_some((leader_applied, now));
                Duration::ZERO
            }
        }
    }
}

/// How long the same problem has lasted.
#[derive(Debug, Default)]
struct ProblemTimer(Option<(EndReason, Instant)>);

impl ProblemTimer {
    fn update(&mut self, problem: Option<EndReason>, now: Instant) -> Duration {
        match (self.0, problem) {
            (Some((known, since)), Some(problem)) if known == problem => now.saturating_duration_since(since),
            _ => {
                self.0 = problem.map(|problem| (problem, now));
                Duration::ZERO
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_quorum_full_disk_and_lag_are_problems() {
        assert_eq!(problem(true, false, false), None);
        assert_eq!(problem(false, true, true), Some(EndReason::Stale));
        assert_eq!(problem(true, true, true), Some(EndReason::Full));
        assert_eq!(problem(true, false, true), Some(EndReason::Behind));
    }

    /// Regression: a manager with a full disk applied nothing more, and kept its sessions.
    #[test]
    fn only_a_manager_that_stops_applying_is_behind() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut lag = Lag::default();
        let mut behind =
            |leader_applied, applied, after: u32| lag.update(leader_applied, applied, start + second * after);
        assert_eq!(behind(10, 10, 0), Duration::ZERO);
        assert_eq!([behind(20, 15, 1), behind(30, 20, 2), behind(40, 30, 3)], [Duration::ZERO; 3]);
        assert_eq!([behind(50, 39, 4), behind(60, 39, 9)], [second, second * 6]);
        assert_eq!(behind(60, 40, 10), Duration::ZERO);
        // The leader does not respond. The missing entry still counts as missing.
        assert_eq!(
            [behind(0, 59, 12), behind(0, 60, 13), behind(0, 60, 14)],
            [second * 2, Duration::ZERO, Duration::ZERO]
        );
    }

    #[test]
    fn each_problem_has_its_own_timer() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut timer = ProblemTimer::default();
        let mut lasted = |problem, after: u32| timer.update(problem, start + second * after);
        assert_eq!(
            [lasted(Some(EndReason::Full), 0), lasted(Some(EndReason::Full), 3)],
            [Duration::ZERO, second * 3]
        );
        assert_eq!(
            [lasted(Some(EndReason::Stale), 4), lasted(Some(EndReason::Stale), 6)],
            [Duration::ZERO, second * 2]
        );
        assert_eq!([lasted(None, 7), lasted(Some(EndReason::Full), 8)], [Duration::ZERO; 2]);
    }
}
