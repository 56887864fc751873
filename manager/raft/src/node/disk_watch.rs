//! Watches the disk under the log, and lets a leader hand over if the disk is nearly full or does not respond.
//!
//! In both cases the manager still votes or at least responds to heartbeats, so openraft considers it healthy. The caller
//! has to tell the other managers (see [`crate::RaftNode::disk`]).

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::{Inner, members};
use crate::api::DiskState;
use crate::config::RaftConfig;
use crate::disk_reserve::DiskReserve;
use crate::disk_space::{is_full, largest_file, required_bytes};
use crate::log::LogHandle;

/// At 30 MB/s the default reserve lasts for two intervals.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A disk that has not responded for this time counts as hanging. Slow disks take a second at most.
const HANGS_AFTER: Duration = Duration::from_secs(3);
/// If nothing was written for this time, a little is written to see whether the disk responds.
const PROBE_AFTER: Duration = Duration::from_secs(10);
/// Minimum interval between leadership transfers. If leadership comes back, the other disks are probably no better.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(30);
/// A failed write stops the manager. This is less than what `disk_reserve.rs` keeps back from commands.
const MIN_FLUSH_BYTES: u64 = 1024 * 1024;

/// Runs as long as the node exists.
pub fn run(node: &Arc<Inner>, state: watch::Sender<DiskState>, config: RaftConfig) {
    let log = node.log.clone();
    let reserve = node.reserve.clone();
    let node = Arc::downgrade(node);
    tokio::spawn(async move {
        let mut disk = Disk { log, config, reserve, space: Space::default(), space_query: None };
        let mut last_handover: Option<Instant> = None;
        while node.strong_count() > 0 {
            let before = *state.borrow();
            let current = disk.state().await;
            disk.log_change(before, current);
            if can_flush(current, disk.space.usable_bytes) {
                disk.log.flush_committed();
            }
            if current == DiskState::Writable {
                last_handover = None;
            } else if is_hand_over_due(current, last_handover.map(|at| at.elapsed())) {
                let has_tried = try_hand_over(&node).await;
                if has_tried {
                    last_handover = Some(Instant::now());
                }
            }
            // Set only after the handover: until another manager leads, retrying a change is better than rejecting it.
            state.send_replace(current);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    });
}

/// A full disk still takes entries, so it also has to record that they are committed.
fn can_flush(disk: DiskState, usable_bytes: u64) -> bool {
    match disk {
        DiskState::Writable => true,
        DiskState::Full => usable_bytes >= MIN_FLUSH_BYTES,
        DiskState::Hangs => false,
    }
}

/// A leader with a full disk still works, and each transfer restarts the timers of rollouts. So it tries only once. Further transfers
/// are up to the caller, which knows the other disks.
fn is_hand_over_due(disk: DiskState, since_last: Option<Duration>) -> bool {
    since_last.is_none_or(|elapsed| disk == DiskState::Hangs && elapsed > HAND_OVER_INTERVAL)
}

struct Disk {
    log: LogHandle,
    config: RaftConfig,
    reserve: DiskReserve,
    space: Space,
    /// A query for the free space that the file system has not completed yet.
    space_query: Option<JoinHandle<Option<Space>>>,
}

#[derive(Default)]
struct Space {
    is_full: bool,
    free_bytes: u64,
    /// What this process can write, which may be more than `free_bytes`.
    usable_bytes: u64,
}

impl Disk {
    async fn state(&mut self) -> DiskState {
        let is_responding = self.update_space().await;
        let write_delay = self.log.disk_delay(PROBE_AFTER);
        if !is_responding || write_delay >= HANGS_AFTER {
            return DiskState::Hangs;
        }
        if self.space.is_full { DiskState::Full } else { DiskState::Writable }
    }

    /// Returns false if the file system does not respond.
    async fn update_space(&mut self) -> bool {
        let (was_full, config) = (self.space.is_full, self.config.clone());
        // If the last query still hangs, wait for that one instead of blocking another thread.
        let query = self
            .space_query
            .get_or_insert_with(|| tokio::task::spawn_blocking(move || check_space(was_full, &config)));
        let Ok(result) = timeout(HANGS_AFTER, query).await else { return false };
        self.space_query = None;
        if let Ok(Some(space)) = result {
            self.reserve.set_usable(space.usable_bytes);
            if !space.is_full {
                self.reserve.refill();
            }
            self.space = space;
        }
        true
    }

    fn log_change(&self, before: DiskState, current: DiskState) {
        if current == before {
            return;
        }
        let (dir, free_bytes) = (self.config.dir.display(), self.space.free_bytes);
        match current {
            DiskState::Writable => {
                tracing::info!(free_bytes, "the disk that holds the Raft log is writable again")
            }
            DiskState::Full => tracing::error!(%dir, free_bytes,
                "the disk that holds the Raft log is full; this manager accepts no changes until there is space again"),
            DiskState::Hangs => tracing::error!(%dir,
                "the disk that holds the Raft log is not responding; this manager accepts no changes until it recovers"),
        }
    }
}

/// `None` if the free space is not known.
fn check_space(was_full: bool, config: &RaftConfig) -> Option<Space> {
    let free = config.free_space.bytes_at(&config.dir).ok()?;
    let needed = match config.reserve_bytes {
        // A reserve of 0 turns the check off.
        0 => 0,
        reserve => required_bytes(reserve, largest_file(&config.snapshots_dir())),
    };
    let usable_bytes = config.free_space.bytes_for_root_at(&config.dir).unwrap_or(free);
    Some(Space { is_full: is_full(was_full, free, needed), free_bytes: free, usable_bytes })
}

/// Transfers leadership if this manager leads and another voter can take over. Returns whether it tried.
async fn try_hand_over(node: &Weak<Inner>) -> bool {
    let Some(node) = node.upgrade() else { return false };
    let Some(to) = node.choose_successor() else { return false };
    if let Err(error) = members::transfer_leader(&node, to, node.hand_over_timeout()).await {
        tracing::warn!(%error, "the disk is not writable, and the leadership transfer may have failed");
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_hanging_disk_hands_over_repeatedly() {
        assert!(is_hand_over_due(DiskState::Full, None));
        assert!(!is_hand_over_due(DiskState::Full, Some(Duration::MAX)));
        assert!(!is_hand_over_due(DiskState::Hangs, Some(CHECK_INTERVAL)));
        assert!(is_hand_over_due(DiskState::Hangs, Some(Duration::MAX)));
    }

    #[test]
    fn full_disk_records_commits_whenever_it_takes_entries() {
        for usable in (0..32).map(|exponent| 1 << exponent) {
            let reserve = DiskReserve::default();
            reserve.set_usable(usable);
            assert!(can_flush(DiskState::Full, usable) || !reserve.try_take(&[1]), "{usable}");
        }
        assert!(!can_flush(DiskState::Full, 0));
    }
}
