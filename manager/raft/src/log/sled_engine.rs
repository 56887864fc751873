//! Stores the log in sled 0.34 and works around sled's faults.
//!
//! sled is no longer maintained, which is why the log uses it only through [`StorageEngine`]. sled can stay as long as
//! the crash test (`tests/crash`) passes.
//!
//! - `flush` ends with `sync_file_range`, not with an fsync. So each flush is followed by our own fdatasync of the file
//!   `db`.
//! - If a process is killed while sled writes its snapshot at open, a file `snap.X.generating` remains. The next open
//!   treats it as the newest snapshot and fails. So these files are removed before each open. All `snap.*` files are
//!   only a cache.
//! - If a leaf of sled's tree is larger than a quarter of a segment, sled writes it to a file in `blobs/`, which it
//!   never syncs. So records are cut into parts that are small enough.
//! - After a crash, sled has all `insert` calls up to some point and none of the later ones. The log needs no more than
//!   that, so it does not use `apply_batch`, which costs more.
//! - sled panics if the fsync fails with which it closes its file. So it is not closed on a disk that fails.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::engine::{StorageEngine, StorageEngineError};

/// A leaf of sled's tree has up to 16 items. To stay out of `blobs/`, it must fit into a quarter of a 512 KiB segment.
/// That allows 8 KiB for an item with its key.
const PART_BYTES: usize = 7 * 1024;
const SEGMENT_BYTES: usize = 512 * 1024;
const CACHE_BYTES: u64 = 4 * 1024 * 1024;
/// How long to wait for the file lock. The last readers of an earlier handle in this process may still hold it.
const LOCK_WAIT: Duration = Duration::from_secs(3);

/// A sled database with two trees: `log`, keyed by index and part, and `meta`, keyed by name.
pub struct SledEngine {
    db: sled::Db,
    log: sled::Tree,
    meta: sled::Tree,
    /// sled's file `db`, opened again for our own fdatasync.
    file: File,
    /// The kernel reports a write error once to each open file, so sled's may still have one that `file` has reported.
    has_failed: AtomicBool,
}

impl SledEngine {
    /// Opens or creates the database in `dir`. Removes the last record if a crash has cut it off.
    pub fn open(dir: &Path) -> Result<Self, StorageEngineError> {
        fs::create_dir_all(dir).map_err(io_error("creating the log directory"))?;
        remove_files(dir, |name| name.ends_with(".generating"))?;
        let db = open_database(dir)?;
        let log = db.open_tree("log").map_err(sled_error("opening the log"))?;
        let meta = db.open_tree("meta").map_err(sled_error("opening the log"))?;
        let file =
            File::options().write(true).open(dir.join("db")).map_err(io_error("opening the log file"))?;
        let engine = Self { db, log, meta, file, has_failed: AtomicBool::new(false) };
        engine.drop_torn_record()?;
        engine.flush()?;
        sync_names(dir)?;
        Ok(engine)
    }

    /// Some parts of the last record may never have reached the disk. Then it was not acknowledged and can be removed.
    fn drop_torn_record(&self) -> Result<(), StorageEngineError> {
        let Some((last_key, _)) = self.log.last().map_err(sled_error("reading the log"))? else {
            return Ok(());
        };
        let (index, _) = split_key(&last_key)?;
        match self.read(index, index, 0) {
            Ok(_) => Ok(()),
            Err(StorageEngineError::Damaged(_)) => self.remove_from(index),
            Err(error) => Err(error),
        }
    }

    fn remove_keys(
        &self,
        keys: impl Iterator<Item = sled::Result<sled::IVec>>,
    ) -> Result<(), StorageEngineError> {
        for key in keys {
            let key = key.map_err(sled_error("reading the log"))?;
            self.log.remove(key).map_err(sled_error("removing log entries"))?;
        }
        Ok(())
    }
}

