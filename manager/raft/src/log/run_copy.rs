//! Keeps a copy of the file `log.mark` in the run directory, to notice that the state directory was restored from a disk snapshot.
//!
//! If the state directory is replaced by an earlier copy of itself, everything in it is consistent, also `log.mark`. The
//! run directory is not replaced with it. A reboot empties the run directory, so a restore across a reboot is not detected here.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::acknowledged::{Acknowledged, AcknowledgedFile, check};
use super::recover::{LogError, Recovered};
use crate::cipher::RecordCipher;

/// The result of comparing the log with the copy from an earlier start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunEvidence {
    /// There is no copy: this is the first start of this member since the host was booted.
    None,
    /// The log has everything that was acknowledged.
    Complete,
    /// The log lacks something that was acknowledged. The text says what.
    Incomplete(String),
}

pub struct RunCopy {
    path: PathBuf,
    file: AcknowledgedFile,
}

impl RunCopy {
    /// Compares the log with the copy of an earlier start, and opens the copy for new values. Blocks.
    pub fn open(
        dir: &Path,
        id: u64,
        cipher: &RecordCipher,
        found: &Recovered,
        term_at: impl Fn(u64) -> Option<u64>,
    ) -> io::Result<(Self, RunEvidence)> {
        let name = format!("raft-{id}.mark");
        remove_others(dir, &name)?;
        let path = dir.join(name);
        // A copy that cannot be read proves nothing. For example, the log's key may have changed since.
        if let Ok((file, acknowledged)) = AcknowledgedFile::open(&path, cipher) {
            let evidence = match check(&acknowledged, found, term_at) {
                Ok(()) => RunEvidence::Complete,
                Err(LogError::AcknowledgedLost(what)) => RunEvidence::Incomplete(what),
                Err(error) => return Err(error.into()),
            };
            return Ok((Self { path, file }, evidence));
        }
        let mut copy = Self { file: AcknowledgedFile::create(&path)?, path };
        copy.write(&Acknowledged { vote: found.vote, last: found.last }, cipher)?;
        Ok((copy, RunEvidence::None))
    }

    /// After an error the copy is removed, because an outdated one could name entries that were truncated since.
    pub fn write(&mut self, acknowledged: &Acknowledged, cipher: &RecordCipher) -> io::Result<()> {
        let written = self.file.write(acknowledged, cipher);
        if let Err(error) = written {
            fs::remove_file(&self.path)?;
            return Err(error.into());
        }
        Ok(())
    }
}

/// Removes the copies of this host's earlier Raft IDs.
fn remove_others(dir: &Path, name: &str) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let other = entry.file_name();
        if other
            .to_str()
            .is_some_and(|other| other != name && other.starts_with("raft-") && other.ends_with(".mark"))
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId;

    use super::*;
    use crate::config::StoreKey;
    use crate::types::{LogId, Types, Vote};

    fn found(term: u64, index: u64) -> Recovered {
        let last = LogId::new(openraft::alias::LeaderIdOf::<Types>::new(term, 1).to_committed(), index);
        Recovered { vote: Some(Vote::new(term, 1)), committed: None, purged: None, last: Some(last) }
    }

    #[test]
    fn log_restored_from_a_disk_snapshot_is_noticed_until_the_next_reboot() {
        let dir = tempfile::tempdir().unwrap();
        let cipher = RecordCipher::new(&StoreKey::new([1; 32])).unwrap();
        let open = |id, found: &Recovered| {
            let term = found.vote.map(|vote| vote.leader_id.term);
            RunCopy::open(dir.path(), id, &cipher, found, |_| term).unwrap()
        };
        let (mut copy, evidence) = open(7, &found(3, 10));
        assert_eq!(evidence, RunEvidence::None);
        let later = found(4, 12);
        copy.write(&Acknowledged { vote: later.vote, last: later.last }, &cipher).unwrap();
        assert_eq!(open(7, &later).1, RunEvidence::Complete);
        assert!(matches!(open(7, &found(3, 10)).1, RunEvidence::Incomplete(what) if what.contains("vote")));
        assert!(
            matches!(open(7, &found(4, 11)).1, RunEvidence::Incomplete(what) if what.contains("entry 12"))
        );
        // Another member has its own copy, and that of the former one is gone.
        assert_eq!(open(8, &found(1, 1)).1, RunEvidence::None);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
