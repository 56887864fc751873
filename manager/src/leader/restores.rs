//! The steps of a restore, for `data_driver`. The node downloads the files itself, and the leader only tells it when to continue.

use super::data_driver::{DataWork, Next, RECHECK, write};
use crate::rpc::ManagerContext;
use crate::rpc::streams::backups::fetch_backup;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_model::{BackupSubject, RequestId, RestorePhase, Revision, VolumeRestore};
use swarm_os::now_ms;
use swarm_planner::backups::{RestoreAction, after_failed_attempt, next_restore_action};
use swarm_proto::stream::broken;
use swarm_proto::v1;
use swarm_state::{BackupChange, Command, RestoreStep, State};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

const POLL: Duration = Duration::from_millis(200);
const EXIT_DEADLINE: Duration = Duration::from_secs(30 * 60);
const FINISH_ATTEMPTS: usize = 10;
/// Each runs a restic. The members of a group wait for each other, so they have no limit.
const MAX_PER_NODE: usize = 2;

impl DataWork for VolumeRestore {
    /// A download reports no progress.
    const ABANDONED_AFTER: Duration = Duration::ZERO;

    fn next_to_drive(state: &State, driven: &BTreeSet<RequestId>) -> Option<RequestId> {
        let busy =
            |node| state.active_restores().filter(|one| one.node == node && driven.contains(&one.id)).count();
        let mut waiting = state.active_restores().filter(|record| !driven.contains(&record.id));
        waiting
            .find(|record| record.group.is_some() || busy(record.node) < MAX_PER_NODE)
            .map(|record| record.id)
    }

    fn find<'s>(state: &'s State, id: &RequestId) -> Option<&'s Self> {
        state.restore(id)
    }

    fn progress(&self) -> (u32, Revision) {
        (self.attempt, self.revision)
    }

    fn next(&self, _: &State, _: u64) -> Option<Next> {
        self.is_active().then_some(Next::Attempt)
    }

    fn begin_attempt(&self) -> Command {
        advance(self, RestoreStep::BeginAttempt)
    }

    async fn transfer(&self, ctx: &ManagerContext) -> Result<(), Status> {
        tracing::info!(volumes = ?self.volumes.keys(), attempt = self.attempt, "restoring volumes");
        let mut node = fetch_backup(ctx, self).await?;
        let downloaded = node.rx.message::<v1::Proceed>().await;
        if downloaded.as_ref().is_err_and(|failure| failure.code() == Code::DataLoss) {
            // The check finds a backup that is whole. An older cluster has none, and rejects this.
            let _ = write(ctx, BackupChange::Forget(vec![BackupSubject::Check]).into()).await;
        }
        downloaded?.ok_or_else(broken)?;
        tokio::select! {
            stopped = stop_tasks(ctx, self) => stopped?,
            ended = node.rx.data() => return Err(ended.err().unwrap_or_else(broken)),
        }
        node.tx.message(&v1::Proceed {}).await?;
        let v1::KeptVolumes { mut kept } = node.rx.message().await?.ok_or_else(broken)?;
        kept.retain(|copy, name| self.volumes.contains_key(name) && swarm_model::is_plain_volume_name(copy));
        let kept = kept.into_iter().take(self.volumes.len()).collect();
        // The fence: this attempt is still the current one while the node holds its locks.
        write(ctx, advance(self, RestoreStep::Install { kept })).await?;
        node.tx.message(&v1::Proceed {}).await?;
        node.rx.data().await?;
        finish(ctx, self).await
    }

    fn after_failure(&self, state: &State, reason: String, is_permanent: bool) -> Option<Command> {
        Some(advance(self, after_failed_attempt(state, self, reason, is_permanent)))
    }
}

/// Returns when the volumes may be replaced.
async fn stop_tasks(ctx: &ManagerContext, record: &VolumeRestore) -> Result<(), Status> {
    let mut running_until = Instant::now();
    loop {
        let (phase, action) = ctx.replica.read(|state| decide(state, record)).ok_or_else(broken)?;
        if phase == RestorePhase::Downloading {
            running_until = Instant::now();
        }
        match action {
            RestoreAction::Install => return Ok(()),
            RestoreAction::Propose(step) => write(ctx, advance(record, step)).await?,
            RestoreAction::Wait(reason) if running_until.elapsed() > EXIT_DEADLINE => {
                return Err(Status::failed_precondition(reason));
            }
            RestoreAction::Wait(_) => sleep(POLL).await,
        }
    }
}

fn decide(state: &State, record: &VolumeRestore) -> Option<(RestorePhase, RestoreAction)> {
    let current = state.restore(&record.id)?;
    Some((current.phase.clone(), next_restore_action(state, current, now_ms())))
}

/// Another attempt would download everything again, while the tasks are stopped.
async fn finish(ctx: &ManagerContext, record: &VolumeRestore) -> Result<(), Status> {
    for _ in 1..FINISH_ATTEMPTS {
        if write(ctx, advance(record, RestoreStep::Finish)).await.is_ok() {
            return Ok(());
        }
        sleep(RECHECK).await;
    }
    write(ctx, advance(record, RestoreStep::Finish)).await
}

fn advance(record: &VolumeRestore, step: RestoreStep) -> Command {
    BackupChange::AdvanceRestore { id: record.id, attempt: record.attempt, step }.into()
}
