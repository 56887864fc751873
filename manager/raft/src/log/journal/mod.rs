//! Writes the log to two small files first, so that a flush costs one write and one fdatasync.
//!
//! # How it works
//!
//! Behind the journal is a storage engine (sled), here called the backing engine. All changes first go to one of two
//! files of 8 MiB, which are written in turn. Each flush is one write and one fdatasync within a file that does not
//! grow.
//!
//! When one file is full, the journal continues in the other one and overwrites it. Before that, the records in that
//! file that are still needed are moved to the backing engine. After every 64 KiB the backing engine is flushed, with
//! an fdatasync. The journal keeps a record until the backing engine has synced it, and nothing else writes to that
//! engine. Most entries are small. They are covered by a snapshot and purged before they would have to move, so they
//! never reach the backing engine. The named records (the vote and others) move each time, because the file to be
//! overwritten may hold the only copy.
//!
//! After a crash both files are read again. The last change of each entry is in the journal or in the backing engine,
//! so an interrupted move does no harm.
//!
//! # Why not sled alone
//!
//! With sled alone the log took a third of the managers' CPU time under load: for its tree, for its threads, and for a
//! second wait in `sync_file_range`.
//!
//! # Why every flush of sled is followed by an fdatasync
//!
//! With fewer fdatasyncs, a power cut can leave a log that sled does not open. Test results:
//!
//! - 4 MiB between two fdatasyncs: 2 of about 80 cuts left a log that did not open.
//! - 128 KiB between two: 1 of 187.
//! - An fdatasync after each flush: none of 400.
//!
//! So do not let many writes to sled accumulate between two fdatasyncs.
//!
//! # Downgrades
//!
//! A swarmd without this journal finds entries missing in sled and refuses to start.

mod frame;
mod segment;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use parking_lot::Mutex;
use ring::rand::SecureRandom;

use self::frame::{Chain, Change, FRAME_HEADER, SEGMENT_HEADER};
use self::segment::{Segment, io_error, sync};
use self::state::{BackingRange, JournalState, RecordLocation};
use super::engine::{StorageEngine, StorageEngineError};

const NAMES: [&str; 2] = ["journal-0", "journal-1"];
const SALT: usize = 16;

/// Sizes that tests can reduce.
#[derive(Debug, Clone, Copy)]
pub struct Sizes {
    /// Size of each of the two files.
    pub segment: u64,
    /// Bytes moved to the backing engine between two of its flushes.
    pub move_bytes: usize,
}

impl Default for Sizes {
    /// A file has space for about twice the entries that are written between two snapshots, if they are small, as most
    /// are.
    fn default() -> Self {
        Self { segment: 8 << 20, move_bytes: 64 * 1024 }
    }
}

/// How many of a file's records are moved to the backing engine.
#[derive(Clone, Copy)]
enum Amount {
    All,
    AboutBytes(usize),
}

/// A storage engine with a journal in front of it.
pub struct Journal<E> {
    backing: E,
    sizes: Sizes,
    state: Mutex<JournalState>,
}

impl<E: StorageEngine> Journal<E> {
    /// Opens the journal in `dir`, or creates it there. `dir` is also the directory of the backing engine.
    pub fn open(backing: E, dir: &Path, sizes: Sizes) -> Result<Self, StorageEngineError> {
        let [first, second] = NAMES.map(|name| Segment::open(&dir.join(name)));
        let ((first, first_bytes), (second, second_bytes)) = (first?, second?);
        File::open(dir).and_then(|dir| dir.sync_all()).map_err(io_error("syncing the log directory"))?;
        let mut state = JournalState {
            segments: [first, second],
            current: 0,
            written: 0,
            chain: Chain { frames: 0, sum: 0 },
            frame: Vec::new(),
            entries: BTreeMap::new(),
            named: BTreeMap::new(),
            backing: BackingRange { first: 0, end: u64::MAX, has_records: true },
        };
        state.replay([&first_bytes, &second_bytes])?;
        state.backing.has_records = contains_records(&backing)?;
        let mut salt = [0; SALT];
        ring::rand::SystemRandom::new()
            .fill(&mut salt)
            .map_err(|_| io_error("generating a random number")(std::io::ErrorKind::Other.into()))?;
        let journal = Self { backing, sizes, state: Mutex::new(state) };
        journal.change(Change::Opened(&salt))?;
        // A killed process may have written frames without syncing them. They were just replayed, so they must be on
        // disk before anything depends on them.
        journal.write_through()?;
        Ok(journal)
    }

