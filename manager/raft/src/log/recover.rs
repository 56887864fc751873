//! Reads the log after a restart, and rejects it unless it is exactly what this manager wrote.

use std::io;
use std::ops::RangeInclusive;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use super::acknowledged::{Acknowledged, AcknowledgedFile, check};
use super::engine::{StorageEngine, StorageEngineError};
use crate::cipher::{CipherError, RecordCipher};
use crate::config::StoreKey;
use crate::types::{Entry, LogId, Vote, next_index};

pub const OWNER: &str = "owner";
pub const VOTE: &str = "vote";
pub const COMMITTED: &str = "committed";
pub const PURGED: &str = "purged";

/// How much of the log is read at a time while it is checked.
const CHUNK_BYTES: usize = 1024 * 1024;

/// Why a log cannot be used. The manager does not start, and nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error(transparent)]
    Engine(#[from] StorageEngineError),
    #[error("{record}: {source}")]
    Sealed { record: String, source: CipherError },
    #[error("{record} cannot be decoded by this version: {reason}")]
    Undecodable { record: String, reason: String },
    #[error("log entry {expected} is missing; the next entry is {found}")]
    Hole { expected: u64, found: u64 },
    #[error("cannot read log entry {0}, which was present at startup; the log files are damaged")]
    Unreadable(u64),
    #[error(
        "the log belongs to Raft ID {found}, not to {wanted}; a wiped or copied manager must join with a new ID"
    )]
    Owner { found: u64, wanted: u64 },
    #[error("the log has been in use but contains no Raft ID; its named records are damaged")]
    NoOwner,
    #[error(
        "the log has lost data that this manager had acknowledged: {0}; remove this manager from the cluster and join it again"
    )]
    AcknowledgedLost(String),
}

impl From<LogError> for io::Error {
    fn from(error: LogError) -> Self {
        io::Error::other(error.to_string())
    }
}

/// The state of a log after all its records were checked.
#[derive(Debug, PartialEq)]
pub struct Recovered {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub last: Option<LogId>,
}

/// Seals and opens the records of the log. Each record is tied to its location (its index or name), so it cannot be
/// opened at another one.
pub struct Records<'a> {
    pub engine: &'a dyn StorageEngine,
    pub cipher: &'a RecordCipher,
}

impl Records<'_> {
    pub fn put_entry(&self, entry: &Entry) -> Result<(), LogError> {
        let index = entry.log_id.index;
        let sealed = self.seal(&entry_location(index), || format!("entry {index}"), entry)?;
        Ok(self.engine.put(index, &sealed)?)
    }

    pub fn put_named<T: Serialize>(&self, name: &str, value: &T) -> Result<(), LogError> {
        let sealed = self.seal(&named_location(name), || name.to_owned(), value)?;
        Ok(self.engine.put_named(name, &sealed)?)
    }

    pub fn named<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, LogError> {
        let Some(sealed) = self.engine.named(name)? else { return Ok(None) };
        self.open(&named_location(name), || format!("the log's {name}"), &sealed).map(Some)
    }

    /// Returns the existing entries of `first..=last`, up to `max_bytes` but at least one.
    pub fn entries(&self, first: u64, last: u64, max_bytes: usize) -> Result<Vec<Entry>, LogError> {
        let records = self.engine.read(first, last, max_bytes)?;
        records.into_iter().map(|(index, sealed)| self.entry(index, &sealed)).collect()
    }

    /// Like [`Records::entries`], but fails if an entry is missing.
    pub fn every_entry(&self, first: u64, last: u64, max_bytes: usize) -> Result<Vec<Entry>, LogError> {
        let records = self.engine.read(first, last, max_bytes)?;
        let next = records.last().map_or(first, |(index, _)| index + 1);
        let bytes: usize = records.iter().map(|(_, sealed)| sealed.len()).sum();
        // sled's iterator ends without an error when it cannot read a page. A read may end before `last` only because it has
        // exceeded `max_bytes`.
        let has_ended_early = next <= last && bytes <= max_bytes;
        if has_ended_early {
            return Err(LogError::Unreadable(next));
        }
        records.into_iter().map(|(index, sealed)| self.entry(index, &sealed)).collect()
    }

    /// The term of the entry at `index`; `None` if the entry is missing or cannot be read.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        let entries = self.entries(index, index, 0).ok()?;
        entries.first().map(|entry| entry.log_id.committed_leader_id().term)
    }

    /// Seals with `key` from now on, and seals all named records again.
    pub fn change_key(&self, key: &StoreKey) -> Result<(), LogError> {
        let sealing = |source| LogError::Sealed { record: "the storage key".to_owned(), source };
        self.cipher.change_key(key).map_err(sealing)?;
        [OWNER, VOTE, COMMITTED, PURGED].into_iter().try_for_each(|name| {
            let Some(sealed) = self.engine.named(name)? else { return Ok(()) };
            let resealed = self.seal_again(&named_location(name), || format!("the log's {name}"), &sealed)?;
            Ok(self.engine.put_named(name, &resealed)?)
        })
    }

    /// Seals the entries of `range` again unless the current key has sealed them.
    pub fn reseal(&self, range: &RangeInclusive<u64>) -> Result<(), LogError> {
        for (index, sealed) in self.engine.read(*range.start(), *range.end(), usize::MAX)? {
            if !self.cipher.has_current_salt(&sealed) {
                let resealed =
                    self.seal_again(&entry_location(index), || format!("entry {index}"), &sealed)?;
                self.engine.put(index, &resealed)?;
            }
        }
        Ok(())
    }

    fn seal_again(
        &self,
        location: &[u8],
        describe: impl Fn() -> String,
        sealed: &[u8],
    ) -> Result<Vec<u8>, LogError> {
        let plain = self.cipher.open(location, sealed).map(Zeroizing::new);
        let resealed = plain.and_then(|plain| self.cipher.seal(location, &plain));
        resealed.map_err(|source| LogError::Sealed { record: describe(), source })
    }

    fn entry(&self, index: u64, sealed: &[u8]) -> Result<Entry, LogError> {
        let entry: Entry = self.open(&entry_location(index), || format!("entry {index}"), sealed)?;
        if entry.log_id.index != index {
            return Err(LogError::Hole { expected: index, found: entry.log_id.index });
        }
        Ok(entry)
    }

    fn seal<T: Serialize>(
        &self,
        location: &[u8],
        describe: impl Fn() -> String,
        value: &T,
    ) -> Result<Vec<u8>, LogError> {
        let plain = rmp_serde::to_vec_named(value)
            .map_err(|e| LogError::Undecodable { record: describe(), reason: e.to_string() })?;
        self.cipher.seal(location, &plain).map_err(|source| LogError::Sealed { record: describe(), source })
    }

    fn open<T: DeserializeOwned>(
        &self,
        location: &[u8],
        describe: impl Fn() -> String,
        sealed: &[u8],
    ) -> Result<T, LogError> {
        let plain = self
            .cipher
            .open(location, sealed)
            .map_err(|source| LogError::Sealed { record: describe(), source })?;
        rmp_serde::from_slice(&plain)
            .map_err(|e| LogError::Undecodable { record: describe(), reason: e.to_string() })
    }
}

