//! Serves the clients' requests about backups. `docs/development/design/backups.md` has the design.

mod configure;
mod follow;
mod node;
mod replace;
mod restore;
mod runs;

pub use node::{drop_mirrors, fetch_backup};
pub use runs::{back_up_cluster, back_up_volumes, note_result, prune};

use crate::access::Authorized;
use crate::rpc::ManagerContext;
use swarm_identity::random;
use swarm_model::{BACKUPS_LEVEL, Backup, BackupSubject, Repository};
use swarm_planner::backups::{Capture, captures, state_fingerprint};
use swarm_proto::stream::StreamSender;
use swarm_proto::v1::{self, backups_request::Action};
use swarm_restic::Restic;
use swarm_state::{Command, State};
use tonic::Status;

#[derive(Clone, Copy)]
struct BackupCall<'a> {
    ctx: &'a ManagerContext,
    permit: &'a Authorized<()>,
    client: &'a StreamSender,
}

pub(super) async fn serve(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    request: v1::BackupsRequest,
    client: &StreamSender,
) -> Result<v1::StreamEnd, Status> {
    ctx.linearizer.barrier().await?;
    ctx.access.recheck(permit)?;
    if ctx.replica.read(State::feature_level) < BACKUPS_LEVEL {
        return Err(Status::failed_precondition(format!(
            "backups need feature level {BACKUPS_LEVEL}; upgrade all managers"
        )));
    }
    let call = BackupCall { ctx, permit, client };
    match request.action {
        Some(Action::Configure(request)) => configure::serve(call, request).await,
        Some(Action::BackUp(request)) => call.back_up(&request.names).await,
        Some(Action::List(request)) => call.list(&request.name).await,
        Some(Action::Restore(request)) => restore::begin(call, request).await,
        Some(Action::Cancel(request)) => restore::cancel(call, &request.name).await,
        Some(Action::Replace(request)) => replace::serve(call, request).await,
        Some(Action::Follow(request)) => follow::serve(call, request).await,
        None => Err(Status::unimplemented("this manager does not support the request; upgrade it")),
    }?;
    Ok(v1::StreamEnd::default())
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

fn repository(ctx: &ManagerContext) -> Result<Repository, Status> {
    ctx.replica
        .read(|state| state.backup_settings().repository.clone())
        .ok_or_else(crate::rpc::backup_status::no_repository)
}

impl BackupCall<'_> {
    /// Those that the caller may see, oldest first.
    async fn backups(self) -> Result<Vec<Backup>, Status> {
        let _turn = self.ctx.backup_listing.lock().await;
        let all = Restic::new(repository(self.ctx)?, &self.ctx.state_dir)?.list().await?;
        Ok(all.into_iter().filter_map(|backup| self.narrow(backup)).collect())
    }

    fn narrow(self, backup: Backup) -> Option<Backup> {
        self.ctx.replica.read(|state| self.permit.scope().narrow_backup(state, backup))
    }

    async fn list(self, name: &str) -> Result<(), Status> {
        let mut backups = self.backups().await?;
        backups.retain(|backup| name.is_empty() || backup.volume(name).is_some());
        if backups.is_empty() && !name.is_empty() && !self.ctx.replica.read(|state| self.owns(state, name)) {
            return Err(Status::not_found(format!("volume {name:?} not found, and no backup has it")));
        }
        let own = self.ctx.replica.read(|state| Some(state.cluster()?.id));
        for backup in &backups {
            self.client
                .message(&v1::StoredBackup { is_foreign: Some(backup.cluster) != own, ..backup.into() })
                .await?;
        }
        Ok(())
    }

    /// One failure does not keep the others from being backed up.
    async fn back_up(self, names: &[String]) -> Result<(), Status> {
        runs::writable_repository(self.ctx)?;
        let mut failures = Vec::new();
        for capture in self.ctx.replica.read(|state| self.select(state, names))? {
            let what = capture.volumes.iter().cloned().collect::<Vec<_>>().join(", ");
            failures.extend(self.report(&what, back_up_volumes(self.ctx, &capture).await).await?);
        }
        // A restore needs a state that knows the volumes.
        if names.is_empty() || !self.ctx.replica.read(is_state_saved) {
            failures.extend(self.report("the cluster's state", back_up_cluster(self.ctx).await).await?);
        }
        if failures.is_empty() { Ok(()) } else { Err(Status::failed_precondition(failures.join("; "))) }
    }

    /// Returns the text of a failure.
    async fn report(
        self,
        what: &str,
        result: Result<v1::StoredBackup, Status>,
    ) -> Result<Option<String>, Status> {
        let stored = match result {
            Ok(stored) => stored,
            Err(failure) => return Ok(Some(format!("cannot back up {what}: {}", failure.message()))),
        };
        let added_bytes = stored.added_bytes;
        if let Some(visible) = self.narrow(stored.try_into()?) {
            self.client.message(&v1::StoredBackup { added_bytes, ..(&visible).into() }).await?;
        }
        Ok(None)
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

fn is_state_saved(state: &State) -> bool {
    let status = state.backup_status(&BackupSubject::Cluster).filter(|status| status.failure.is_none());
    status.and_then(|status| status.success).is_some_and(|last| last.fingerprint == state_fingerprint(state))
}
