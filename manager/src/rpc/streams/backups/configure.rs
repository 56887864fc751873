//! Changes the settings of backups. A repository is stored only once it has been opened.

use super::BackupCall;
use crate::rpc::backup_status::PAUSED_WARNING;
use std::path::Path;
use swarm_model::{KeyText, Repository};
use swarm_proto::v1;
use swarm_restic::{Restic, ResticError};
use swarm_state::BackupChange;
use tonic::Status;

const DIRECTORY_WARNING: &str = "a directory protects against a lost host only if it is on other storage, such as an NFS share, \
    and mounted on every manager and every node with a volume";

pub(super) async fn serve(
    call: BackupCall<'_>,
    request: v1::ConfigureBackups,
) -> Result<v1::BackupsConfigured, Status> {
    let mut response = v1::BackupsConfigured::default();
    let ping = request.ping.map(read_ping).transpose()?;
    let repository =
        request.repository.map(|given| (!given.location.is_empty()).then(|| Repository::from(given)));
    match &repository {
        Some(Some(repository)) => {
            response.is_new = open(call, repository).await.map_err(|error| unusable(call, &error))?;
            response.warnings.extend(repository.is_directory().then(|| DIRECTORY_WARNING.to_owned()));
        }
        None if ping != Some(None) => drop(super::repository(call.ctx)?),
        Some(None) | None => {}
    }
    let changes = [
        request.is_paused.filter(|is_paused| *is_paused).map(BackupChange::SetPaused),
        repository.map(BackupChange::SetRepository),
        ping.map(BackupChange::SetPing),
        request.is_paused.filter(|is_paused| !is_paused).map(BackupChange::SetPaused),
    ];
    for change in changes.into_iter().flatten() {
        call.write(change).await?;
    }
    if request.is_paused.is_none() && call.ctx.replica.read(|state| state.backup_settings().is_paused) {
        response.warnings.push(PAUSED_WARNING.to_owned());
    }
    Ok(response)
}

async fn open(call: BackupCall<'_>, repository: &Repository) -> Result<bool, ResticError> {
    // restic would create the whole path on the local disk, in place of a share that is not mounted.
    if repository.is_directory()
        && let Some(parent) = Path::new(&repository.location.0).parent()
        && tokio::fs::try_exists(parent).await.is_ok_and(|exists| !exists)
    {
        return Err(ResticError::Invalid(format!("{} does not exist; mount or create it", parent.display())));
    }
    Restic::new(repository.clone(), &call.ctx.state_dir)?.open_or_create().await
}

fn unusable(call: BackupCall<'_>, error: &ResticError) -> Status {
    let host = call.ctx.replica.read(|state| state.hostname(call.ctx.me().node));
    Status::failed_precondition(format!("{host} cannot use the backup repository: {error}"))
}

fn read_ping(url: String) -> Result<Option<KeyText>, Status> {
    if url.is_empty() {
        return Ok(None);
    }
    swarm_acme::check_outside_url(&url, "the backup ping").map_err(Status::invalid_argument)?;
    Ok(Some(KeyText(url)))
}
