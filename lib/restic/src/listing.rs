//! Lists the backups and the repository's files. A list is either complete, or says what it lacks.

use crate::command::Invocation;
use crate::error::ResticError;
use crate::messages::{ID_CHARS, corrupt_file, is_id};
use crate::process::{Finished, Limit, Reader};
use crate::restic::{LIST_DEADLINE, Restic};
use crate::{cache, tags};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use swarm_model::Backup;

/// A snapshot may be deleted between restic's listing and its reading.
const ATTEMPTS: usize = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// Those of all clusters, oldest first. Other programs' snapshots are left out.
    pub backups: Vec<Backup>,
    /// The IDs of the snapshots whose files are corrupt. Any of them may be the latest backup of any volume.
    pub unreadable: Vec<String>,
}

/// Detects the snapshots that `restic snapshots` leaves out, because it still exits with 0.
#[derive(Default)]
struct Omissions {
    is_partial: bool,
}

type Filter<'a> = &'a (dyn Fn(&str) -> bool + Sync);

/// Keeps some of the IDs that `restic list` prints.
struct Matches<'a> {
    is_wanted: Filter<'a>,
    found: BTreeSet<String>,
}

impl Restic {
    pub async fn list(&self) -> Result<Listing, ResticError> {
        let mut finished = self.read_snapshots().await?;
        if !finished.report.corrupt_snapshots.is_empty()
            && !self.cache.remove_corrupt(&[cache::SNAPSHOTS]).await.is_empty()
        {
            finished = self.read_snapshots().await?;
        }
        let corrupt = std::mem::take(&mut finished.report.corrupt_snapshots);
        let mut backups = tags::parse_snapshots(&finished.output()?)
            .map_err(|e| ResticError::Failed(format!("unreadable list: {e}")))?;
        backups.sort_by_key(|backup| backup.order);
        Ok(Listing { backups, unreadable: self.existing("snapshots", &corrupt).await?.into_iter().collect() })
    }

    async fn read_snapshots(&self) -> Result<Finished, ResticError> {
        for _ in 1..ATTEMPTS {
            let finished = self.read_snapshots_once().await?;
            if finished.error.is_none() || !finished.report.suspects_loss {
                return Ok(finished);
            }
        }
        self.read_snapshots_once().await
    }

    async fn read_snapshots_once(&self) -> Result<Finished, ResticError> {
        let arguments = ["snapshots", "--json", "--no-lock", "--tag", tags::MARK];
        let mut omissions = Omissions::default();
        let invocation = Invocation::new(&arguments, Limit::Total(LIST_DEADLINE));
        let mut finished = self.run_reading(invocation, &mut omissions).await?;
        if omissions.is_partial {
            finished.error.get_or_insert(finished.report.error());
        }
        Ok(finished)
    }

    /// The full IDs of those of these files that the storage has. `kind` is an argument of `restic list`.
    pub(crate) async fn existing(
        &self,
        kind: &str,
        wanted: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, ResticError> {
        if wanted.is_empty() {
            return Ok(BTreeSet::new());
        }
        self.list_files(kind, &|id| begins_like_any(id, wanted)).await
    }

    pub(crate) async fn list_files(
        &self,
        kind: &str,
        is_wanted: Filter<'_>,
    ) -> Result<BTreeSet<String>, ResticError> {
        let mut matches = Matches { is_wanted, found: BTreeSet::new() };
        let arguments = ["list", "--no-lock", kind];
        self.run_reading(Invocation::new(&arguments, Limit::Total(LIST_DEADLINE)), &mut matches)
            .await?
            .output()?;
        Ok(matches.found)
    }
}

fn begins_like_any(id: &str, beginnings: &BTreeSet<String>) -> bool {
    (1..=ID_CHARS).filter_map(|length| id.get(..length)).any(|beginning| beginnings.contains(beginning))
}

impl Reader for Omissions {
    fn read(&mut self, line: &str) -> ControlFlow<()> {
        let is_omission = line.starts_with("could not load snapshot") || line.starts_with("Ignoring ");
        self.is_partial |= is_omission && corrupt_file(line, "snapshot").is_none();
        ControlFlow::Continue(())
    }
}

impl Reader for Matches<'_> {
    fn read(&mut self, line: &str) -> ControlFlow<()> {
        if is_id(line) && (self.is_wanted)(line) {
            self.found.insert(line.to_owned());
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
#[test]
fn snapshot_that_the_storage_has_not_delivered_makes_the_list_partial() {
    for (line, is_partial) in [
        ("could not load snapshots: List failed, server response: 503", true),
        ("could not load snapshot 01234567: open /r/snapshots/0123: permission denied", true),
        (r#"Ignoring "0123456789": failed to load snapshot 01234567: 403 Forbidden"#, true),
        ("could not load snapshot 01234567: load <snapshot/0123456789>: invalid data returned", false),
        ("unable to open cache: read-only file system", false),
    ] {
        let mut omissions = Omissions::default();
        let _ = omissions.read(line);
        assert_eq!(omissions.is_partial, is_partial, "{line}");
    }
}
