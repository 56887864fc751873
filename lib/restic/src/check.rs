//! Looks for damage, without a lock.
//!
//! Backups do not disturb a check, because restic writes packs, indexes and snapshots in this order, and reads them in the opposite one.
//! A pruning does, but it deletes a file's references before the file. So only what two looks in a row have found is damage.

use crate::cache::{self, Cache};
use crate::command::{Invocation, LONG_PATIENCE};
use crate::damage::{Damage, Findings, Share};
use crate::error::ResticError;
use crate::process::{Limit, Reader};
use crate::restic::Restic;
use std::ops::ControlFlow;

/// restic assigns a pack to a share by the first byte of its ID.
const MAX_SHARES: u32 = 256;
/// A pruning may disturb one look, and each finding needs two.
const MAX_LOOKS: usize = 4;

struct Look {
    findings: Findings,
    error: Option<ResticError>,
    /// restic has come to its end, and was able to read every file.
    is_complete: bool,
}

/// Ends the check once restic has said something about this pack.
struct PackSearch<'a> {
    pack: &'a str,
    findings: Findings,
}

impl Restic {
    /// Checks the structure, and reads one of at most 256 shares of the data. `share` counts from 1.
    pub async fn check(&self, share: u32, shares: u32) -> Result<Option<Damage>, ResticError> {
        if !(1..=shares).contains(&share) || shares > MAX_SHARES {
            return Err(ResticError::Invalid(format!("there is no share {share} of {shares}")));
        }
        self.find_damage(Some(Share { number: share, of: shares })).await
    }

    pub(crate) async fn find_damage(&self, mut unread: Option<Share>) -> Result<Option<Damage>, ResticError> {
        let mut earlier = Findings::default();
        let mut failure = None;
        for looks in 1..=MAX_LOOKS {
            let look = self.look(unread).await?;
            if look.error.is_none() {
                return Ok(None);
            }
            let confirmed = look.findings.shared_with(&earlier);
            let has_news = confirmed.count_bad_files() < look.findings.count_bad_files();
            // A changed pack is confirmed only by reading it again.
            unread =
                unread.filter(|_| !look.is_complete || (has_news && !look.findings.changed_packs.is_empty()));
            if !confirmed.is_empty() && (!has_news || looks == MAX_LOOKS) {
                return self.describe(confirmed, unread).await.map(Some);
            }
            earlier = look.findings;
            failure = look.error;
        }
        failure.map_or(Ok(None), Err)
    }

    async fn look(&self, share: Option<Share>) -> Result<Look, ResticError> {
        // The node's cache may have good copies of damaged files. restic's own temporary cache would outlast a crash.
        let scratch = self.cache.scratch().await?;
        let subset = share.map(|Share { number, of }| format!("--read-data-subset={number}/{of}"));
        let mut arguments = vec!["check", "--no-lock", "--with-cache", "--verbose"];
        arguments.extend(subset.as_deref());
        let invocation =
            Invocation::background(&arguments).with_cache(&scratch.path).with_patience(Some(LONG_PATIENCE));
        let mut findings = Findings::default();
        let finished = self.run_reading(invocation, &mut findings).await?;
        if findings.has_corrupt_tree {
            findings.changed_packs.extend(Cache(scratch.path.clone()).remove_corrupt(&[cache::PACKS]).await);
        }
        let is_complete =
            !finished.is_cut_short && !finished.report.suspects_loss && findings.corrupt_indexes.is_empty();
        match finished.error {
            // Neither damage nor a pruning explains this.
            Some(error) if is_complete && findings.is_empty() => Err(error),
            error => Ok(Look { findings, error, is_complete }),
        }
    }

    async fn describe(&self, findings: Findings, unread: Option<Share>) -> Result<Damage, ResticError> {
        let unreadable = self.existing("snapshots", &findings.corrupt_snapshots).await?.into_iter().collect();
        Ok(Damage { summary: findings.summary(), unreadable, findings, unread })
    }

    /// Says what is wrong with a pack that could not be read, if the index still has it. `pack` is the beginning of its ID.
    pub(crate) async fn confirm_loss(&self, pack: &str) -> Result<Option<String>, ResticError> {
        let mut reader = PackSearch { pack, findings: Findings::default() };
        let arguments = ["check", "--no-lock", "--with-cache"];
        self.run_reading(Invocation::new(&arguments, Limit::Idle), &mut reader).await?;
        let missing = reader.findings.missing_packs.iter().map(|id| (id, "is missing"));
        let resized = reader.findings.resized_packs.iter().map(|id| (id, "has the wrong size"));
        let loss = missing.chain(resized).find(|(id, _)| id.starts_with(pack));
        Ok(loss.map(|(id, state)| format!("the file {} {state}", pack_path(id))))
    }
}

impl Reader for PackSearch<'_> {
    fn read(&mut self, line: &str) -> ControlFlow<()> {
        self.findings.read(line)?;
        let is_named = line.strip_prefix("pack ").is_some_and(|rest| rest.starts_with(self.pack));
        if is_named { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Relative to the repository.
pub fn pack_path(id: &str) -> String {
    format!("data/{id:.2}/{id}")
}