impl StorageEngine for SledEngine {
    fn put(&self, index: u64, value: &[u8]) -> Result<(), StorageEngineError> {
        // An empty value takes one part too.
        let parts = value.len().div_ceil(PART_BYTES).max(1);
        let count = u16::try_from(parts).map_err(|_| StorageEngineError::Io {
            action: "writing a log entry",
            source: io::Error::new(io::ErrorKind::InvalidInput, "an entry of more than 65,535 parts"),
        })?;
        // Each part contains the number of parts, so a record is known to be complete without reading beyond it.
        let mut rest = value;
        for part in 0..count {
            let (chunk, later) = rest.split_at(rest.len().min(PART_BYTES));
            let mut stored = Vec::with_capacity(chunk.len() + size_of::<u16>());
            stored.extend_from_slice(&count.to_be_bytes());
            stored.extend_from_slice(chunk);
            self.log.insert(key(index, part), stored).map_err(sled_error("writing a log entry"))?;
            rest = later;
        }
        Ok(())
    }

    fn read(
        &self,
        first: u64,
        last: u64,
        max_bytes: usize,
    ) -> Result<Vec<(u64, Vec<u8>)>, StorageEngineError> {
        let mut found = Vec::new();
        let mut incomplete: Option<Partial> = None;
        let mut bytes = 0;
        for item in self.log.range(key(first, 0)..=key(last, u16::MAX)) {
            let (key, stored) = item.map_err(sled_error("reading the log"))?;
            let partial = match incomplete.take() {
                Some(partial) => partial.append_part(&key, &stored)?,
                // The limit is checked only between records.
                None if bytes > max_bytes => return Ok(found),
                None => Partial::begin(&key, &stored)?,
            };
            if partial.missing_parts > 0 {
                incomplete = Some(partial);
                continue;
            }
            bytes += partial.value.len();
            found.push((partial.index, partial.value));
        }
        match incomplete {
            Some(partial) => Err(partial.cut_off()),
            None => Ok(found),
        }
    }

    fn remove_from(&self, first: u64) -> Result<(), StorageEngineError> {
        self.remove_keys(self.log.range(key(first, 0)..).keys().rev())
    }

    fn remove_through(&self, last: u64) -> Result<(), StorageEngineError> {
        self.remove_keys(self.log.range(..=key(last, u16::MAX)).keys())
    }

    fn put_named(&self, name: &str, value: &[u8]) -> Result<(), StorageEngineError> {
        self.meta.insert(name, value).map_err(sled_error("writing the log's named records"))?;
        Ok(())
    }

    fn named(&self, name: &str) -> Result<Option<Vec<u8>>, StorageEngineError> {
        let value = self.meta.get(name).map_err(sled_error("reading the log's named records"))?;
        Ok(value.map(|value| value.to_vec()))
    }

    fn flush(&self) -> Result<(), StorageEngineError> {
        self.db.flush().map_err(sled_error("flushing the log"))?;
        let synced = self.file.sync_data();
        self.has_failed.fetch_or(synced.is_err(), Ordering::Relaxed);
        synced.map_err(io_error("syncing the log file"))
    }
}

impl Drop for SledEngine {
    fn drop(&mut self) {
        if *self.has_failed.get_mut() || self.file.sync_data().is_err() {
            std::mem::forget(self.db.clone());
        }
    }
}

/// A record while its parts are read.
struct Partial {
    index: u64,
    next_part: u16,
    missing_parts: u16,
    value: Vec<u8>,
}

impl Partial {
    fn begin(key: &[u8], stored: &[u8]) -> Result<Self, StorageEngineError> {
        let (index, part) = split_key(key)?;
        let (count, value) = split_part(stored)?;
        if part != 0 || count == 0 {
            return Err(StorageEngineError::Damaged(format!(
                "entry {index} begins at part {part} of {count}"
            )));
        }
        Ok(Self { index, next_part: 1, missing_parts: count - 1, value: value.to_vec() })
    }

    fn append_part(mut self, key: &[u8], stored: &[u8]) -> Result<Self, StorageEngineError> {
        let (index, part) = split_key(key)?;
        let (_, value) = split_part(stored)?;
        if index != self.index || part != self.next_part {
            return Err(self.cut_off());
        }
        self.value.extend_from_slice(value);
        self.next_part += 1;
        self.missing_parts -= 1;
        Ok(self)
    }

