//! Serves the control RPC that removes backups.

use super::BackupCall;
use super::repository::{with_inventory, writable_restic};
use super::runs::write;
use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::backup_status::restore_failure;
use swarm_model::{Backup, short_backup_id};
use swarm_planner::backups::RestoreError;
use swarm_proto::v1;
use swarm_restic::Listing;
use swarm_state::BackupChange;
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
            None => backups.extend(find_removable(ctx, &listing, id, request.force)?),
        }
    }
    backups.sort_by_key(|backup| (backup.order, backup.id.clone()));
    backups.dedup();
    let ids = backups.iter().map(|backup| &backup.id).chain(&unreadable);
    let result = restic.forget(&Vec::from_iter(ids.map(String::as_str))).await;
    // Some may be gone even after a failure.
    write(ctx, BackupChange::NoteRemoval(backups.iter().map(|backup| backup.order).collect())).await?;
    result?;
    Ok(v1::RemoveBackupsResponse { backups: backups.iter().map(Into::into).collect(), unreadable })
}

/// `None` for a damaged backup that has expired since `doctor` named it.
fn find_removable(
    ctx: &ManagerContext,
    listing: &Listing,
    id: &str,
    force: bool,
) -> Result<Option<Backup>, Status> {
    let short = short_backup_id(id);
    let damage = ctx.replica.read(|state| state.backup_settings().verification.damage.clone());
    let is_damaged = damage.is_some_and(|damage| damage.backups.contains(short));
    let backup = match with_inventory(ctx, listing, |inventory| inventory.find(id, |_| true).cloned()) {
        Err(RestoreError::NotFound(_)) if is_damaged => return Ok(None),
        found => found.map_err(restore_failure)?,
    };
    if ctx.replica.read(|state| state.active_restores().any(|restore| restore.backup.id == backup.id)) {
        return Err(Status::failed_precondition(format!("backup {short} is being restored")));
    }
    let is_own = with_inventory(ctx, listing, |inventory| inventory.line().any(|own| own.id == backup.id));
    if !is_own && !is_damaged && !force {
        return Err(Status::failed_precondition(format!(
            "backup {short} belongs to another cluster or server, so nothing was removed; to remove it anyway, pass `--force`"
        )));
    }
    Ok(Some(backup))
}
