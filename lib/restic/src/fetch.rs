//! Downloads a backup, and tells a damaged one from a failing storage.

use crate::cache;
use crate::command::{Invocation, LONG_PATIENCE};
use crate::error::ResticError;
use crate::messages::{corrupt_file, says_corrupt};
use crate::process::{Finished, Limit, Reader};
use crate::restic::{LIST_DEADLINE, OPEN_DEADLINE, Restic};
use std::fs::File;
use std::ops::ControlFlow;

const SPARSE: &str = "--sparse";
/// The name of the directory that `Restic::fetch` fills.
pub const FETCHED: &str = "fetched";

/// How a restore writes long runs of zeros.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Zeros {
    Written,
    /// Only if `Restic::can_make_holes`.
    AsHoles,
}

/// restic would download everything else before it fails.
struct UntilFirstError;

impl Reader for UntilFirstError {
    fn read(&mut self, line: &str) -> ControlFlow<()> {
        if line.starts_with("ignoring error for ") {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

impl Restic {
    /// True since restic 0.15.
    pub async fn can_make_holes(&self) -> Result<bool, ResticError> {
        let help =
            self.run(Invocation::new(&["restore", SPARSE, "--help"], Limit::Total(OPEN_DEADLINE))).await?;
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
        let invocation =
            Invocation::new(&arguments, Limit::Idle).within(directory).with_patience(Some(LONG_PATIENCE));
        let finished = self.read_despite_corrupt_cache(invocation).await?;
        self.explain(finished, "the backup is damaged").await
    }

    /// Whether the index has all data of a snapshot. It reads no pack of data, so it knows of damage only after a repair.
    pub async fn is_whole(&self, id: &str) -> Result<bool, ResticError> {
        // This node may have cached the file before it was damaged.
        let arguments = ["cat", "--no-lock", "--no-cache", "--", "snapshot", id];
        let file = self.run(Invocation::new(&arguments, Limit::Total(LIST_DEADLINE))).await?;
        if let Some(error) = file.error {
            let is_lost = file.report.damage.is_some()
                || self.existing("snapshots", &[id.to_owned()].into()).await?.is_empty();
            return if is_lost { Ok(false) } else { Err(error) };
        }
        let arguments = ["stats", "--no-lock", "--json", "--mode=raw-data", "--", id];
        let finished = self.read_despite_corrupt_cache(Invocation::new(&arguments, Limit::Idle)).await?;
        let is_index_corrupt =
            finished.report.damage.as_ref().is_some_and(|d| corrupt_file(d, "index").is_some());
        // restic skips a snapshot that it cannot read, and exits with 0.
        if finished.error.is_none() && !counts_blobs(&finished.last_json) {
            return Err(finished.report.error());
        }
        match self.explain(finished, "the repository is damaged").await {
            Err(ResticError::Damaged(_)) if !is_index_corrupt => Ok(false),
            explained => explained.map(|()| true),
        }
    }

    /// The cache has only metadata, which restic reads before it writes any file. So it can start over.
    async fn read_despite_corrupt_cache(&self, invocation: Invocation<'_>) -> Result<Finished, ResticError> {
        let finished = self.run_reading(invocation, &mut UntilFirstError).await?;
        if finished.report.damage.as_deref().is_some_and(says_corrupt)
            && !self.cache.remove_corrupt(cache::EVERYTHING).await.is_empty()
        {
            return self.run_reading(invocation, &mut UntilFirstError).await;
        }
        Ok(finished)
    }

    /// Turns a failure into `Damaged` if that is its cause. `finding` begins the message.
    pub(crate) async fn explain(&self, finished: Finished, finding: &str) -> Result<(), ResticError> {
        let Some(error) = finished.error else { return Ok(()) };
        if let Some(message) = finished.report.damage {
            let cause = message.trim_start_matches("ignoring error for ");
            return Err(ResticError::Damaged(format!("{finding}: {cause}")));
        }
        // A pruning may have moved the data to another pack.
        let Some(pack) = finished.report.suspect_pack else { return Err(error) };
        let loss = self.confirm_loss(&pack).await?;
        Err(loss.map_or(error, |loss| ResticError::Damaged(format!("{finding}: {loss}"))))
    }
}

fn counts_blobs(statistics: &str) -> bool {
    let json: serde_json::Value = serde_json::from_str(statistics).unwrap_or_default();
    json.get("total_blob_count").and_then(serde_json::Value::as_u64).is_some_and(|count| count > 0)
}