    fn change(&self, change: Change<'_>) -> Result<(), StorageEngineError> {
        let mut state = self.state.lock();
        let max_change_bytes = self.sizes.segment - (SEGMENT_HEADER + FRAME_HEADER) as u64;
        if change.size() as u64 > max_change_bytes {
            let source = std::io::ErrorKind::InvalidInput.into();
            return Err(StorageEngineError::Io {
                action: "writing a record longer than the log's journal",
                source,
            });
        }
        if !state.has_room(change.size(), self.sizes.segment) {
            drop(state);
            self.switch_file()?;
            state = self.state.lock();
        }
        state.add(change)
    }

    /// Continues in the other file.
    fn switch_file(&self) -> Result<(), StorageEngineError> {
        self.write_through()?;
        self.move_named_records()?;
        let old = 1 - self.state.lock().current;
        self.move_records(old, Amount::All)?;
        let mut state = self.state.lock();
        state.current = old;
        state.begin()
    }

    /// Copies the named records to the backing engine. The file to be overwritten may hold the only copy of one.
    fn move_named_records(&self) -> Result<(), StorageEngineError> {
        let named = self.state.lock().named.clone();
        let mut has_written = false;
        for (name, value) in &named {
            if self.backing.named(name)?.as_ref() != Some(value) {
                self.backing.put_named(name, value)?;
                has_written = true;
            }
        }
        if has_written { self.backing.flush() } else { Ok(()) }
    }

    /// Writes and syncs all changes so far.
    fn write_through(&self) -> Result<(), StorageEngineError> {
        let file = {
            let mut state = self.state.lock();
            state.seal()?;
            state.current_mut().file()
        };
        // Sync without the lock, so that a slow disk does not block readers.
        sync(&file)
    }

    /// Moves records from file `old` to the backing engine. The whole journal must be on disk before this call.
    fn move_records(&self, old: usize, amount: Amount) -> Result<(), StorageEngineError> {
        let (valid, moving) = {
            let state = self.state.lock();
            (state.backing, records_to_move(&state.entries, old, amount))
        };
        // First remove records that were purged or truncated. Otherwise they would count again when the moved records
        // extend the valid range.
        if valid.has_records {
            self.trim_backing(valid)?;
        }
        let mut unsynced = 0;
        for (index, location) in &moving {
            let value = self.state.lock().read(*location)?;
            self.backing.put(*index, &value)?;
            unsynced += value.len();
            if unsynced >= self.sizes.move_bytes {
                self.backing.flush()?;
                unsynced = 0;
            }
        }
        if unsynced > 0 {
            self.backing.flush()?;
        }
        let mut state = self.state.lock();
        for (index, _) in &moving {
            state.entries.remove(index);
        }
        if let Some((last, _)) = moving.last() {
            state.backing.end = state.backing.end.max(last + 1);
            state.backing.has_records = true;
        }
        Ok(())
    }

    /// Removes the records outside of `valid` from the backing engine.
    fn trim_backing(&self, valid: BackingRange) -> Result<(), StorageEngineError> {
        if valid.end < u64::MAX {
            self.backing.remove_from(valid.end)?;
        }
        if let Some(last) = valid.first.checked_sub(1) {
            self.backing.remove_through(last)?;
        }
        self.backing.flush()?;
        self.state.lock().backing.has_records = contains_records(&self.backing)?;
        Ok(())
    }

    /// Moves a few records at each flush once the current file is half full, so that changing files does not take long.
    fn move_early(&self) -> Result<(), StorageEngineError> {
        let old = {
            let state = self.state.lock();
            let old = 1 - state.current;
            let is_half_full = state.written > self.sizes.segment / 2;
            let has_old_records =
                state.entries.first_key_value().is_some_and(|(_, location)| location.segment == old);
            if !is_half_full || !has_old_records {
                return Ok(());
            }
            old
        };
        self.move_records(old, Amount::AboutBytes(self.sizes.move_bytes))
    }
}

