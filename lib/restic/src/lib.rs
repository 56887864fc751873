//! Stores, lists, fetches and deletes backups by running restic, 0.14 or later. Dropping a call stops restic.
//!
//! Reading takes no lock. So a drill writes nothing to the repository, and the lock of a lost host delays no restore.

mod command;
mod error;
mod process;
mod tags;

pub use error::ResticError;

use command::Invocation;
use process::{Finished, Limit};
use serde::Deserialize;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_model::{Backup, Repository};
use tokio::time::{Instant, sleep};

/// restic retries an unreachable server for many minutes.
const OPEN_DEADLINE: Duration = Duration::from_secs(30);
const LIST_DEADLINE: Duration = Duration::from_secs(180);
const LOCK_WAIT: Duration = Duration::from_secs(30);
const LOCK_RETRY: Duration = Duration::from_secs(1);
/// Keeps the command line short. The next pruning takes the rest.
const MAX_FORGOTTEN: usize = 10_000;
const SPARSE: &str = "--sparse";
/// The name of the directory that `Restic::fetch` fills.
pub const FETCHED: &str = "fetched";

pub struct Restic {
    repository: Repository,
    cache: PathBuf,
}

/// The result of an upload.
#[derive(Debug, Deserialize)]
pub struct Stored {
    #[serde(rename = "snapshot_id")]
    pub id: String,
    /// Before compression.
    #[serde(rename = "data_added")]
    pub added_bytes: u64,
}

/// How a restore writes long runs of zeros.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Zeros {
    Written,
    /// Only if `Restic::can_make_holes`.
    AsHoles,
}

impl Restic {
    /// restic keeps its cache, which is encrypted, below the daemon's `state_dir`.
    pub fn new(repository: Repository, state_dir: &Path) -> Result<Self, ResticError> {
        repository.check().map_err(|e| ResticError::Invalid(e.to_string()))?;
        let cache = std::path::absolute(state_dir.join("restic-cache"))
            .map_err(|e| ResticError::Invalid(e.to_string()))?;
        Ok(Self { repository, cache })
    }

    pub fn repository(&self) -> &Repository {
        &self.repository
    }

    /// Returns true if the repository is new. restic never initializes one that exists.
    pub async fn open_or_create(&self) -> Result<bool, ResticError> {
        let limit = Limit::Total(OPEN_DEADLINE);
        match self.read_config().await?.output() {
            Err(ResticError::Failed(_)) => {
                self.run(&Invocation::new(&["init"], limit)).await?.output().map(|_| true)
            }
            opened => opened.map(|_| false),
        }
    }

    pub async fn check_readable(&self) -> Result<(), ResticError> {
        self.read_config().await?.output().map(drop)
    }

    async fn read_config(&self) -> Result<Finished, ResticError> {
        self.run(&Invocation::new(&["cat", "config", "--no-lock"], Limit::Total(OPEN_DEADLINE))).await
    }

    /// The backups of all clusters, oldest first. Other programs' snapshots are left out.
    pub async fn list(&self) -> Result<Vec<Backup>, ResticError> {
        let arguments = ["snapshots", "--json", "--no-lock", "--tag", tags::MARK];
        let output = self.run(&Invocation::new(&arguments, Limit::Total(LIST_DEADLINE))).await?.output()?;
        let mut backups = tags::parse_snapshots(&output)
            .map_err(|e| ResticError::Failed(format!("unreadable list: {e}")))?;
        backups.sort_by_key(|backup| backup.order);
        Ok(backups)
    }

    /// Uploads these entries of a directory. restic inherits `directory`, so a lock on it lasts even if restic outlives the daemon.
    pub async fn store(
        &self,
        backup: &Backup,
        directory: &File,
        names: &[&str],
    ) -> Result<Stored, ResticError> {
        let tags = tags::of(backup).join(",");
        let mut arguments =
            vec!["backup", "--json", "--cleanup-cache", "--host", backup.cluster.as_str(), "--tag", &tags];
        // The files of images never change, but get a new link for each backup.
        arguments.extend(backup.volumes.is_empty().then_some("--ignore-inode"));
        arguments.push("--");
        arguments.extend(names);
        let finished = self.run_locking(&Invocation::new(&arguments, Limit::Idle).within(directory)).await?;
        let stored = serde_json::from_str::<Stored>(&finished.last_json);
        match (finished.output(), stored) {
            (Ok(_), stored) => stored.map_err(|e| ResticError::Failed(format!("unreadable summary: {e}"))),
            // restic saves a snapshot even if it could not read some files.
            (Err(error), Ok(incomplete)) => {
                self.discard(&incomplete.id).await;
                Err(error)
            }
            (Err(error), Err(_)) => Err(error),
        }
    }

    /// Removes an incomplete snapshot. If that fails, a restore still rejects it by its counts.
    pub async fn discard(&self, id: &str) {
        let forgotten = self.run_locking(&Invocation::new(&["forget", "--", id], Limit::Idle)).await;
        if let Err(error) = forgotten.and_then(Finished::output) {
            tracing::warn!(id, %error, "cannot remove an incomplete backup");
        }
    }

    /// True since restic 0.15.
    pub async fn can_make_holes(&self) -> Result<bool, ResticError> {
        let help =
            self.run(&Invocation::new(&["restore", SPARSE, "--help"], Limit::Total(OPEN_DEADLINE))).await?;
        Ok(help.error.is_none())
    }

    /// Writes these entries of a backup into the new directory `FETCHED` below `directory`, and reads them back.
    pub async fn fetch(
        &self,
        id: &str,
        names: &[&str],
        directory: &File,
        zeros: Zeros,
    ) -> Result<(), ResticError> {
        let patterns: Vec<String> = names.iter().map(|name| format!("--include=/{name}")).collect();
        let mut arguments = vec!["restore", "--no-lock", "--verify", "--target", FETCHED];
        arguments.extend((zeros == Zeros::AsHoles).then_some(SPARSE));
        arguments.extend(patterns.iter().map(String::as_str).chain(["--", id]));
        self.run(&Invocation::new(&arguments, Limit::Idle).within(directory)).await?.output().map(drop)
    }

    /// Deletes these backups, and the data that no other one has.
    pub async fn prune(&self, expired: &[&Backup]) -> Result<(), ResticError> {
        if expired.is_empty() {
            return Ok(());
        }
        let mut arguments = vec!["forget", "--prune", "--"];
        arguments.extend(expired.iter().take(MAX_FORGOTTEN).map(|backup| backup.id.as_str()));
        self.run_locking(&Invocation::new(&arguments, Limit::Idle)).await?.output().map(drop)
    }

    /// Removes stale locks, and waits a while for others.
    async fn run_locking(&self, invocation: &Invocation<'_>) -> Result<Finished, ResticError> {
        let deadline = Instant::now() + LOCK_WAIT;
        loop {
            let finished = self.run(invocation).await?;
            if finished.error != Some(ResticError::Locked) || Instant::now() > deadline {
                return Ok(finished);
            }
            self.run(&Invocation::new(&["unlock"], Limit::Total(OPEN_DEADLINE))).await?.output()?;
            sleep(LOCK_RETRY).await;
        }
    }

    async fn run(&self, invocation: &Invocation<'_>) -> Result<Finished, ResticError> {
        let (child, _ssh_files) = invocation.spawn(&self.repository, &self.cache)?;
        process::watch(child, invocation.limit, &self.repository).await
    }
}
