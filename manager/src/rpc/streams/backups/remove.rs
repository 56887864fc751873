//! Serves the control RPC that removes backups.

use super::BackupCall;
use super::repository::writable_restic;
use super::runs::write;
use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::backup_status::restore_failure;
use swarm_model::{Backup, short_backup_id};
use swarm_planner::backups::{Inventory, RestoreError};
use swarm_proto::v1;
use swarm_restic::Listing;
use swarm_state::{BackupChange, State};
use tonic::Status;

/// A shorter one may be a typing error.
const MIN_ID_CHARS: usize = 8;
const MAX_IDS: usize = 1_000;

pub async fn remove_backups(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveBackupsRequest>,
) -> Result<v1::RemoveBackupsResponse, Status> {
    let (permit, request) = permit.split();
    let call = BackupCall::of_rpc(ctx, &permit)?;
    if request.ids.len() > MAX_IDS {
        return Err(Status::invalid_argument(format!("one command removes at most {MAX_IDS} backups")));
    }
    let restic = writable_restic(ctx)?;
    let listing = call.listing().await?;
    let (backups, unreadable) = ctx.replica.read(|state| select(state, &listing, &request))?;
    let ids = backups.iter().map(|backup| &backup.id).chain(&unreadable);
    let result = restic.forget(&Vec::from_iter(ids.map(String::as_str))).await;
    // Some may be gone even after a failure.
    write(ctx, BackupChange::NoteRemoval(backups.iter().map(|backup| backup.order).collect())).await?;
    result?;
    Ok(v1::RemoveBackupsResponse { backups: backups.iter().map(Into::into).collect(), unreadable })
}

/// Returns the named backups, and the IDs of the unreadable ones among them.
fn select(
    state: &State,
    listing: &Listing,
    request: &v1::RemoveBackupsRequest,
) -> Result<(Vec<Backup>, Vec<String>), Status> {
    let inventory = Inventory::new(state, &listing.backups, listing.unreadable.len());
    let mut backups = Vec::new();
    let mut unreadable = Vec::new();
    for id in &request.ids {
        if id.len() < MIN_ID_CHARS {
            return Err(Status::invalid_argument(format!(
                "give at least {MIN_ID_CHARS} characters of the ID {id:?}"
            )));
        }
        match listing.unreadable.iter().find(|full| full.starts_with(id)) {
            Some(full) => unreadable.push(full.clone()),
            None => backups.extend(find_removable(state, &inventory, id, request.force)?),
        }
    }
    backups.sort_by_key(|backup| (backup.order, backup.id.clone()));
    backups.dedup();
    Ok((backups, unreadable))
}

/// `None` for a damaged backup that has expired since `doctor` named it.
fn find_removable(
    state: &State,
    inventory: &Inventory<'_>,
    id: &str,
    force: bool,
) -> Result<Option<Backup>, Status> {
    let short = short_backup_id(id);
    let is_damaged = state.backup_settings().verification.is_damaged(id);
    let backup = match inventory.find(id, |_| true) {
        Err(RestoreError::NotFound(_)) if is_damaged => return Ok(None),
        found => found.map_err(restore_failure)?,
    };
    if state.active_restores().any(|restore| restore.backup.id == backup.id) {
        return Err(Status::failed_precondition(format!("backup {short} is being restored")));
    }
    let is_own = inventory.line().any(|own| own.id == backup.id);
    if !is_own && !is_damaged && !force {
        return Err(Status::failed_precondition(format!(
            "backup {short} belongs to another cluster or server, so nothing was removed; to remove it anyway, pass `--force`"
        )));
    }
    Ok(Some(backup.clone()))
}
