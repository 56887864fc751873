//! Serves the clients' requests about backups. `docs/development/design/backups.md` has the design.

mod configure;
mod follow;
mod node;
mod remove;
mod replace;
mod repository;
mod restore;
mod restore_point;
mod runs;
mod stack;
mod state_bundle;
mod upkeep;

pub use node::{drop_mirrors, fetch_backup};
pub use remove::remove_backups;
pub use restore_point::make_for_release;
pub use runs::{back_up_cluster, back_up_volumes, note_result};
pub use stack::{back_up_stack, restore_stack};
pub use upkeep::{check, prune};

use crate::access::Authorized;
use crate::rpc::ManagerContext;
use repository::{repository, with_inventory, writable_restic};
use restore_point::failure_text;
use swarm_identity::random;
use swarm_model::{BACKUPS_LEVEL, Backup, BackupReason, BackupSubject, RESTORE_POINTS_LEVEL};
use swarm_planner::backups::{Capture, Inventory, Kinship, captures, state_fingerprint};
use swarm_proto::stream::StreamSender;
use swarm_proto::v1::{self, backups_request::Action};
use swarm_restic::{Listing, Restic};
use swarm_state::{Command, State};
use tonic::Status;

#[derive(Clone, Copy)]
struct BackupCall<'a> {
    ctx: &'a ManagerContext,
    permit: &'a Authorized<()>,
}

pub(super) async fn serve(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    request: v1::BackupsRequest,
    client: &StreamSender,
) -> Result<v1::StreamEnd, Status> {
    ctx.linearizer.barrier().await?;
    ctx.access.recheck(permit)?;
    check_level(ctx, BACKUPS_LEVEL, "backups need")?;
    let call = BackupCall { ctx, permit };
    match request.action {
        Some(Action::Configure(request)) => client.message(&configure::serve(call, request).await?).await,
        Some(Action::BackUp(request)) => call.back_up(&request.names, client).await,
        Some(Action::List(request)) => call.list(&request.name, client).await,
        Some(Action::Restore(request)) => client.message(&restore::begin(call, request).await?).await,
        Some(Action::Cancel(request)) => restore::cancel(call, &request.name).await,
        Some(Action::Replace(request)) => client.message(&replace::serve(call, request).await?).await,
        Some(Action::Follow(request)) => follow::serve(call, request, client).await,
        None => Err(Status::unimplemented("this manager does not support the request; upgrade it")),
    }?;
    Ok(v1::StreamEnd::default())
}

fn check_level(ctx: &ManagerContext, level: u32, who_needs: &str) -> Result<(), Status> {
    if ctx.replica.read(State::feature_level) < level {
        return Err(Status::failed_precondition(format!(
            "{who_needs} feature level {level}; upgrade all managers"
        )));
    }
    Ok(())
}

pub(super) fn audit_text(request: &v1::BackupsRequest) -> Option<String> {
    Some(match request.action.as_ref()? {
        Action::Configure(_) => "change the settings of backups".to_owned(),
        Action::BackUp(request) if request.names.is_empty() => "back up all volumes".to_owned(),
        Action::BackUp(request) => format!("back up volume {}", request.names.join(", ")),
        Action::Restore(request) if request.dry_run => format!("check a restore of volume {}", request.name),
        Action::Restore(request) if request.new_name.is_empty() => format!("restore volume {}", request.name),
        Action::Restore(request) => format!("restore volume {} as {}", request.name, request.new_name),
        Action::Cancel(request) => format!("cancel the restore of volume {}", request.name),
        Action::Replace(request) if request.dry_run => format!("check a replacement of node {}", request.old),
        Action::Replace(request) => format!("replace node {} with {}", request.old, request.new),
        Action::List(_) | Action::Follow(_) => return None,
    })
}

fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

impl<'a> BackupCall<'a> {
    fn of_rpc(ctx: &'a ManagerContext, permit: &'a Authorized<()>) -> Result<Self, Status> {
        check_level(ctx, RESTORE_POINTS_LEVEL, "this command needs").map(|()| Self { ctx, permit })
    }

    /// The backups that the caller may see.
    async fn listing(self) -> Result<Listing, Status> {
        let _turn = self.ctx.backup_listing.lock().await;
        let all = Restic::new(repository(self.ctx)?, &self.ctx.state_dir)?.list().await?;
        Ok(Listing {
            backups: all.backups.into_iter().filter_map(|backup| self.narrow(backup)).collect(),
            ..all
        })
    }

    fn narrow(self, backup: Backup) -> Option<Backup> {
        self.ctx.replica.read(|state| self.permit.scope().narrow_backup(state, backup))
    }

    /// The part of a new backup that the caller may see.
    fn visible(self, stored: v1::StoredBackup) -> Option<v1::StoredBackup> {
        let added_bytes = stored.added_bytes;
        Some(v1::StoredBackup { added_bytes, ..(&self.narrow(stored.try_into().ok()?)?).into() })
    }

