//! Records in a file beside the log which vote and which last entry this manager has acknowledged.
//!
//! When sled finds a record with a wrong checksum, it treats that record as the end of the log. So a flipped bit could
//! silently remove a vote or an acknowledged entry. A manager that has lost either must neither vote nor serve.
//! Therefore each start compares the log with this file.
//!
//! The file is written after each flush of the log, before the flushed requests are answered, but it is not synced.
//! After the process is killed, the file is exact. After a power cut it may be older than the log, but never newer.
//! Before the log is truncated, the file is written and synced, so that it never names an entry that was removed on
//! purpose. `run_copy.rs` keeps a copy of the file in the run directory, which is not affected when the state directory
//! is restored from a disk snapshot.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::recover::{LogError, Recovered};
use crate::cipher::RecordCipher;
use crate::types::{LogId, Vote, next_index};

/// The two sectors of the file are written in turn. If a write is torn, the other sector still has the previous value.
const SECTOR: usize = 512;
/// The cipher ties each record to a location, so that no other record can take its place.
const SEAL_LOCATION: &[u8] = b"mark";

/// The vote given, and the last entry acknowledged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Acknowledged {
    pub vote: Option<Vote>,
    pub last: Option<LogId>,
}

#[derive(Serialize, Deserialize)]
struct Sector {
    sequence: u64,
    #[serde(rename = "promise")]
    acknowledged: Acknowledged,
}

/// The open file.
pub struct AcknowledgedFile {
    file: File,
    sequence: u64,
}

impl AcknowledgedFile {
    /// Creates the file for a new log. From then on a missing file means damage.
    pub fn create(path: &Path) -> io::Result<Self> {
        let file =
            File::options().write(true).read(true).create(true).truncate(true).mode(0o600).open(path)?;
        file.write_all_at(&[0; 2 * SECTOR], 0)?;
        file.sync_all()?;
        if let Some(parent) = path.parent() {
            File::open(parent)?.sync_all()?;
        }
        Ok(Self { file, sequence: 0 })
    }

    /// Opens the file of an existing log and reads its newest valid sector.
    pub fn open(path: &Path, cipher: &RecordCipher) -> Result<(Self, Acknowledged), LogError> {
        let bytes = fs::read(path).map_err(io_error("reading the file log.mark"))?;
        let file = File::options().write(true).open(path).map_err(io_error("opening the file log.mark"))?;
        // A sector is all zeros until its first write.
        let written: Vec<&[u8]> =
            bytes.chunks(SECTOR).filter(|sector| sector.iter().any(|byte| *byte != 0)).collect();
        let newest =
            written.iter().filter_map(|sector| decode(sector, cipher)).max_by_key(|sector| sector.sequence);
        match newest {
            Some(Sector { sequence, acknowledged }) => Ok((Self { file, sequence }, acknowledged)),
            None if written.is_empty() => Ok((Self { file, sequence: 0 }, Acknowledged::default())),
            None => Err(LogError::AcknowledgedLost("the file log.mark cannot be read".to_owned())),
        }
    }

    pub fn write(&mut self, acknowledged: &Acknowledged, cipher: &RecordCipher) -> Result<(), LogError> {
        self.sequence += 1;
        let bytes = encode(&Sector { sequence: self.sequence, acknowledged: *acknowledged }, cipher)?;
        let at = (self.sequence % 2) * SECTOR as u64;
        Ok(self.file.write_all_at(&bytes, at).map_err(io_error("writing the file log.mark"))?)
    }

    pub fn sync(&self) -> Result<(), LogError> {
        Ok(self.file.sync_data().map_err(io_error("syncing the file log.mark"))?)
    }
}

/// Checks that a recovered log still has everything that was acknowledged.
pub fn check(
    acknowledged: &Acknowledged,
    found: &Recovered,
    term_at: impl Fn(u64) -> Option<u64>,
) -> Result<(), LogError> {
    let lost = |what: String| Err(LogError::AcknowledgedLost(what));
    // Two different votes in one term cannot be compared, so `>=` is false for them.
    let has_same_or_later_vote = found.vote >= acknowledged.vote;
    if let Some(vote) = acknowledged.vote
        && !has_same_or_later_vote
    {
        return lost(format!(
            "vote {vote} was cast, but {} is stored",
            found.vote.map_or_else(|| "none".to_owned(), |vote| vote.to_string())
        ));
    }
    let Some(last) = acknowledged.last else { return Ok(()) };
    if next_index(&found.last) <= last.index {
        return lost(format!(
            "entry {} was acknowledged, but the log ends before entry {}",
            last.index,
            next_index(&found.last)
        ));
    }
    let term = last.committed_leader_id().term;
    match term_at(last.index) {
        Some(stored_term) if stored_term != term => lost(format!(
            "entry {} was acknowledged in term {term}, but is stored with term {stored_term}",
            last.index
        )),
        _ => Ok(()),
    }
}