    fn cut_off(&self) -> StorageEngineError {
        StorageEngineError::Damaged(format!("entry {} lacks {} of its parts", self.index, self.missing_parts))
    }
}

fn key(index: u64, part: u16) -> [u8; 10] {
    let mut key = [0; 10];
    let (index_bytes, part_bytes) = key.split_at_mut(size_of::<u64>());
    index_bytes.copy_from_slice(&index.to_be_bytes());
    part_bytes.copy_from_slice(&part.to_be_bytes());
    key
}

fn split_key(key: &[u8]) -> Result<(u64, u16), StorageEngineError> {
    let damaged = || StorageEngineError::Damaged("a key that is not a log index".to_owned());
    let (index, part) = key.split_first_chunk::<8>().ok_or_else(damaged)?;
    let part: [u8; 2] = part.try_into().map_err(|_| damaged())?;
    Ok((u64::from_be_bytes(*index), u16::from_be_bytes(part)))
}

/// Splits a stored part into the number of parts of its record, and its share of the value.
fn split_part(stored: &[u8]) -> Result<(u16, &[u8]), StorageEngineError> {
    let damaged = || StorageEngineError::Damaged("a part without the number of parts".to_owned());
    let (count, value) = stored.split_first_chunk::<2>().ok_or_else(damaged)?;
    Ok((u16::from_be_bytes(*count), value))
}

/// Opens the database. Waits for a lock that is about to be released, and tries again without sled's snapshots if they
/// are damaged.
fn open_database(dir: &Path) -> Result<sled::Db, StorageEngineError> {
    let until = Instant::now() + LOCK_WAIT;
    let mut snapshots_removed = false;
    loop {
        let result = sled::Config::new()
            .path(dir)
            .flush_every_ms(None)
            .use_compression(false)
            .cache_capacity(CACHE_BYTES)
            .segment_size(SEGMENT_BYTES)
            .mode(sled::Mode::HighThroughput)
            .open();
        match result {
            Ok(db) => return Ok(db),
            Err(error) if is_locked(&error) && Instant::now() < until => pause(),
            Err(error) if is_locked(&error) => return Err(StorageEngineError::Locked),
            Err(sled::Error::Corruption { .. }) if !snapshots_removed => {
                remove_files(dir, |name| name.starts_with("snap."))?;
                snapshots_removed = true;
            }
            Err(error) => return Err(sled_error("opening the log")(error)),
        }
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "There is no event to wait for, and this runs on a blocking thread"
)]
fn pause() {
    std::thread::sleep(Duration::from_millis(5));
}

fn is_locked(error: &sled::Error) -> bool {
    matches!(error, sled::Error::Io(e) if e.kind() == io::ErrorKind::WouldBlock || e.to_string().contains("could not acquire lock"))
}

fn remove_files(dir: &Path, should_remove: impl Fn(&str) -> bool) -> Result<(), StorageEngineError> {
    for entry in fs::read_dir(dir).map_err(io_error("listing the log directory"))? {
        let entry = entry.map_err(io_error("listing the log directory"))?;
        if entry.file_name().to_str().is_some_and(&should_remove) {
            fs::remove_file(entry.path()).map_err(io_error("removing a stale snapshot of the log"))?;
        }
    }
    Ok(())
}

/// sled does not sync the directory that holds its files. Without that a power cut can remove the files' names.
fn sync_names(dir: &Path) -> Result<(), StorageEngineError> {
    let sync = |path: &Path| {
        File::open(path).and_then(|f| f.sync_all()).map_err(io_error("syncing the log directory"))
    };
    sync(&dir.join("conf"))?;
    sync(dir)?;
    dir.parent().map_or(Ok(()), sync)
}

fn io_error(action: &'static str) -> impl Fn(io::Error) -> StorageEngineError {
    move |source| StorageEngineError::Io { action, source }
}

fn sled_error(action: &'static str) -> impl Fn(sled::Error) -> StorageEngineError {
    move |error| match error {
        sled::Error::Io(source) => StorageEngineError::Io { action, source },
        error => StorageEngineError::Damaged(format!("{action}: {error}")),
    }
}
