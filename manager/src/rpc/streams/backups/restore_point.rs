//! Backs up the volumes of a stack as one restore point.

use super::runs::{Run, write};
use crate::rpc::ManagerContext;
use futures::FutureExt;
use futures::future::{join_all, try_join};
use std::time::Duration;
use swarm_model::{BackupReason, RestorePoint, short_backup_id};
use swarm_planner::backups::{Capture, awaited_captures, obstacle_to_restore_point};
use swarm_proto::v1;
use swarm_state::BackupChange;
use tokio::time::timeout;
use tonic::Status;

/// Nobody should wait while restic retries a storage that is down.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct Point {
    pub(super) backups: Vec<v1::StoredBackup>,
    pub(super) failures: Vec<String>,
}

/// Makes the one that the stack's open release waits for.
pub async fn make_for_release(ctx: &ManagerContext, stack: &str, release: u32) -> Result<(), Status> {
    let mut captures = ctx.replica.read(|state| awaited_captures(state, stack));
    if captures.is_empty() {
        return Ok(());
    }
    let mut failures = Vec::new();
    for capture in std::mem::take(&mut captures) {
        match ctx.replica.read(|state| obstacle_to_restore_point(state, &capture)) {
            Some(obstacle) => failures.push(failure_text(&capture, obstacle)),
            None => captures.push(capture),
        }
    }
    let made = attempt(ctx, &captures, stack, release).await;
    let made =
        made.unwrap_or_else(|failure| Point { failures: vec![failure.message().into()], ..Point::default() });
    failures.extend(made.failures);
    let point = RestorePoint {
        backup: made.backups.first().map(|stored| short_backup_id(&stored.id).to_owned()),
        error: (!failures.is_empty()).then(|| failures.join(", and ")),
    };
    write(ctx, BackupChange::NoteRestorePoint { stack: stack.into(), release, point }).await
}

async fn attempt(
    ctx: &ManagerContext,
    captures: &[Capture],
    stack: &str,
    release: u32,
) -> Result<Point, Status> {
    if captures.is_empty() {
        return Ok(Point::default());
    }
    let mut run = Run::begin(ctx, BackupReason::Release(release)).await?;
    run.release = Some((stack, release));
    run.make_point(captures).await
}

impl Run<'_> {
    /// One failure does not keep the others from being backed up, unless it is that of the storage.
    pub(super) async fn make_point(&self, captures: &[Capture]) -> Result<Point, Status> {
        let backups = join_all(captures.iter().map(|capture| self.back_up(capture)));
        let (results, ()) = try_join(backups.map(Ok), self.check_responds()).await?;
        let mut point = Point::default();
        for (capture, result) in captures.iter().zip(results) {
            match result {
                Ok(stored) => point.backups.push(stored),
                Err(failure) => point.failures.push(failure_text(capture, failure.message())),
            }
        }
        Ok(point)
    }

    async fn check_responds(&self) -> Result<(), Status> {
        let response = timeout(RESPONSE_DEADLINE, self.restic.check_readable()).await;
        Ok(response.map_err(|_| Status::unavailable("the backup repository is not responding"))??)
    }
}

pub(super) fn failure_text(capture: &Capture, reason: &str) -> String {
    format!(
        "cannot back up {}: {reason}",
        Vec::from_iter(capture.volumes.iter().map(String::as_str)).join(", ")
    )
}
