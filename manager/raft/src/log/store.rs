//! The log as openraft uses it: an append returns at once and reports later that it is on disk.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::acknowledged::Acknowledged;
use super::engine::StorageEngine;
use super::recover::{LogError, Recovered, recover};
use super::run_copy::{RunCopy, RunEvidence};
use super::tail::{Tail, size};
use super::writer::{DiskActivity, Op, SharedLog, spawn};
use crate::cipher::{CipherError, RecordCipher};
use crate::config::StoreKey;
use crate::types::{Entry, LogId, Types, Vote, next_index};

/// Limit for the entries in one message to another manager, well below the size limit of a message.
const REPLICATION_BYTES: usize = 1024 * 1024;
/// Size of the entries read at a time for applying them.
const APPLY_BYTES: usize = 4 * 1024 * 1024;
/// After a key change this many entries are sealed again at a time, so that other writes need not wait long.
const ENTRIES_PER_RESEAL: u64 = 256;
/// A truncation or purge can happen while a range is read from disk. Then the range is read again.
const READ_ATTEMPTS: usize = 8;

/// Writes the log. There is one per node.
pub struct LogStore {
    shared: Arc<SharedLog>,
    ops: mpsc::Sender<Op>,
    /// The last committed entry, whether or not that fact is on disk yet.
    committed: Option<LogId>,
}

/// Reads the log. There may be many.
#[derive(Clone)]
pub struct LogReader {
    shared: Arc<SharedLog>,
}

/// A handle to the log that does not keep its files open.
#[derive(Clone)]
pub struct LogHandle {
    shared: Weak<SharedLog>,
    ops: mpsc::WeakSender<Op>,
}

impl LogHandle {
    pub fn is_closed(&self) -> bool {
        self.shared.strong_count() == 0
    }

    /// Seals with `key` from now on, and returns when the whole log is sealed with it. Writes continue in the meantime.
    pub async fn change_key(&self, key: StoreKey) -> io::Result<()> {
        self.send(|done| Op::ChangeKey(key, done)).await?;
        let range = self.shared.upgrade().map(|shared| shared.tail.lock().range());
        let (mut first, end) = range.ok_or_else(writer_ended)?;
        while first < end {
            let last = end.min(first.saturating_add(ENTRIES_PER_RESEAL)) - 1;
            self.send(|done| Op::Reseal(first..=last, done)).await?;
            first = last + 1;
        }
        Ok(())
    }

    async fn send(&self, op: impl FnOnce(oneshot::Sender<io::Result<()>>) -> Op) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        let ops = self.ops.upgrade().ok_or_else(writer_ended)?;
        ops.send(op(done)).await.map_err(|_| writer_ended())?;
        result.await.map_err(|_| writer_ended())?
    }

    /// The vote that is on disk.
    pub fn durable_vote(&self) -> Option<Vote> {
        self.shared.upgrade().and_then(|shared| *shared.vote.lock())
    }

    /// The last entry, whether it is on disk or not. `None` once the log is closed.
    pub fn last(&self) -> Option<LogId> {
        self.shared.upgrade().and_then(|shared| shared.tail.lock().last())
    }

    /// An upper bound of the vote and the last entry that this manager has acknowledged. `None` once the log
    /// is closed.
    pub fn acknowledged(&self) -> Option<Acknowledged> {
        let shared = self.shared.upgrade()?;
        // Read the last entry before the vote: a later leader may remove entries, but only after its vote is stored.
        let last = shared.tail.lock().last();
        let vote = *shared.vote.lock();
        Some(Acknowledged { vote, last })
    }

    /// Has an idle writer record which entry was committed last. That otherwise waits for the next entry, and a manager that
    /// crashes and finds no quorum would lack the last change, such as the removal of a user.
    pub fn flush_committed(&self) {
        let Some(shared) = self.shared.upgrade() else { return };
        let is_idle = matches!(*shared.disk_activity.lock(), DiskActivity::Idle(_));
        let is_pending = shared.committed.lock().is_some();
        if is_idle
            && is_pending
            && let Some(ops) = self.ops.upgrade()
        {
            // If the queue is full, a flush follows anyway.
            let _ = ops.try_send(Op::Flush);
        }
    }

    /// How long the writer has been waiting for the disk. If it has been idle for `probe_after`, this asks it for a small
    /// write, so that the next call tells whether the disk responds.
    pub fn disk_delay(&self, probe_after: Duration) -> Duration {
        let Some(shared) = self.shared.upgrade() else { return Duration::ZERO };
        let activity = *shared.disk_activity.lock();
        let idle_since = match activity {
            DiskActivity::Busy(since) => return since.elapsed(),
            DiskActivity::Idle(since) => since,
        };
        if idle_since.elapsed() >= probe_after
            && let Some(ops) = self.ops.upgrade()
        {
            // If the queue is full, the writer has enough to do.
            let _ = ops.try_send(Op::Probe);
        }
        Duration::ZERO
    }
}

