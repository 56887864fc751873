//! The steps of a volume move, for `data_driver`. The data passes through the leader, because workers accept no streams.

use super::data_driver::{DataWork, Next, write};
use crate::rpc::ManagerContext;
use crate::rpc::streams::NodeVolume;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use swarm_model::{RequestId, Revision, VolumeMove};
use swarm_planner::{MAX_COPY_ATTEMPTS, MoveAction, next_move_action};
use swarm_state::{AdvanceMove, Command, MoveStep, State};
use tokio::time::{Instant, sleep};
use tonic::Status;

const PROGRESS_EVERY: Duration = Duration::from_secs(3);

impl DataWork for VolumeMove {
    const ABANDONED_AFTER: Duration = Duration::from_secs(12);

    fn next_to_drive(state: &State, driven: &BTreeSet<RequestId>) -> Option<RequestId> {
        state.unfinished_moves().map(|record| record.id).find(|id| !driven.contains(id))
    }

    fn find<'s>(state: &'s State, id: &RequestId) -> Option<&'s Self> {
        state.volume_move(id)
    }

    fn progress(&self) -> (u32, Revision) {
        (self.attempt, self.revision)
    }

    fn next(&self, state: &State, now_ms: u64) -> Option<Next> {
        let (command, after_ms) = match next_move_action(state, self, now_ms)? {
            MoveAction::Copy => return Some(Next::Attempt),
            MoveAction::Abort(reason) => (abort(self, reason), 0),
            MoveAction::Wait { reason, limit_ms } => (abort(self, reason), limit_ms),
            MoveAction::StopTasks => (advance(self, MoveStep::StopTasks), 0),
            MoveAction::Watch { limit_ms } => (advance(self, MoveStep::Keep), limit_ms),
            MoveAction::Keep => (advance(self, MoveStep::Keep), 0),
            MoveAction::Return(reason) => (advance(self, MoveStep::Return { reason }), 0),
        };
        Some(Next::Propose(command.into(), Duration::from_millis(after_ms)))
    }

    fn begin_attempt(&self) -> Command {
        if self.attempt < MAX_COPY_ATTEMPTS {
            return advance(self, MoveStep::BeginCopy);
        }
        // A leader that sees the last attempt fail gives its cause instead.
        let reason = format!(
            "the copy was interrupted {MAX_COPY_ATTEMPTS} times, last by the loss of a manager; check the managers with `swarmctl doctor`"
        );
        abort(self, reason)
    }

    async fn transfer(&self, ctx: &ManagerContext) -> Result<(), Status> {
        let Self { id, volumes, attempt, return_reason, .. } = self;
        tracing::info!(%id, ?volumes, attempt, return_reason, "copying volumes to another node");
        let copied = AtomicU64::new(0);
        tokio::select! {
            result = copy_all(ctx, self, &copied) => result?,
            failure = record_progress(ctx, self, &copied) => return Err(failure),
        }
        write(ctx, advance(self, MoveStep::Switch)).await
    }

    fn after_failure(&self, _: &State, reason: String, is_permanent: bool) -> Option<Command> {
        (is_permanent || self.attempt >= MAX_COPY_ATTEMPTS).then(|| abort(self, reason))
    }
}

async fn copy_all(ctx: &ManagerContext, record: &VolumeMove, copied: &AtomicU64) -> Result<(), Status> {
    let count = |bytes: usize| {
        copied.fetch_add(bytes as u64, Ordering::Relaxed);
    };
    for name in &record.volumes {
        let replace = ctx.replica.read(|state| state.is_outdated_copy(record.to, name));
        let source = NodeVolume { ctx, node: record.from, name };
        if replace {
            source.check_replaces(record.to).await?;
        }
        let staged = source.copy_to(record.to, replace, count).await?;
        // The fence: this attempt is still the current one while the target holds its lock, so no later one has installed anything.
        write(ctx, advance(record, MoveStep::NoteVerified { name: name.clone() })).await?;
        staged.install().await?;
    }
    // The earlier copies may have been unused for hours, which is what `docker volume prune` looks for.
    for name in record.volumes.iter().rev().skip(1) {
        NodeVolume { ctx, node: record.to, name }.check_exists().await?;
    }
    Ok(())
}

/// Returns once the reports have failed for so long that a leader may need the target's lock for another attempt.
async fn record_progress(ctx: &ManagerContext, record: &VolumeMove, copied: &AtomicU64) -> Status {
    let mut reported = Instant::now();
    loop {
        sleep(PROGRESS_EVERY).await;
        let step = MoveStep::NoteProgress { copied_bytes: copied.load(Ordering::Relaxed) };
        match write(ctx, advance(record, step)).await {
            Ok(()) => reported = Instant::now(),
            Err(failure) if reported.elapsed() > VolumeMove::ABANDONED_AFTER => return failure,
            Err(_) => {}
        }
    }
}

fn advance(record: &VolumeMove, step: MoveStep) -> Command {
    Command::AdvanceMove(AdvanceMove { id: record.id, attempt: record.attempt, step })
}

fn abort(record: &VolumeMove, reason: String) -> Command {
    Command::AbortMove { id: record.id, reason }
}
