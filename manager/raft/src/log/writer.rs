//! The one thread that writes the log, in the order of the requests. Many requests share one flush.

use std::io;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::acknowledged::{Acknowledged, AcknowledgedFile};
use super::engine::StorageEngine;
use super::recover::{COMMITTED, LogError, PURGED, Records, VOTE};
use super::run_copy::RunCopy;
use super::tail::Tail;
use crate::cipher::RecordCipher;
use crate::config::StoreKey;
use crate::types::{Entry, LogId, Types, Vote, next_index};

/// Limit for requests that wait for the disk. At the limit, appending waits.
const MAX_QUEUED: usize = 4096;
/// Limit for requests that share one flush, so that the first of them does not wait too long.
const MAX_BATCH: usize = 1024;

/// A request to the writer.
pub enum Op {
    Append {
        entries: Vec<Entry>,
        generation: u64,
        done: IOFlushed<Types>,
    },
    Vote(Vote, oneshot::Sender<io::Result<()>>),
    /// Remove everything after this entry.
    TruncateAfter(Option<LogId>),
    Purge(LogId),
    /// Seal with this key from now on, and seal all named records again.
    ChangeKey(StoreKey, oneshot::Sender<io::Result<()>>),
    /// Seal again the entries of this range that an earlier key has sealed.
    Reseal(RangeInclusive<u64>, oneshot::Sender<io::Result<()>>),
    /// Write a little, to see whether the disk responds.
    Probe,
    /// Flush, which records the entry that was committed last.
    Flush,
}

/// The state that the writer shares with the readers.
pub struct SharedLog {
    pub engine: Box<dyn StorageEngine>,
    pub cipher: RecordCipher,
    pub tail: Mutex<Tail>,
    pub vote: Mutex<Option<Vote>>,
    /// Which entry was committed last, if that is not recorded on disk yet. Nobody waits for this record, so setting it
    /// does not wake the writer. If it is lost, the leader tells this manager again after a restart.
    pub committed: Mutex<Option<LogId>>,
    /// Set once, when a write or flush has failed. After that nothing is written or acknowledged.
    pub failed: OnceLock<String>,
    pub run_copy: Mutex<Option<RunCopy>>,
    pub disk_activity: Mutex<DiskActivity>,
}

/// Shows whether the disk responds.
#[derive(Debug, Clone, Copy)]
pub enum DiskActivity {
    /// The writer has been waiting for the disk since this time.
    Busy(Instant),
    /// The last write ended at this time.
    Idle(Instant),
}

impl SharedLog {
    pub fn records(&self) -> Records<'_> {
        Records { engine: self.engine.as_ref(), cipher: &self.cipher }
    }

    pub fn check(&self) -> io::Result<()> {
        match self.failed.get() {
            Some(reason) => Err(failure(reason)),
            None => Ok(()),
        }
    }

    /// Writes the copy in the run directory, if there is one. After a failure, the copy is no longer updated.
    fn write_run_copy(&self, acknowledged: &Acknowledged) {
        let mut run_copy = self.run_copy.lock();
        let Some(copy) = run_copy.as_mut() else { return };
        if let Err(error) = copy.write(acknowledged, &self.cipher) {
            tracing::warn!(%error, "cannot write to the run directory; a state directory restored from a snapshot may go undetected");
            *run_copy = None;
        }
    }
}

fn failure(reason: &str) -> io::Error {
    io::Error::other(format!("the log has failed and accepts no more writes: {reason}"))
}

/// Starts the writer. It ends and releases the storage engine when the last sender is dropped.
pub fn spawn(
    shared: Arc<SharedLog>,
    acknowledged_file: AcknowledgedFile,
    acknowledged: Acknowledged,
) -> io::Result<mpsc::Sender<Op>> {
    let (sender, receiver) = mpsc::channel(MAX_QUEUED);
    let tracker = AcknowledgedTracker { acknowledged_file, in_file: acknowledged, after_flush: acknowledged };
    std::thread::Builder::new()
        .name("raft-log".to_owned())
        .spawn(move || write_until_closed(&shared, tracker, receiver))?;
    Ok(sender)
}

/// Updates the file that records what was acknowledged.
struct AcknowledgedTracker {
    acknowledged_file: AcknowledgedFile,
    /// The content of the file.
    in_file: Acknowledged,
    /// Its content after the next flush.
    after_flush: Acknowledged,
}

impl AcknowledgedTracker {
    /// Called before a request is written to the log. Updates `after_flush`. A probe also writes the file at once,
    /// and so does a truncation of acknowledged entries.
    fn track(&mut self, op: &Op, shared: &SharedLog) -> Result<(), LogError> {
        match op {
            Op::Append { entries, .. } => {
                if let Some(entry) = entries.last() {
                    self.after_flush.last = Some(entry.log_id);
                }
            }
            Op::Vote(vote, _) => self.after_flush.vote = Some(*vote),
            // After a snapshot was installed, the purge can reach beyond the last entry.
            Op::Purge(through) => self.after_flush.last = self.after_flush.last.max(Some(*through)),
            Op::TruncateAfter(last) => {
                self.after_flush.last = *last;
                // The file is updated before the entries are removed. Otherwise they would seem lost after a crash.
                if next_index(&self.in_file.last) > next_index(last) {
                    self.in_file.last = *last;
                    self.acknowledged_file.write(&self.in_file, &shared.cipher)?;
                    shared.write_run_copy(&self.in_file);
                    self.acknowledged_file.sync()?;
                }
            }
            Op::Probe => {
                self.acknowledged_file.write(&self.in_file, &shared.cipher)?;
                self.acknowledged_file.sync()?;
            }
            Op::ChangeKey(..) | Op::Reseal(..) | Op::Flush => {}
        }
        Ok(())
    }