/// Checks that the log belongs to `id`, that every record is valid, and that nothing acknowledged is missing. An empty
/// log is assigned to `id`.
pub fn recover(
    records: &Records<'_>,
    acknowledged_path: &Path,
    id: u64,
) -> Result<(Recovered, AcknowledgedFile), LogError> {
    let (acknowledged_file, acknowledged) = open_or_claim(records, acknowledged_path, id)?;
    let purged: Option<LogId> = records.named(PURGED)?;
    if let Some(purged) = &purged {
        // A crash during a purge leaves entries that no longer belong to the log.
        records.engine.remove_through(purged.index)?;
    }
    let last = check_entries(records, purged)?;
    let committed: Option<LogId> = records.named(COMMITTED)?;
    let is_in_log = |id: &LogId| id.index < next_index(&last);
    let recovered =
        Recovered { vote: records.named(VOTE)?, committed: committed.filter(is_in_log), purged, last };
    check(&acknowledged, &recovered, |index| records.term_at(index))?;
    Ok((recovered, acknowledged_file))
}

/// Checks that the log belongs to `id`, or records `id` as the owner of an unused log.
fn open_or_claim(
    records: &Records<'_>,
    acknowledged_path: &Path,
    id: u64,
) -> Result<(AcknowledgedFile, Acknowledged), LogError> {
    match records.named::<u64>(OWNER)? {
        Some(found) if found == id => AcknowledgedFile::open(acknowledged_path, records.cipher),
        Some(found) => Err(LogError::Owner { found, wanted: id }),
        None => {
            let has_entries = !records.engine.read(0, u64::MAX, 0)?.is_empty();
            if has_entries || has_acknowledged(acknowledged_path) {
                return Err(LogError::NoOwner);
            }
            let acknowledged_file = AcknowledgedFile::create(acknowledged_path)
                .map_err(|source| StorageEngineError::Io { action: "creating the file log.mark", source })?;
            records.put_named(OWNER, &id)?;
            records.engine.flush()?;
            Ok((acknowledged_file, Acknowledged::default()))
        }
    }
}

/// A new file is all zeros, so any other byte shows that its log was in use.
fn has_acknowledged(acknowledged_path: &Path) -> bool {
    std::fs::read(acknowledged_path).is_ok_and(|bytes| bytes.iter().any(|byte| *byte != 0))
}

/// Reads every entry after `purged` and checks that there is no gap. Returns the last entry.
fn check_entries(records: &Records<'_>, purged: Option<LogId>) -> Result<Option<LogId>, LogError> {
    let mut last = purged;
    loop {
        let entries = records.entries(next_index(&last), u64::MAX, CHUNK_BYTES)?;
        if entries.is_empty() {
            return Ok(last);
        }
        for entry in entries {
            let expected = next_index(&last);
            if entry.log_id.index != expected {
                return Err(LogError::Hole { expected, found: entry.log_id.index });
            }
            last = Some(entry.log_id);
        }
    }
}

fn entry_location(index: u64) -> Vec<u8> {
    [b"entry:".as_slice(), &index.to_be_bytes()].concat()
}

fn named_location(name: &str) -> Vec<u8> {
    [b"named:".as_slice(), name.as_bytes()].concat()
}