/// A sector holds the length of the sealed record (two bytes, big-endian), the record, and zeros.
fn encode(sector: &Sector, cipher: &RecordCipher) -> Result<[u8; SECTOR], LogError> {
    let plain = rmp_serde::to_vec_named(sector).map_err(|e| LogError::AcknowledgedLost(e.to_string()))?;
    let sealed = cipher.seal(SEAL_LOCATION, &plain).map_err(|e| LogError::AcknowledgedLost(e.to_string()))?;
    let mut bytes = [0; SECTOR];
    let (length, rest) = bytes.split_at_mut(2);
    let target = rest
        .get_mut(..sealed.len())
        .ok_or_else(|| LogError::AcknowledgedLost("a record does not fit into log.mark".to_owned()))?;
    target.copy_from_slice(&sealed);
    length.copy_from_slice(&(sealed.len() as u16).to_be_bytes());
    Ok(bytes)
}

fn decode(sector: &[u8], cipher: &RecordCipher) -> Option<Sector> {
    let (length, rest) = sector.split_first_chunk::<2>()?;
    let sealed = rest.get(..usize::from(u16::from_be_bytes(*length)))?;
    let plain = cipher.open(SEAL_LOCATION, sealed).ok()?;
    rmp_serde::from_slice(&plain).ok()
}

fn io_error(action: &'static str) -> impl Fn(io::Error) -> super::StorageEngineError {
    move |source| super::StorageEngineError::Io { action, source }
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId;

    use super::*;
    use crate::config::StoreKey;
    use crate::types::Types;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(openraft::alias::LeaderIdOf::<Types>::new(term, 1).to_committed(), index)
    }

    fn found(vote: Vote, last: LogId) -> Recovered {
        Recovered { vote: Some(vote), committed: None, purged: None, last: Some(last) }
    }

    #[test]
    fn newest_valid_sector_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mark");
        let cipher = RecordCipher::new(&StoreKey::new([1; 32])).unwrap();
        let mut acknowledged_file = AcknowledgedFile::create(&path).unwrap();
        assert_eq!(AcknowledgedFile::open(&path, &cipher).unwrap().1, Acknowledged::default());
        for index in 1..=5 {
            let acknowledged = Acknowledged { vote: Some(Vote::new(7, 1)), last: Some(id(7, index)) };
            acknowledged_file.write(&acknowledged, &cipher).unwrap();
            assert_eq!(AcknowledgedFile::open(&path, &cipher).unwrap().1, acknowledged);
        }
        // The fifth value is in the second sector. If that sector is damaged, the fourth value is used.
        let mut bytes = fs::read(&path).unwrap();
        bytes[SECTOR + 60] ^= 1;
        fs::write(&path, &bytes).unwrap();
        assert_eq!(AcknowledgedFile::open(&path, &cipher).unwrap().1.last, Some(id(7, 4)));
        bytes[60] ^= 1;
        fs::write(&path, &bytes).unwrap();
        assert!(matches!(AcknowledgedFile::open(&path, &cipher), Err(LogError::AcknowledgedLost(_))));
    }

    #[test]
    fn log_that_lost_acknowledged_data_is_detected() {
        let acknowledged = Acknowledged { vote: Some(Vote::new(7, 1)), last: Some(id(7, 40)) };
        let sound = |vote, last, term| check(&acknowledged, &found(vote, last), |_| term).is_ok();
        assert!(sound(Vote::new(7, 1), id(7, 40), Some(7)));
        assert!(sound(Vote::new_committed(7, 1), id(9, 80), Some(7)));
        assert!(sound(Vote::new(8, 2), id(9, 80), None), "an entry purged since then counted as lost");
        assert!(!sound(Vote::new(6, 1), id(7, 40), Some(7)), "an older vote was accepted");
        assert!(!sound(Vote::new(7, 2), id(7, 40), Some(7)), "another vote in the same term was accepted");
        assert!(!sound(Vote::new(7, 1), id(7, 39), Some(7)), "a log without its last entry was accepted");
        assert!(!sound(Vote::new(7, 1), id(7, 40), Some(6)), "an entry of another term was accepted");
        assert!(check(&Acknowledged::default(), &found(Vote::new(1, 1), id(1, 0)), |_| None).is_ok());
    }
}
