//! Fetches the backup of a cluster, with its images, from a repository.

use super::restore::OpenedBackup;
use crate::backup::{Bundle, Passphrase};
use crate::rpc::backup_status::restore_failure;
use std::io;
use std::path::Path;
use swarm_model::Repository;
use swarm_planner::backups::choose_state_backup;
use swarm_restic::{Restic, Zeros};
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
        let backups = restic.list().await?;
        let chosen = choose_state_backup(&backups, at).map_err(restore_failure)?;
        let images = state_dir.join("images");
        let bundle = Bundle::empty(&images).map_err(unusable)?;
        restic.fetch(&chosen.id, &Bundle::ENTRIES, &bundle.directory, Zeros::Written).await?;
        let passphrase =
            former_password.unwrap_or_else(|| Passphrase::given(repository.password().to_owned()));
        let unpacking =
            tokio::task::spawn_blocking(move || unpack(&bundle, repository, &passphrase, &images));
        unpacking.await.map_err(|e| unusable(e.into()))?.map_err(unusable)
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