impl LogStore {
    /// Opens the log in `engine` for Raft ID `id`. Checks every record, and compares the log with the file at
    /// `acknowledged_path` to detect missing ones. Blocks.
    pub fn open(
        engine: Box<dyn StorageEngine>,
        acknowledged_path: &Path,
        key: &StoreKey,
        id: u64,
    ) -> Result<Self, LogError> {
        let sealing = |source: CipherError| LogError::Sealed { record: "the storage key".to_owned(), source };
        let shared = SharedLog {
            engine,
            cipher: RecordCipher::new(key).map_err(sealing)?,
            tail: Mutex::default(),
            vote: Mutex::default(),
            committed: Mutex::default(),
            failed: OnceLock::new(),
            run_copy: Mutex::default(),
            disk_activity: Mutex::new(DiskActivity::Idle(Instant::now())),
        };
        let (recovered, acknowledged_file) = recover(&shared.records(), acknowledged_path, id)?;
        let acknowledged = Acknowledged { vote: recovered.vote, last: recovered.last };
        *shared.tail.lock() = Tail::new(recovered.purged, recovered.last);
        *shared.vote.lock() = recovered.vote;
        let shared = Arc::new(shared);
        let ops = spawn(shared.clone(), acknowledged_file, acknowledged)
            .map_err(|source| super::StorageEngineError::Io { action: "starting the log writer", source })?;
        Ok(Self { shared, ops, committed: recovered.committed })
    }

    /// Compares the log with the copy of its acknowledgments in the run directory, and keeps that copy up to date from
    /// now on. Must be called before the log is used. Blocks.
    pub fn compare_with_run_copy(&self, dir: &Path, id: u64) -> io::Result<RunEvidence> {
        let (purged, last) = {
            let tail = self.shared.tail.lock();
            (tail.purged(), tail.last())
        };
        let found = Recovered { vote: *self.shared.vote.lock(), committed: None, purged, last };
        let term_at = |index| self.shared.records().term_at(index);
        let (copy, evidence) = RunCopy::open(dir, id, &self.shared.cipher, &found, term_at)?;
        *self.shared.run_copy.lock() = Some(copy);
        Ok(evidence)
    }

    pub fn handle(&self) -> LogHandle {
        LogHandle { shared: Arc::downgrade(&self.shared), ops: self.ops.downgrade() }
    }

    async fn send(&self, op: Op) -> io::Result<()> {
        self.shared.check()?;
        self.ops.send(op).await.map_err(|_| writer_ended())
    }
}