impl<E: StorageEngine> Journal<E> {
    /// Returns the records `first..=last` of the backing engine, without those that were purged or truncated.
    fn read_backing(
        &self,
        valid: &BackingRange,
        first: u64,
        last: u64,
        max_bytes: usize,
    ) -> Result<Vec<(u64, Vec<u8>)>, StorageEngineError> {
        let (first, last) = (first.max(valid.first), last.min(valid.end.saturating_sub(1)));
        if !valid.has_records || first > last {
            return Ok(Vec::new());
        }
        self.backing.read(first, last, max_bytes)
    }
}

/// Selects records of file `old`, lowest index first.
fn records_to_move(
    entries: &BTreeMap<u64, RecordLocation>,
    old: usize,
    amount: Amount,
) -> Vec<(u64, RecordLocation)> {
    let records = entries.iter().map(|(index, location)| (*index, *location));
    let Amount::AboutBytes(mut bytes_left) = amount else {
        // Usually the file `old` has the lowest indexes. But a record that was sealed again may be in either file, so
        // look at all entries.
        return records.filter(|(_, location)| location.segment == old).collect();
    };
    let mut selected = Vec::new();
    for (index, location) in records {
        if location.segment != old || bytes_left == 0 {
            break;
        }
        bytes_left = bytes_left.saturating_sub(location.length);
        selected.push((index, location));
    }
    selected
}

/// Whether the backing engine contains records. A damaged record counts too. It means that the power failed while the
/// record was moved or removed. Nothing is lost, because the journal still has the record or its removal.
fn contains_records(backing: &impl StorageEngine) -> Result<bool, StorageEngineError> {
    match backing.read(0, u64::MAX, 0) {
        Ok(records) => Ok(!records.is_empty()),
        Err(StorageEngineError::Damaged(_)) => Ok(true),
        Err(error) => Err(error),
    }
}

impl<E: StorageEngine> StorageEngine for Journal<E> {
    fn put(&self, index: u64, value: &[u8]) -> Result<(), StorageEngineError> {
        self.change(Change::Put(index, value))
    }

    fn read(
        &self,
        first: u64,
        last: u64,
        max_bytes: usize,
    ) -> Result<Vec<(u64, Vec<u8>)>, StorageEngineError> {
        if first > last {
            return Ok(Vec::new());
        }
        // Locked for the whole read, so that no record moves to the backing engine in the meantime.
        let state = self.state.lock();
        let (mut found, mut bytes, mut next) = (Vec::new(), 0, first);
        for (index, location) in state.entries.range(first..=last) {
            // Do not read records from the backing engine that the journal has: a crash may have left incomplete copies
            // there.
            if next < *index {
                let backing = self.read_backing(&state.backing, next, *index - 1, max_bytes - bytes)?;
                bytes += backing.iter().map(|(_, value)| value.len()).sum::<usize>();
                found.extend(backing);
            }
            if bytes > max_bytes {
                return Ok(found);
            }
            let value = state.read(*location)?;
            bytes += value.len();
            found.push((*index, value));
            next = index.saturating_add(1);
            if bytes > max_bytes {
                return Ok(found);
            }
        }
        found.extend(self.read_backing(&state.backing, next, last, max_bytes - bytes)?);
        Ok(found)
    }

    fn remove_from(&self, first: u64) -> Result<(), StorageEngineError> {
        self.change(Change::RemoveFrom(first))
    }

    fn remove_through(&self, last: u64) -> Result<(), StorageEngineError> {
        self.change(Change::RemoveThrough(last))
    }

    fn put_named(&self, name: &str, value: &[u8]) -> Result<(), StorageEngineError> {
        self.change(Change::Named(name, value))
    }

    fn named(&self, name: &str) -> Result<Option<Vec<u8>>, StorageEngineError> {
        let in_journal = self.state.lock().named.get(name).cloned();
        in_journal.map_or_else(|| self.backing.named(name), |value| Ok(Some(value)))
    }

    fn flush(&self) -> Result<(), StorageEngineError> {
        self.write_through()?;
        self.move_early()
    }
}

/// The storage engine of a manager's log: sled with a journal in front of it.
pub type DiskEngine = Journal<super::SledEngine>;

impl DiskEngine {
    /// Opens or creates sled and its journal in `dir`.
    pub fn on_sled(dir: &Path) -> Result<Self, StorageEngineError> {
        Self::open(super::SledEngine::open(dir)?, dir, Sizes::default())
    }
}