    /// Writes the file after a flush of the log.
    fn record_flushed(&mut self, shared: &SharedLog) -> Result<(), LogError> {
        self.in_file = self.after_flush;
        shared.write_run_copy(&self.in_file);
        self.acknowledged_file.write(&self.in_file, &shared.cipher)
    }

    /// Writes twice, once for each of the file's two sectors, so that no sector is sealed with an earlier key.
    fn reseal(&mut self, cipher: &RecordCipher) -> Result<(), LogError> {
        self.acknowledged_file.write(&self.in_file, cipher)?;
        self.acknowledged_file.write(&self.in_file, cipher)?;
        self.acknowledged_file.sync()
    }
}

fn write_until_closed(shared: &SharedLog, mut tracker: AcknowledgedTracker, mut queue: mpsc::Receiver<Op>) {
    while let Some(first) = queue.blocking_recv() {
        let mut batch = vec![first];
        while batch.len() < MAX_BATCH
            && let Ok(op) = queue.try_recv()
        {
            batch.push(op);
        }
        *shared.disk_activity.lock() = DiskActivity::Busy(Instant::now());
        if let Err(reason) = write_batch(shared, &mut tracker, &batch) {
            tracing::error!(%reason, "cannot write the Raft log; this manager is stopping");
            let _ = shared.failed.set(reason);
        }
        *shared.disk_activity.lock() = DiskActivity::Idle(Instant::now());
        complete_requests(shared, batch);
    }
    // Also flush what nobody waits for, such as a purge.
    let final_flush = || {
        write_committed(shared, &tracker)?;
        shared.engine.flush()?;
        tracker.acknowledged_file.sync()
    };
    if shared.failed.get().is_none()
        && let Err(error) = final_flush()
    {
        tracing::warn!(%error, "could not flush the Raft log on shutdown");
    }
}

/// Records which entry was committed last. If that entry is not written yet, the record stays pending for a later flush.
fn write_committed(shared: &SharedLog, tracker: &AcknowledgedTracker) -> Result<(), LogError> {
    let end_of_log = next_index(&tracker.after_flush.last);
    let committed = shared.committed.lock().take_if(|committed| committed.index < end_of_log);
    committed.map_or(Ok(()), |committed| shared.records().put_named(COMMITTED, &committed))
}

/// Writes a batch, and flushes if somebody waits for it. sled panics on some I/O errors; that counts as a failure.
fn write_batch(shared: &SharedLog, tracker: &mut AcknowledgedTracker, batch: &[Op]) -> Result<(), String> {
    if let Some(reason) = shared.failed.get() {
        return Err(reason.clone());
    }
    let write = std::panic::AssertUnwindSafe(|| {
        for op in batch {
            tracker.track(op, shared)?;
            write_op(&shared.records(), op)?;
        }
        if batch.iter().any(needs_flush) {
            write_committed(shared, tracker)?;
            shared.engine.flush()?;
            tracker.record_flushed(shared)?;
        }
        if batch.iter().any(|op| matches!(op, Op::ChangeKey(..))) {
            tracker.reseal(&shared.cipher)?;
        }
        Ok::<(), LogError>(())
    });
    match std::panic::catch_unwind(write) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("the storage engine panicked; see the log above".to_owned()),
    }
}

fn write_op(records: &Records<'_>, op: &Op) -> Result<(), LogError> {
    match op {
        Op::Append { entries, .. } => entries.iter().try_for_each(|entry| records.put_entry(entry)),
        Op::Vote(vote, _) => records.put_named(VOTE, vote),
        Op::TruncateAfter(last) => Ok(records.engine.remove_from(next_index(last))?),
        Op::Purge(through) => {
            // Record the purge before removing entries. In the other order, a crash could leave a log whose beginning
            // is unknown.
            records.put_named(PURGED, through)?;
            Ok(records.engine.remove_through(through.index)?)
        }
        Op::ChangeKey(key, _) => records.change_key(key),
        Op::Reseal(range, _) => records.reseal(range),
        Op::Probe | Op::Flush => Ok(()),
    }
}

/// Whether the request must reach the disk now.
fn needs_flush(op: &Op) -> bool {
    match op {
        Op::Append { .. } | Op::Vote(..) | Op::ChangeKey(..) | Op::Reseal(..) | Op::Flush => true,
        Op::TruncateAfter(_) | Op::Purge(_) | Op::Probe => false,
    }
}

fn complete_requests(shared: &SharedLog, batch: Vec<Op>) {
    for op in batch {
        let result = shared.check();
        match op {
            Op::Append { entries, generation, done } => {
                if let (Ok(()), Some(last)) = (&result, entries.last()) {
                    shared.tail.lock().set_written(generation, last.log_id.index);
                }
                done.io_completed(result);
            }
            Op::Vote(vote, done) => {
                if result.is_ok() {
                    *shared.vote.lock() = Some(vote);
                }
                // The caller may not wait anymore. The vote is valid anyway.
                let _ = done.send(result);
            }
            Op::ChangeKey(_, done) | Op::Reseal(_, done) => drop(done.send(result)),
            Op::TruncateAfter(_) | Op::Purge(_) | Op::Probe | Op::Flush => {}
        }
    }
}
