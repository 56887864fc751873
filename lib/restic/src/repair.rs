//! Takes damaged files out of the index, so that the next backup uploads their data again. No snapshot is changed.

use crate::check::pack_path;
use crate::command::Invocation;
use crate::damage::{Damage, Findings};
use crate::error::ResticError;
use crate::messages::version_in;
use crate::process::{Limit, Reader};
use crate::restic::{OPEN_DEADLINE, Restic};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;
use std::{fs, io};

/// Since then `restic repair packs` is not experimental.
const REPAIRS_PACKS: (u32, u32) = (0, 17);
/// A corrupt index hides lost packs from the check, and those hide changed ones.
const MAX_ROUNDS: usize = 4;
/// restic copies the packs into its working directory, which is beside Raft's files.
const PACKS_PER_RUN: usize = 8;

#[derive(Default)]
struct Version(Option<(u32, u32)>);

impl Reader for Version {
    fn read(&mut self, line: &str) -> ControlFlow<()> {
        self.0 = self.0.or(version_in(line));
        ControlFlow::Continue(())
    }
}

impl Restic {
    /// Makes the next backup whole. It locks out backups while it changes the index. It then verifies the result, and reads the share
    /// of the data if the damage has kept the check from that.
    pub async fn repair(&self, damage: &Damage) -> Result<(), ResticError> {
        if !damage.needs_repair() {
            return Ok(());
        }
        let can_repair_packs = self.version().await?.is_none_or(|version| version >= REPAIRS_PACKS);
        let mut damage = damage.clone();
        for _ in 0..MAX_ROUNDS {
            if can_repair_packs {
                self.repair_with_new_restic(&damage.findings).await?;
            } else {
                self.repair_with_old_restic(&damage.findings).await?;
            }
            match self.find_damage(damage.unread).await? {
                Some(left) if left.findings.has_bad_files() => damage = left,
                _ => return Ok(()),
            }
        }
        Err(ResticError::Damaged(format!(
            "{} even after a repair; check that the storage lets restic delete files",
            damage.summary
        )))
    }

    async fn version(&self) -> Result<Option<(u32, u32)>, ResticError> {
        let mut version = Version::default();
        let invocation = Invocation::new(&["version"], Limit::Total(OPEN_DEADLINE));
        self.run_reading(invocation, &mut version).await?.output()?;
        Ok(version.0)
    }

    async fn repair_with_new_restic(&self, findings: &Findings) -> Result<(), ResticError> {
        // This comes first, because only the old index knows what a truncated pack has.
        let packs = self.existing("packs", &(&findings.resized_packs | &findings.changed_packs)).await?;
        let packs: Vec<&str> = packs.iter().map(String::as_str).collect();
        for some in packs.chunks(PACKS_PER_RUN) {
            self.run_repair(&[&["repair", "packs"], some].concat()).await?;
        }
        self.run_repair(&["repair", "index"]).await
    }

    /// restic before 0.17 drops a pack from the index only if it is missing or has no valid header.
    async fn repair_with_old_restic(&self, findings: &Findings) -> Result<(), ResticError> {
        let can_move = self.repository.is_directory();
        let changed = self.existing("packs", &findings.changed_packs).await?;
        let resized = self.existing("packs", &findings.resized_packs).await?;
        let dropped = if can_move { &changed | &resized } else { resized };
        let salvage = self.salvage(&dropped).await?;
        if can_move {
            self.drop_from_directory(&dropped).await?;
        } else {
            self.run_repair(&["rebuild-index"]).await?;
        }
        self.store_salvage(salvage).await?;
        match changed.difference(&dropped).next() {
            Some(pack) => Err(ResticError::Damaged(format!(
                "this restic cannot repair the corrupt file {} in {}; install restic 0.17 or later, which saves the rest of \
                 that file, or delete it",
                pack_path(pack),
                self.repository.shown()
            ))),
            None => Ok(()),
        }
    }

    async fn drop_from_directory(&self, packs: &BTreeSet<String>) -> Result<(), ResticError> {
        self.move_packs(packs, pack_path, damaged_path).await?;
        let rebuilt = self.run_repair(&["rebuild-index"]).await;
        if rebuilt.is_err() {
            // The next attempt could not save their intact parts.
            self.move_packs(packs, damaged_path, pack_path).await?;
        }
        rebuilt
    }

    async fn move_packs(
        &self,
        packs: &BTreeSet<String>,
        from: fn(&str) -> String,
        to: fn(&str) -> String,
    ) -> Result<(), ResticError> {
        for pack in packs {
            let source = from(pack);
            let target = to(pack);
            let action = format!("move {source} to {target}");
            self.change_directory(&action, move |root| move_file(&root.join(source), &root.join(target)))
                .await?;
        }
        Ok(())
    }

    /// With the node's cache, restic would take a damaged file for a good one.
    async fn run_repair(&self, arguments: &[&str]) -> Result<(), ResticError> {
        let scratch = self.cache.scratch().await?;
        let invocation =
            Invocation::background(arguments).with_cache(&scratch.path).within(&scratch.directory);
        self.run_locking(invocation).await?.output().map(drop)
    }
}

/// restic ignores this directory.
fn damaged_path(pack: &str) -> String {
    format!("damaged/{pack}")
}

fn move_file(source: &Path, target: &Path) -> io::Result<()> {
    target.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::rename(source, target)
}
