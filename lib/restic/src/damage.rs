//! Reads the output of `restic check`, and describes the damage that it has found.

use crate::messages::{FailedRequest, corrupt_file, id_after, says_corrupt, says_unindexed};
use crate::process::Reader;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// A check keeps this many findings of each kind. It keeps the lowest IDs, so that two checks agree.
const MAX_FINDINGS: usize = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// As in "1 file is missing".
    pub summary: String,
    /// The IDs of the snapshots whose files are corrupt. No repair helps them, and they block pruning until they are forgotten.
    pub unreadable: Vec<String>,
    pub(crate) findings: Findings,
    /// The share of the data that the check has not finished reading.
    pub(crate) unread: Option<Share>,
}

/// As restic takes it: `number` counts from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Share {
    pub number: u32,
    pub of: u32,
}

/// IDs, or their beginnings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    pub missing_packs: BTreeSet<String>,
    pub resized_packs: BTreeSet<String>,
    pub changed_packs: BTreeSet<String>,
    pub corrupt_indexes: BTreeSet<String>,
    pub corrupt_snapshots: BTreeSet<String>,
    /// Snapshots need them, but the index does not have them.
    pub lacking_blobs: BTreeSet<String>,
    /// No damage, because every running or interrupted backup has some. But they may have the lacking blobs.
    pub unindexed_packs: BTreeSet<String>,
    /// restic does not name its pack.
    pub has_corrupt_tree: bool,
}

impl Damage {
    /// False if only old backups lack data, and nothing can bring it back.
    pub fn needs_repair(&self) -> bool {
        self.findings.has_bad_files() || self.findings.may_have_lost_index()
    }
}

impl Findings {
    pub fn is_empty(&self) -> bool {
        !self.has_bad_files() && self.corrupt_snapshots.is_empty() && self.lacking_blobs.is_empty()
    }

    /// New backups may rely on such files.
    pub fn has_bad_files(&self) -> bool {
        self.has_lost_packs() || !self.changed_packs.is_empty() || !self.corrupt_indexes.is_empty()
    }

    pub fn has_lost_packs(&self) -> bool {
        !self.missing_packs.is_empty() || !self.resized_packs.is_empty()
    }

    pub fn may_have_lost_index(&self) -> bool {
        !self.lacking_blobs.is_empty() && !self.unindexed_packs.is_empty()
    }

    pub fn shared_with(&self, other: &Self) -> Self {
        Self {
            missing_packs: &self.missing_packs & &other.missing_packs,
            resized_packs: &self.resized_packs & &other.resized_packs,
            changed_packs: &self.changed_packs & &other.changed_packs,
            corrupt_indexes: &self.corrupt_indexes & &other.corrupt_indexes,
            corrupt_snapshots: &self.corrupt_snapshots & &other.corrupt_snapshots,
            lacking_blobs: &self.lacking_blobs & &other.lacking_blobs,
            unindexed_packs: &self.unindexed_packs & &other.unindexed_packs,
            has_corrupt_tree: self.has_corrupt_tree && other.has_corrupt_tree,
        }
    }

    pub fn count_bad_files(&self) -> usize {
        self.missing_packs.len() + self.count_corrupt_files()
    }

    fn count_corrupt_files(&self) -> usize {
        self.resized_packs.union(&self.changed_packs).count()
            + self.corrupt_indexes.len()
            + self.corrupt_snapshots.len()
    }

    pub fn summary(&self) -> String {
        let counts = [(self.missing_packs.len(), "missing"), (self.count_corrupt_files(), "corrupt")];
        let mut parts: Vec<String> =
            counts.into_iter().filter_map(|(count, state)| files_are(count, state)).collect();
        if !self.lacking_blobs.is_empty() && !self.has_bad_files() {
            parts.push("some backups lack data".to_owned());
        }
        parts.join(", and ")
    }

    fn add(&mut self, line: &str) {
        let pack = id_after(line, "pack ").filter(|_| line.starts_with("pack "));
        if let Some(pack) = pack {
            self.add_pack(pack, line);
        } else if let Some(pack) = id_after(line, "Pack ID does not match, want ") {
            insert(&mut self.changed_packs, pack);
        } else if let Some(index) = corrupt_file(line, "index") {
            insert(&mut self.corrupt_indexes, index);
        } else if let Some(snapshot) = corrupt_file(line, "snapshot") {
            insert(&mut self.corrupt_snapshots, snapshot);
        } else if let Some(blob) = lacking_blob(line) {
            insert(&mut self.lacking_blobs, blob);
        } else {
            self.has_corrupt_tree |= says_corrupt(line);
        }
    }