    fn may_see(self, stack: &str) -> bool {
        self.permit.scope().includes(&Some(stack.into()))
    }

    async fn list(self, name: &str, client: &StreamSender) -> Result<(), Status> {
        let listing = self.listing().await?;
        let mut backups = with_inventory(self.ctx, &listing, listed);
        backups.retain(|backup| name.is_empty() || backup.volumes.iter().any(|saved| saved.name == name));
        for backup in &backups {
            client.message(backup).await?;
        }
        if !listing.unreadable.is_empty() {
            let ids = Vec::from_iter(listing.unreadable.iter().map(|id| swarm_model::short_backup_id(id)))
                .join(" ");
            return Err(Status::failed_precondition(format!(
                "the list is incomplete, because these backups cannot be read: {ids}; `swarmctl volume backups --remove {ids}` removes them"
            )));
        }
        if backups.is_empty() && !name.is_empty() && !self.ctx.replica.read(|state| self.owns(state, name)) {
            return Err(Status::not_found(format!("volume {name:?} not found, and no backup has it")));
        }
        Ok(())
    }

    /// One failure does not keep the others from being backed up.
    async fn back_up(self, names: &[String], client: &StreamSender) -> Result<(), Status> {
        writable_restic(self.ctx)?;
        let mut failures = Vec::new();
        for capture in self.ctx.replica.read(|state| self.select(state, names))? {
            match back_up_volumes(self.ctx, &capture, BackupReason::Manual).await {
                Ok(stored) => self.report(Some(stored), client).await?,
                Err(failure) => failures.push(failure_text(&capture, failure.message())),
            }
        }
        match self.back_up_state(names.is_empty()).await {
            Ok(stored) => self.report(stored, client).await?,
            Err(failure) => failures.push(failure),
        }
        if failures.is_empty() { Ok(()) } else { Err(Status::failed_precondition(failures.join("; "))) }
    }

    /// A restore needs a state that knows the volumes.
    async fn back_up_state(self, even_if_unchanged: bool) -> Result<Option<v1::StoredBackup>, String> {
        if !even_if_unchanged && self.ctx.replica.read(is_state_saved) {
            return Ok(None);
        }
        let result = back_up_cluster(self.ctx, BackupReason::Manual).await;
        result
            .map(Some)
            .map_err(|failure| format!("cannot back up the cluster's state: {}", failure.message()))
    }

    async fn report(self, stored: Option<v1::StoredBackup>, client: &StreamSender) -> Result<(), Status> {
        match stored.and_then(|stored| self.visible(stored)) {
            Some(visible) => client.message(&visible).await,
            None => Ok(()),
        }
    }

    fn select(self, state: &State, names: &[String]) -> Result<Vec<Capture>, Status> {
        let mut all = captures(state);
        if let Some(unknown) = names.iter().find(|name| !self.owns(state, name)) {
            return Err(Status::not_found(format!(
                "volume {unknown:?} not found; `swarmctl volume ls` lists the volumes"
            )));
        }
        if let Some(name) =
            names.iter().find(|name| all.iter().all(|capture| !capture.volumes.contains(*name)))
        {
            return Err(Status::failed_precondition(format!(
                "volume {name:?} gets no backups; give it `x-backup: \"@hourly\"` in its stack file, and deploy that"
            )));
        }
        let is_meant = |name: &String| self.owns(state, name) && (names.is_empty() || names.contains(name));
        all.retain(|capture| capture.volumes.iter().any(is_meant));
        Ok(all)
    }

    fn owns(self, state: &State, name: &str) -> bool {
        state.volumes_named(name).any(|volume| self.permit.scope().includes(&volume.stack))
    }

    /// Returns once this manager has applied the command.
    async fn write(self, command: impl Into<Command>) -> Result<(), Status> {
        let permit = self.permit.clone().map(|()| command.into());
        let done = self.ctx.proposer.propose(permit, random::new_id()).await?;
        self.ctx
            .linearizer
            .applied_here(done.index)
            .await
            .map(drop)
            .map_err(|e| Status::unavailable(e.to_string()))
    }
}

/// Oldest first.
fn listed(inventory: &Inventory<'_>) -> Vec<v1::StoredBackup> {
    let message = |(backup, kinship): (&Backup, Kinship)| v1::StoredBackup {
        is_foreign: kinship == Kinship::Foreign,
        is_of_other_server: kinship != Kinship::Foreign && !kinship.is_in_line(),
        is_damaged: inventory.is_damaged(backup),
        ..backup.into()
    };
    inventory.all().map(message).collect()
}

fn is_state_saved(state: &State) -> bool {
    let status = state.backup_status(&BackupSubject::Cluster).filter(|status| status.failure.is_none());
    status.and_then(|status| status.success).is_some_and(|last| last.fingerprint == state_fingerprint(state))
}
