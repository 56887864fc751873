//! A repository, and the ways to run restic on it. Each operation adds its methods in a file of its own.

use crate::cache::{self, Cache};
use crate::command::Invocation;
use crate::error::ResticError;
use crate::process::{Finished, Limit, Reader, Watch};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_model::Repository;
use swarm_netns::with_host_mounts;
use tokio::time::{Instant, sleep};

/// restic retries an unreachable server for many minutes.
pub(crate) const OPEN_DEADLINE: Duration = Duration::from_secs(30);
pub(crate) const LIST_DEADLINE: Duration = Duration::from_secs(180);
const LOCK_WAIT: Duration = Duration::from_secs(30);
const LOCK_RETRY: Duration = Duration::from_secs(1);

pub struct Restic {
    pub(crate) repository: Repository,
    pub(crate) cache: Cache,
}

impl Restic {
    /// restic keeps its cache, which is encrypted, below the daemon's `state_dir`.
    pub fn new(repository: Repository, state_dir: &Path) -> Result<Self, ResticError> {
        repository.check().map_err(|e| ResticError::Invalid(e.to_string()))?;
        let cache = std::path::absolute(state_dir.join("restic-cache"))
            .map_err(|e| ResticError::Invalid(e.to_string()))?;
        Ok(Self { repository, cache: Cache(cache) })
    }

    pub fn repository(&self) -> &Repository {
        &self.repository
    }

    /// Returns true if the repository is new. restic never initializes one that exists.
    pub async fn open_or_create(&self) -> Result<bool, ResticError> {
        match self.read_config().await?.output() {
            Err(ResticError::Failed(_)) => {
                let init = Invocation::new(&["init"], Limit::Total(OPEN_DEADLINE)).with_patience(None);
                self.run(init).await?.output().map(|_| true)
            }
            opened => opened.map(|_| false),
        }
    }

    pub async fn check_readable(&self) -> Result<(), ResticError> {
        self.read_config().await?.output().map(drop)
    }

    async fn read_config(&self) -> Result<Finished, ResticError> {
        self.run(Invocation::new(&["cat", "config", "--no-lock"], Limit::Total(OPEN_DEADLINE))).await
    }

    /// Removes stale locks, and waits a while for others.
    pub(crate) async fn run_locking(&self, invocation: Invocation<'_>) -> Result<Finished, ResticError> {
        let deadline = Instant::now() + LOCK_WAIT;
        loop {
            let finished = self.run(invocation).await?;
            if finished.error != Some(ResticError::Locked) || Instant::now() > deadline {
                return Ok(finished);
            }
            let unlock = Invocation::new(&["unlock"], Limit::Total(OPEN_DEADLINE)).with_patience(None);
            self.run(unlock).await?.output()?;
            sleep(LOCK_RETRY).await;
        }
    }

    pub(crate) async fn run(&self, invocation: Invocation<'_>) -> Result<Finished, ResticError> {
        self.run_reading(invocation, &mut ()).await
    }

    pub(crate) async fn run_reading(
        &self,
        invocation: Invocation<'_>,
        reader: &mut dyn Reader,
    ) -> Result<Finished, ResticError> {
        let (child, _ssh_files) = invocation.spawn(&self.repository, &self.cache.0)?;
        let Invocation { limit, patience, .. } = invocation;
        let watch = Watch { repository: &self.repository, limit, patience, reader };
        let finished = tokio::select! {
            finished = Box::pin(watch.until_exit(child)) => finished,
            never = self.cache.keep_trimming() => match never {},
        };
        self.cache.trim().await;
        finished
    }

    /// Does what restic has no command for. Only for a repository in a directory, whose path `change` gets.
    pub(crate) async fn change_directory(
        &self,
        action: &str,
        change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<(), ResticError> {
        let root = PathBuf::from(&self.repository.location.0);
        cache::blocking(action, move || with_host_mounts(|| change(&root)).map_err(io::Error::other)?).await
    }
}