    fn add_pack(&mut self, pack: &str, line: &str) {
        let Some((_, text)) = line.split_once(pack) else { return };
        if text == ": does not exist" {
            insert(&mut self.missing_packs, pack);
        } else if text.starts_with(": unexpected file size") {
            insert(&mut self.resized_packs, pack);
        } else if text == ": not referenced in any index" {
            insert(&mut self.unindexed_packs, pack);
        } else if text.starts_with(" contains ") && !text.contains("[partial download error") {
            insert(&mut self.changed_packs, pack);
        }
    }
}

impl Reader for Findings {
    fn read(&mut self, line: &str) -> ControlFlow<()> {
        match FailedRequest::parse(line) {
            // restic 0.14 would retry for a minute for each directory in a lost pack.
            Some(failed) if failed.is_retried && self.has_lost_packs() => return ControlFlow::Break(()),
            Some(_) => {}
            None => self.add(line),
        }
        ControlFlow::Continue(())
    }
}

/// The ID is the last thing before the complaint. A file's name may come earlier.
fn lacking_blob(line: &str) -> Option<&str> {
    let (before, _) = line.rsplit_once(" not found in ").filter(|_| says_unindexed(line))?;
    before.trim_end_matches('>').rsplit([' ', '/']).next()
}

fn insert(ids: &mut BTreeSet<String>, id: &str) {
    ids.insert(id.to_owned());
    if ids.len() > MAX_FINDINGS {
        ids.pop_last();
    }
}

fn files_are(count: usize, state: &str) -> Option<String> {
    match count {
        0 => None,
        1 => Some(format!("1 file is {state}")),
        MAX_FINDINGS.. => Some(format!("at least {count} files are {state}")),
        _ => Some(format!("{count} files are {state}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(output: &str) -> Findings {
        let mut findings = Findings::default();
        output.lines().for_each(|line| findings.add(line));
        findings
    }

    #[test]
    fn each_kind_of_damage_is_summarized() {
        for (output, summary) in [
            ("pack aaaaaaaa: does not exist", "1 file is missing"),
            ("pack aaaaaaaa: unexpected file size: got 1, expected 2", "1 file is corrupt"),
            ("Pack ID does not match, want aaaaaaaa, got bbbbbbbb", "1 file is corrupt"),
            ("pack aaaaaaaa contains 2 errors: [blob bbbbbbbb: decrypting failed]", "1 file is corrupt"),
            ("error: load <index/aaaaaaaaaa>: invalid data returned", "1 file is corrupt"),
            ("id aaaaaaaa not found in repository", "some backups lack data"),
            (r#"tree aaaaaaaa: file "a" blob bbbbbbbb not found in index"#, "some backups lack data"),
            (
                "pack aaaaaaaa: does not exist\npack bbbbbbbb: does not exist\nLoadRaw(<snapshot/aaaaaaaaaa>): invalid data returned",
                "2 files are missing, and 1 file is corrupt",
            ),
        ] {
            assert_eq!(findings(output).summary(), summary, "{output}");
        }
    }

    #[test]
    fn leftovers_and_failed_downloads_are_no_damage() {
        let output = "pack aaaaaaaa: not referenced in any index\n\
                      pack aaaaaaaa contained in several indexes: {bbbbbbbb cccccccc}\n\
                      pack aaaaaaaa failed to download: StreamPack: <data/aaaaaaaaaa> does not exist\n\
                      pack aaaaaaaa contains 1 errors: [partial download error: connection reset]\n\
                      error: error loading index aaaaaaaa: 503 Service Unavailable";
        assert!(findings(output).is_empty());
    }

    #[test]
    fn findings_of_two_prunings_do_not_confirm_each_other() {
        let first = findings("pack aaaaaaaa: does not exist");
        assert!(first.shared_with(&findings("pack bbbbbbbb: does not exist")).is_empty());
        assert_eq!(first.shared_with(&first), first);
    }
}
