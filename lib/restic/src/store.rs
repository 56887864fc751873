//! Uploads a backup, also if earlier ones are damaged.

use crate::command::Invocation;
use crate::error::ResticError;
use crate::process::Finished;
use crate::restic::Restic;
use crate::{cache, tags};
use serde::Deserialize;
use std::fs::File;
use swarm_model::Backup;

/// The result of an upload.
#[derive(Debug, Deserialize)]
pub struct Stored {
    #[serde(rename = "snapshot_id")]
    pub id: String,
    /// Before compression.
    #[serde(rename = "data_added")]
    pub added_bytes: u64,
}

struct Upload<'a> {
    restic: &'a Restic,
    backup: &'a Backup,
    directory: &'a File,
    names: &'a [&'a str],
}

impl Restic {
    /// Uploads these entries of a directory. restic inherits `directory`, so a lock on it lasts even if restic outlives the daemon.
    pub async fn store(
        &self,
        backup: &Backup,
        directory: &File,
        names: &[&str],
    ) -> Result<Stored, ResticError> {
        let upload = Upload { restic: self, backup, directory, names };
        let mut finished = upload.run(None).await?;
        if finished.error.is_some() && finished.report.damage.is_some() && summary(&finished).is_err() {
            self.cache.remove_corrupt(cache::EVERYTHING).await;
            finished = upload.run(Some(&upload.choose_parent().await?)).await?;
        }
        match (summary(&finished), finished.error) {
            (stored, None) => stored,
            (Ok(doubtful), Some(_)) => upload.repeat(doubtful).await,
            (Err(_), Some(error)) => Err(error),
        }
    }

    /// Removes an incomplete snapshot. If that fails, a restore still rejects it by its counts.
    pub async fn discard(&self, id: &str) {
        if let Err(error) = self.forget(&[id]).await {
            tracing::warn!(id, %error, "cannot remove an incomplete backup");
        }
    }
}

impl Upload<'_> {
    /// `parent`: the option that says with which snapshot restic compares the files.
    async fn run(&self, parent: Option<&str>) -> Result<Finished, ResticError> {
        let tags = tags::of(self.backup).join(",");
        let mut arguments = vec!["backup", "--json", "--host", self.backup.cluster.as_str(), "--tag", &tags];
        // The files of images never change, but get a new link for each backup.
        arguments.extend(self.backup.volumes.is_empty().then_some("--ignore-inode"));
        arguments.extend(parent);
        arguments.push("--");
        arguments.extend(self.names);
        let invocation = Invocation::background(&arguments).within(self.directory).with_patience(None);
        self.restic.run_locking(invocation).await
    }

    /// restic's own search fails if any snapshot is unreadable.
    async fn choose_parent(&self) -> Result<String, ResticError> {
        let listing = self.restic.list().await?;
        let parent = listing.backups.iter().rfind(|earlier| has_same_source(earlier, self.backup));
        Ok(parent.map_or_else(|| "--force".to_owned(), |parent| format!("--parent={}", parent.id)))
    }

    /// restic saves a snapshot and fails if it could not read some files, but also if it had to upload again what the parent has lost.
    /// Only the first happens again when the new snapshot is the parent.
    async fn repeat(&self, doubtful: Stored) -> Result<Stored, ResticError> {
        self.restic.cache.remove_corrupt(&[cache::PACKS]).await;
        let repeated = self.run(Some(&format!("--parent={}", doubtful.id))).await;
        self.restic.discard(&doubtful.id).await;
        let finished = repeated?;
        match (summary(&finished), finished.error) {
            (Ok(stored), None) => {
                Ok(Stored { added_bytes: stored.added_bytes.saturating_add(doubtful.added_bytes), ..stored })
            }
            (Ok(incomplete), Some(error)) => {
                self.restic.discard(&incomplete.id).await;
                Err(error)
            }
            (Err(unreadable), error) => Err(error.unwrap_or(unreadable)),
        }
    }
}

fn has_same_source(a: &Backup, b: &Backup) -> bool {
    let volumes = b.volumes.iter().map(|saved| (&saved.name, saved.slot));
    a.cluster == b.cluster && a.volumes.iter().map(|saved| (&saved.name, saved.slot)).eq(volumes)
}

pub fn summary(finished: &Finished) -> Result<Stored, ResticError> {
    serde_json::from_str(&finished.last_json)
        .map_err(|e| ResticError::Failed(format!("unreadable summary: {e}")))
}
