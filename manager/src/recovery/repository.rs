//! Fetches the backup of a cluster, with its images, from a repository.

use super::restore::OpenedBackup;
use crate::backup::{Bundle, Passphrase};
use crate::rpc::backup_status::restore_failure;
use std::io;
use std::path::Path;
use swarm_model::{Backup, Repository};
use swarm_planner::backups::{choose_state_backup, earlier_state_backup};
use swarm_restic::{Listing, Restic, ResticError, Zeros};
use tonic::Status;

impl OpenedBackup {
    /// Also adds the backup's images to those below `state_dir`. `at` is the beginning of its ID.
    pub async fn fetch(
        repository: Repository,
        former_password: Option<Passphrase>,
        at: Option<&str>,
        state_dir: &Path,
    ) -> Result<Self, Status> {
        let restic = Restic::new(repository.clone(), state_dir)?;
        let Listing { backups, unreadable } = restic.list().await?;
        let (chosen, fork) = choose_state_backup(&backups, unreadable.len(), at).map_err(restore_failure)?;
        let images = state_dir.join("images");
        let bundle = Bundle::empty(&images).map_err(unusable)?;
        let fetched = restic.fetch(&chosen.id, &Bundle::ENTRIES, &bundle.directory, Zeros::Written).await;
        fetched.map_err(|error| not_fetched(error, chosen, earlier_state_backup(&backups, chosen)))?;
        let passphrase =
            former_password.unwrap_or_else(|| Passphrase::given(repository.password().to_owned()));
        let unpacking =
            tokio::task::spawn_blocking(move || unpack(&bundle, repository, &passphrase, &images));
        let opened = unpacking.await.map_err(|e| unusable(e.into()))?.map_err(unusable)?;
        Ok(Self { fork, ..opened })
    }
}

fn not_fetched(error: ResticError, failed: &Backup, earlier: Option<&Backup>) -> Status {
    match (&error, earlier) {
        (ResticError::Damaged(_), Some(earlier)) => Status::failed_precondition(format!(
            "cannot restore backup {}: {error}; for the one before it, pass `--at {}`",
            failed.short_id(),
            earlier.short_id()
        )),
        _ => error.into(),
    }
}

fn unpack(
    bundle: &Bundle,
    repository: Repository,
    passphrase: &Passphrase,
    images: &Path,
) -> io::Result<OpenedBackup> {
    let opened = OpenedBackup::open(&bundle.fetched_state()?, passphrase).map_err(|e| {
        io::Error::other(format!(
            "{e}; if the repository had another password then, pass it with `--passphrase-file`"
        ))
    })?;
    bundle.install_images(images)?;
    Ok(OpenedBackup { repository: Some(repository), ..opened })
}

fn unusable(error: io::Error) -> Status {
    Status::failed_precondition(format!("cannot use the backup: {error}"))
}
