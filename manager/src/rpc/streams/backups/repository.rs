//! Opens the cluster's repository, and makes sure that the cluster may write to it.

use super::runs::write;
use crate::rpc::ManagerContext;
use crate::rpc::backup_status::no_repository;
use std::time::Duration;
use swarm_model::{RESTORE_POINTS_LEVEL, Repository};
use swarm_planner::backups::Inventory;
use swarm_restic::{Listing, Restic};
use swarm_state::{BackupChange, State};
use tokio::time::{Instant, timeout};
use tonic::Status;

/// For this long, the backups rely on the last look for a successor. A server that has just started has none to rely on.
const LOOK_LASTS: Duration = Duration::from_secs(120);
const LOOK_DEADLINE: Duration = Duration::from_secs(30);
const SUCCEEDED: &str = "this cluster was restored on another server, which now makes its backups; if that one is in use, shut this \
    one down";

pub(super) fn repository(ctx: &ManagerContext) -> Result<Repository, Status> {
    ctx.replica.read(|state| state.backup_settings().repository.clone()).ok_or_else(no_repository)
}

pub(super) fn writable_restic(ctx: &ManagerContext) -> Result<Restic, Status> {
    let settings = ctx.replica.read(|state| state.backup_settings().clone());
    let why = match settings.successors {
        Some(_) => format!("{SUCCEEDED}; otherwise"),
        None => "backups are paused; unless this cluster is a drill,".to_owned(),
    };
    if settings.is_paused {
        return Err(Status::failed_precondition(format!("{why} run `swarmctl update --backups resume`")));
    }
    Ok(Restic::new(repository(ctx)?, &ctx.state_dir)?)
}

pub(super) fn with_inventory<T>(
    ctx: &ManagerContext,
    listing: &Listing,
    read: impl FnOnce(&Inventory<'_>) -> T,
) -> T {
    ctx.replica.read(|state| read(&Inventory::new(state, &listing.backups, listing.unreadable.len())))
}

/// A repository that cannot be listed may still take backups, so that is no failure.
pub(super) async fn check_not_succeeded(ctx: &ManagerContext, restic: &Restic) -> Result<(), Status> {
    let asked = Instant::now();
    let mut looked = ctx.successor_look.lock().await;
    if looked.is_some_and(|at| asked.saturating_duration_since(at) < LOOK_LASTS) {
        return Ok(());
    }
    if let Ok(Ok(listing)) = timeout(LOOK_DEADLINE.saturating_sub(asked.elapsed()), restic.list()).await {
        check_has_no_successor(ctx, &listing).await?;
        *looked = Some(Instant::now());
    }
    Ok(())
}

/// Pauses the backups if it has one.
pub(super) async fn check_has_no_successor(ctx: &ManagerContext, listing: &Listing) -> Result<(), Status> {
    let Some(successors) = with_inventory(ctx, listing, |inventory| inventory.successors()) else {
        return Ok(());
    };
    if ctx.replica.read(State::feature_level) >= RESTORE_POINTS_LEVEL {
        write(ctx, BackupChange::NoteSuccessors(successors)).await?;
        writable_restic(ctx)?;
    }
    Err(Status::failed_precondition(SUCCEEDED))
}
