//! Tests of the log on a disk that fails or is slow.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, RaftLogReader};
use parking_lot::{Condvar, Mutex};

use super::{LogStore, StorageEngine, StorageEngineError};
use crate::config::StoreKey;
use crate::types::{Command, Entry, LogId, Types, Vote};

/// Keeps records in memory. A flush fails while `broken` is set, and waits while `stalled` is set.
#[derive(Default)]
pub struct FakeDisk {
    entries: Mutex<BTreeMap<u64, Vec<u8>>>,
    named: Mutex<BTreeMap<String, Vec<u8>>>,
    broken: AtomicBool,
    flushes: AtomicU64,
    stalled: Mutex<bool>,
    stall_ended: Condvar,
    dir: DiskDir,
}

struct DiskDir(tempfile::TempDir);

impl Default for DiskDir {
    fn default() -> Self {
        Self(tempfile::tempdir().unwrap())
    }
}

struct FakeEngine(Arc<FakeDisk>);

impl StorageEngine for FakeEngine {
    fn put(&self, index: u64, value: &[u8]) -> Result<(), StorageEngineError> {
        self.0.entries.lock().insert(index, value.to_vec());
        Ok(())
    }
    fn read(&self, first: u64, last: u64, _: usize) -> Result<Vec<(u64, Vec<u8>)>, StorageEngineError> {
        Ok(self.0.entries.lock().range(first..=last).map(|(index, value)| (*index, value.clone())).collect())
    }
    fn remove_from(&self, first: u64) -> Result<(), StorageEngineError> {
        self.0.entries.lock().split_off(&first);
        Ok(())
    }
    fn remove_through(&self, last: u64) -> Result<(), StorageEngineError> {
        self.0.entries.lock().retain(|index, _| *index > last);
        Ok(())
    }
    fn put_named(&self, name: &str, value: &[u8]) -> Result<(), StorageEngineError> {
        self.0.named.lock().insert(name.to_owned(), value.to_vec());
        Ok(())
    }
    fn named(&self, name: &str) -> Result<Option<Vec<u8>>, StorageEngineError> {
        Ok(self.0.named.lock().get(name).cloned())
    }
    fn flush(&self) -> Result<(), StorageEngineError> {
        let mut stalled = self.0.stalled.lock();
        self.0.stall_ended.wait_while(&mut stalled, |stalled| *stalled);
        self.0.flushes.fetch_add(1, Ordering::SeqCst);
        match self.0.broken.load(Ordering::SeqCst) {
            true => Err(StorageEngineError::Io {
                action: "syncing the log file",
                source: io::ErrorKind::StorageFull.into(),
            }),
            false => Ok(()),
        }
    }
}

fn try_open(disk: &Arc<FakeDisk>) -> Result<LogStore, String> {
    let mark = disk.dir.0.path().join("mark");
    LogStore::open(Box::new(FakeEngine(disk.clone())), &mark, &StoreKey::new([1; 32]), 1)
        .map_err(|e| e.to_string())
}

impl FakeDisk {
    /// Makes every flush wait, or lets them all continue.
    pub fn stall(&self, stalled: bool) {
        *self.stalled.lock() = stalled;
        self.stall_ended.notify_all();
    }
}

pub fn open(disk: &Arc<FakeDisk>) -> LogStore {
    try_open(disk).unwrap()
}

fn entry(index: u64) -> Entry {
    let leader = openraft::alias::LeaderIdOf::<Types>::new(1, 1).to_committed();
    Entry { log_id: LogId::new(leader, index), payload: EntryPayload::Normal(Command(vec![7; 100].into())) }
}

type Answer = openraft::alias::OneshotReceiverOf<Types, io::Result<()>>;

async fn append(log: &mut LogStore, index: u64) -> io::Result<Answer> {
    let (sender, receiver) = Types::oneshot();
    log.append([entry(index)], IOFlushed::signal(sender)).await?;
    Ok(receiver)
}

#[tokio::test]
async fn nothing_is_acknowledged_after_a_failed_flush() {
    let disk = Arc::new(FakeDisk::default());
    let mut log = open(&disk);
    append(&mut log, 0).await.unwrap().await.unwrap().unwrap();
    disk.broken.store(true, Ordering::SeqCst);
    let error = append(&mut log, 1).await.unwrap().await.unwrap().unwrap_err();
    assert!(error.to_string().contains("accepts no more writes: syncing the log file failed"), "{error}");
    // A failed flush is final: the kernel may have dropped the pages, so a later successful fsync proves nothing.
    disk.broken.store(false, Ordering::SeqCst);
    let flushes = disk.flushes.load(Ordering::SeqCst);
    assert!(append(&mut log, 2).await.is_err());
    assert!(log.save_vote(&Vote::new(9, 1)).await.is_err());
    assert!(log.purge(entry(0).log_id).await.is_err());
    assert_eq!(disk.flushes.load(Ordering::SeqCst), flushes);
    assert_eq!(log.get_log_reader().await.read_vote().await.unwrap(), None);
}

