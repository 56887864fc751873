//! Deletes backups. restic exits with 0 after it has skipped a snapshot or failed to delete a file, so the result is verified.

use crate::command::Invocation;
use crate::error::ResticError;
use crate::messages::is_id;
use crate::process::Limit;
use crate::restic::Restic;
use std::collections::BTreeSet;
use swarm_model::Backup;

/// Keeps the command line short.
const MAX_FORGOTTEN: usize = 10_000;

impl Restic {
    /// Deletes these snapshots, and leaves their data to the next pruning. One that does not exist counts as deleted.
    pub async fn forget(&self, ids: &[&str]) -> Result<(), ResticError> {
        // restic also takes words such as `latest`.
        if let Some(id) = ids.iter().find(|id| !is_id(id)) {
            return Err(ResticError::Invalid(format!("{id:?} is not the ID of a backup")));
        }
        for some in ids.chunks(MAX_FORGOTTEN) {
            self.forget_some(some).await?;
        }
        Ok(())
    }

    async fn forget_some(&self, ids: &[&str]) -> Result<(), ResticError> {
        let arguments = [&["forget", "--"], ids].concat();
        let finished = self.run_locking(Invocation::new(&arguments, Limit::Idle)).await?;
        if let Some(error) = finished.error {
            return Err(error);
        }
        let wanted: BTreeSet<String> = ids.iter().map(|id| id.to_ascii_lowercase()).collect();
        for id in self.existing("snapshots", &wanted).await? {
            if !finished.report.corrupt_snapshots.iter().any(|beginning| id.starts_with(beginning)) {
                let cause = finished.report.cause();
                return Err(ResticError::Failed(format!("cannot delete snapshot {id:.8}: {cause}")));
            }
            self.delete_unreadable(&id).await?;
        }
        Ok(())
    }

    /// restic deletes only snapshots that it can read.
    async fn delete_unreadable(&self, id: &str) -> Result<(), ResticError> {
        let file = format!("snapshots/{id}");
        if !self.repository.is_directory() {
            return Err(ResticError::Damaged(format!(
                "restic cannot delete the unreadable snapshot {id:.8}; delete the file {file} in {}",
                self.repository.shown()
            )));
        }
        self.change_directory(&format!("delete {file}"), |root| std::fs::remove_file(root.join(file))).await
    }

    /// Deletes these backups, and the data that no other one has. After `Damaged`, the backups are gone, but not their data.
    pub async fn prune(&self, expired: &[&Backup]) -> Result<(), ResticError> {
        if expired.is_empty() {
            return Ok(());
        }
        self.forget(&expired.iter().map(|backup| backup.id.as_str()).collect::<Vec<_>>()).await?;
        let finished = self.run_locking(Invocation::background(&["prune"])).await?;
        if finished.error.is_none() && finished.report.is_removal_refused {
            return Err(finished.report.error());
        }
        self.explain(finished, "unused data cannot be deleted while the repository is damaged").await
    }
}
