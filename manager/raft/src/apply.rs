//! Applies committed entries to the caller's state machine, and takes and installs its snapshots.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::api::{DiskState, ReplicatedStateMachine, StateMachineError};
use crate::snapshots::Snapshots;
use crate::types::{Entry, LogId, Reply, Snapshot, SnapshotMeta, StoredMembership, Types, no_reply};

/// Replies are sent in groups of at most this many.
const REPLIES: usize = 64;

type Replies = Vec<(ApplyResponder<Types>, Reply)>;

/// The state machine, the last entry it has applied, and the store of its snapshots.
pub struct Applier {
    // The mutex is never contended. openraft requires this struct to be `Sync`, and a state machine need not be.
    machine: Mutex<Box<dyn ReplicatedStateMachine>>,
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshots: Arc<Snapshots>,
    /// Publishes the index of `applied`.
    progress: watch::Sender<u64>,
    /// The state of the disk that holds the snapshots.
    disk: watch::Receiver<DiskState>,
}

impl Applier {
    /// Starts with a state machine in its initial state. openraft restores the newest snapshot and applies the rest of
    /// the log.
    pub fn new(
        machine: Box<dyn ReplicatedStateMachine>,
        snapshots: Arc<Snapshots>,
        progress: watch::Sender<u64>,
        disk: watch::Receiver<DiskState>,
    ) -> Self {
        let membership = StoredMembership::default();
        Self { machine: Mutex::new(machine), applied: None, membership, snapshots, progress, disk }
    }

    fn apply_entry(&mut self, entry: Entry) -> io::Result<Reply> {
        let index = entry.log_id.index;
        let reply = match entry.payload {
            EntryPayload::Normal(command) => {
                self.machine.get_mut().apply(index, &command.0).map_err(|e| apply_error(index, e))?
            }
            EntryPayload::Blank => no_reply(),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                no_reply()
            }
        };
        self.applied = Some(entry.log_id);
        Ok(Reply { value: reply })
    }

    /// Applies entries as they arrive and collects the replies that somebody waits for. After an error, the replies so
    /// far are still in `replies`.
    async fn apply_all<Strm>(&mut self, mut entries: Strm, replies: &mut Replies) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let reply = self.apply_entry(entry)?;
            replies.extend(responder.map(|responder| (responder, reply)));
            if replies.len() >= REPLIES {
                self.report(replies);
            }
        }
        Ok(())
    }

    /// Publishes the last applied index and sends the collected replies.
    fn report(&self, replies: &mut Replies) {
        if let Some(applied) = self.applied {
            self.progress.send_if_modified(|published| {
                let has_changed = *published != applied.index;
                *published = applied.index;
                has_changed
            });
        }
        replies.drain(..).for_each(|(responder, reply)| responder.send(reply));
    }
}

fn apply_error(index: u64, error: StateMachineError) -> io::Error {
    io::Error::other(format!("cannot apply log entry {index}: {error}; this manager is stopping"))
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = Bytes;
    type SnapshotBuilder = SnapshotEncoder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut replies = Vec::new();
        let result = self.apply_all(entries, &mut replies).await;
        self.report(&mut replies);
        result
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotEncoder {
        SnapshotEncoder {
            encode: Mutex::new(Some(self.machine.get_mut().snapshot())),
            meta: SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() },
            snapshots: self.snapshots.clone(),
        }
    }

    /// While the disk is full or hangs, no routine snapshot is taken. A snapshot that a follower needs (`force`) is still taken.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotEncoder> {
        let is_writable = *self.disk.borrow() == DiskState::Writable;
        if is_writable || force { Some(self.get_snapshot_builder().await) } else { None }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Bytes) -> io::Result<()> {
        let index = meta.last_log_id.map_or(0, |id| id.index);
        // Restore before saving. If this version cannot read the snapshot, it must not be saved: every later start
        // would fail on it.
        self.machine.get_mut().restore(index, &snapshot).map_err(|error| {
            io::Error::other(format!("cannot restore the snapshot at entry {index}: {error}"))
        })?;
        let (snapshots, meta_to_save) = (self.snapshots.clone(), meta.clone());
        blocking(move || {
            // At startup, openraft installs the newest snapshot that is on disk.
            let is_already_saved = snapshots.is_newest(meta_to_save.last_log_id.as_ref())?;
            if is_already_saved { Ok(()) } else { snapshots.save(&meta_to_save, &snapshot) }
        })
        .await?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.progress.send_replace(index);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let snapshots = self.snapshots.clone();
        blocking(move || snapshots.newest()).await
    }
}

type Encode = Box<dyn FnOnce() -> Vec<u8> + Send>;

/// Encodes and saves one snapshot while further entries are applied.
pub struct SnapshotEncoder {
    // In a mutex only because openraft requires a builder to be `Sync`.
    encode: Mutex<Option<Encode>>,
    meta: SnapshotMeta,
    snapshots: Arc<Snapshots>,
}

impl RaftSnapshotBuilder<Types> for SnapshotEncoder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let encode =
            self.encode.get_mut().take().ok_or_else(|| io::Error::other("a snapshot is built once"))?;
        let (snapshots, meta) = (self.snapshots.clone(), self.meta.clone());
        blocking(move || {
            let snapshot = Bytes::from(encode());
            snapshots.save(&meta, &snapshot)?;
            Ok(Snapshot { meta, snapshot })
        })
        .await
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, crate::snapshots::SnapshotError> + Send + 'static,
) -> io::Result<T> {
    Ok(tokio::task::spawn_blocking(work).await.map_err(io::Error::other)??)
}

pub type Raft = openraft::Raft<Types, Applier>;