impl LogReader {
    /// Returns the existing entries of `first..end` without gaps, up to `max_bytes` but at least one.
    async fn read(&self, first: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut failure = io::Error::other(format!("some of the log entries {first}..{end} are missing"));
        for _ in 0..READ_ATTEMPTS {
            let read_plan = self.shared.tail.lock().plan_read(first, end);
            let on_disk = read_plan.first..read_plan.from_memory;
            if on_disk.is_empty() {
                return Ok(truncate_to_bytes(read_plan.memory, max_bytes));
            }
            // A truncation or purge during the read causes an error or a gap. In both cases, plan again.
            let mut entries = match self.read_disk(on_disk.clone(), max_bytes).await {
                Ok(entries) => entries,
                Err(error) => {
                    failure = error;
                    continue;
                }
            };
            if !is_prefix(&entries, on_disk.clone()) {
                continue;
            }
            // If the read stopped at `max_bytes`, adding the entries in memory would leave a gap.
            if (entries.len() as u64) < on_disk.end - on_disk.start {
                return Ok(entries);
            }
            entries.extend(read_plan.memory);
            return Ok(truncate_to_bytes(entries, max_bytes));
        }
        Err(failure)
    }

    async fn read_disk(&self, wanted: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let shared = self.shared.clone();
        let read = move || shared.records().every_entry(wanted.start, wanted.end - 1, max_bytes);
        let entries = tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?;
        Ok(entries?)
    }
}

fn writer_ended() -> io::Error {
    io::Error::other("the log writer has stopped")
}

/// True if there is at least one entry, and the indexes are the first ones of `wanted`, without a gap.
fn is_prefix(entries: &[Entry], wanted: Range<u64>) -> bool {
    !entries.is_empty() && entries.iter().map(|e| e.log_id.index).eq(wanted.take(entries.len()))
}

/// Keeps the first entries that fit into `max_bytes`, but at least one.
fn truncate_to_bytes(mut entries: Vec<Entry>, max_bytes: usize) -> Vec<Entry> {
    let mut bytes = 0;
    let mut count: usize = 0;
    for entry in &entries {
        bytes += size(entry);
        if bytes > max_bytes {
            break;
        }
        count += 1;
    }
    entries.truncate(count.max(1));
    entries
}

fn range_bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let first = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (first, end)
}

impl RaftLogReader<Types> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (first, end) = range_bounds(&range);
        self.read(first, end, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, REPLICATION_BYTES).await
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl futures::Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (first, end) = range_bounds(&range);
        let chunks = futures::stream::try_unfold((self.clone(), first), move |(reader, first)| async move {
            let entries = if first < end { reader.read(first, end, APPLY_BYTES).await? } else { Vec::new() };
            let Some(last) = entries.last() else { return Ok(None) };
            let next = last.log_id.index + 1;
            let chunk = futures::stream::iter(entries.into_iter().map(Ok));
            Ok::<_, io::Error>(Some((chunk, (reader, next))))
        });
        futures::TryStreamExt::try_flatten(chunks)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(*self.shared.vote.lock())
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let tail = self.shared.tail.lock();
        Ok(LogState { last_purged_log_id: tail.purged(), last_log_id: tail.last() })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { shared: self.shared.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (done, saved) = oneshot::channel();
        self.send(Op::Vote(*vote, done)).await?;
        saved.await.map_err(|_| writer_ended())?
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.committed = committed;
        self.shared.check()?;
        // The writer stores this with its next flush.
        if committed.is_some() {
            *self.shared.committed.lock() = committed;
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let generation = {
            let mut tail = self.shared.tail.lock();
            for entry in &entries {
                if !tail.append(entry.clone()) {
                    let expected = next_index(&tail.last());
                    let found = entry.log_id.index;
                    return Err(LogError::Hole { expected, found }.into());
                }
            }
            tail.generation()
        };
        self.send(Op::Append { entries, generation, done: callback }).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.shared.tail.lock().truncate_after(last);
        self.send(Op::TruncateAfter(last)).await
    }

    async fn purge(&mut self, through: LogId) -> io::Result<()> {
        self.shared.tail.lock().purge(through);
        self.send(Op::Purge(through)).await
    }
}