#[tokio::test]
async fn slow_flush_blocks_neither_appends_nor_reads() {
    let disk = Arc::new(FakeDisk::default());
    let mut log = open(&disk);
    disk.stall(true);
    let flushes = disk.flushes.load(Ordering::SeqCst);
    let begun = Instant::now();
    let mut answers = Vec::new();
    for index in 0..500 {
        answers.push(append(&mut log, index).await.unwrap());
    }
    let read = log.get_log_reader().await.try_get_log_entries(0..500).await.unwrap();
    assert_eq!(read.len(), 500);
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    let candidate = Vote::new(2, 1);
    let mut vote = std::pin::pin!(log.save_vote(&candidate));
    assert!(futures::poll!(vote.as_mut()).is_pending(), "a vote was acknowledged before it was on disk");
    disk.stall(false);
    vote.await.unwrap();
    for answer in answers {
        answer.await.unwrap().unwrap();
    }
    let flushes = disk.flushes.load(Ordering::SeqCst) - flushes;
    assert!(flushes <= 4, "{flushes} flushes for 500 appends and a vote");
}

#[tokio::test]
async fn log_with_a_missing_or_moved_record_does_not_open() {
    let disk = Arc::new(FakeDisk::default());
    let mut log = open(&disk);
    for index in 0..5 {
        append(&mut log, index).await.unwrap().await.unwrap().unwrap();
    }
    drop(log);
    let open_error = |disk: &Arc<FakeDisk>| try_open(disk).err().unwrap_or_default();
    assert_eq!(open_error(&disk), "");
    let entry_3 = disk.entries.lock().remove(&3).unwrap();
    assert!(open_error(&disk).contains("entry 3 is missing; the next entry is 4"), "{}", open_error(&disk));
    let entry_4 = disk.entries.lock().get(&4).cloned().unwrap();
    disk.entries.lock().insert(3, entry_4);
    assert!(
        open_error(&disk).starts_with("entry 3: the record cannot be decrypted"),
        "{}",
        open_error(&disk)
    );
    disk.entries.lock().insert(3, entry_3);
    assert_eq!(open_error(&disk), "");
}

/// sled treats a damaged record as the end of the log. The log before that record looks valid, but lacks acknowledged
/// entries.
#[tokio::test]
async fn log_that_lost_acknowledged_data_does_not_open() {
    let disk = Arc::new(FakeDisk::default());
    let mut log = open(&disk);
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    let old_vote = disk.named.lock().get("vote").cloned().unwrap();
    log.save_vote(&Vote::new(3, 1)).await.unwrap();
    for index in 0..5 {
        append(&mut log, index).await.unwrap().await.unwrap().unwrap();
    }
    // Truncating on purpose must not look like a loss, at any moment.
    log.truncate_after(Some(entry(3).log_id)).await.unwrap();
    append(&mut log, 4).await.unwrap().await.unwrap().unwrap();
    log.truncate_after(Some(entry(2).log_id)).await.unwrap();
    let watch = log.handle();
    drop(log);
    wait_until(|| watch.is_closed()).await;
    assert_eq!(try_open(&disk).err(), None);

    let entry_2 = disk.entries.lock().remove(&2).unwrap();
    let error = try_open(&disk).err().unwrap();
    assert!(error.contains("entry 2 was acknowledged, but the log ends before entry 2"), "{error}");
    disk.entries.lock().insert(2, entry_2);
    let vote = disk.named.lock().insert("vote".to_owned(), old_vote).unwrap();
    let error = try_open(&disk).err().unwrap();
    assert!(error.contains("vote") && error.contains("was cast"), "{error}");
    disk.named.lock().insert("vote".to_owned(), vote);
    assert_eq!(try_open(&disk).err(), None);
    // An emptied log must not be treated as a new one.
    disk.named.lock().clear();
    disk.entries.lock().clear();
    assert!(try_open(&disk).err().unwrap().contains("contains no Raft ID"));
}

async fn wait_until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !condition() {
        assert!(Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
