//! Decides when a snapshot is taken and how much of the log is kept behind it.
//!
//! How often a snapshot is taken is a replicated setting and can change at any time. openraft's own policies are fixed
//! when it starts. So they are turned off, and this module asks openraft for snapshots and purges. This way the daemon
//! can start before it knows the settings.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use crate::apply::Raft;
use crate::config::SnapshotSettings;
use crate::types::{LogId, next_index};

/// At least this many entries are kept behind a snapshot, for followers that lag a little.
const MIN_ENTRIES_KEPT: u64 = 100;
/// Progress is ignored for this long. Under load it would wake this task with every entry.
const MIN_INTERVAL: Duration = Duration::from_millis(20);

/// Runs until Raft stops.
pub fn run(raft: &Raft, snapshot_settings: watch::Receiver<SnapshotSettings>) {
    let mut scheduler =
        SnapshotScheduler { raft: raft.clone(), snapshot_settings, requested_at: 0, newest: None };
    let metrics = raft.data_metrics();
    // Wait on these instead of on the metrics, which also change with every heartbeat.
    let (mut applied, mut snapshot) = (raft.watch_apply_progress(), raft.watch_snapshot_progress());
    tokio::spawn(async move {
        loop {
            let purged = metrics.borrow_watched().purged;
            let progress = Progress { applied: applied.get(), snapshot: snapshot.get(), purged };
            if scheduler.update(&progress).await.is_none() {
                return;
            }
            let changed = tokio::select! {
                changed = applied.changed() => changed,
                changed = snapshot.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
            tokio::time::sleep(MIN_INTERVAL).await;
        }
    });
}

/// The last entry that was applied, that a snapshot covers, and that was purged.
struct Progress {
    applied: Option<LogId>,
    snapshot: Option<LogId>,
    purged: Option<LogId>,
}

struct SnapshotScheduler {
    raft: Raft,
    snapshot_settings: watch::Receiver<SnapshotSettings>,
    /// The index after the last applied entry when a snapshot was last requested; 0 once a new snapshot exists. The requested
    /// snapshot may still be in progress or have failed.
    requested_at: u64,
    newest: Option<LogId>,
}

impl SnapshotScheduler {
    /// Returns `None` if Raft has stopped.
    async fn update(&mut self, progress: &Progress) -> Option<()> {
        let settings = *self.snapshot_settings.borrow();
        let (applied, covered) = (next_index(&progress.applied), next_index(&progress.snapshot));
        if progress.snapshot != self.newest {
            self.newest = progress.snapshot;
            // openraft ignored any request that came while this snapshot was taken, so the next one may be due again at
            // once.
            self.requested_at = 0;
            // `covered` is the index after the snapshot's last entry.
            let purge_through = covered.checked_sub(1 + entries_kept(&settings));
            if let Some(index) = purge_through.filter(|index| *index >= next_index(&progress.purged)) {
                self.raft.trigger().purge_log(index).await.ok()?;
            }
        }
        let new_entries = applied.saturating_sub(covered.max(self.requested_at));
        if new_entries >= settings.interval.max(1) {
            self.requested_at = applied;
            self.raft.trigger().snapshot().await.ok()?;
        }
        Some(())
    }
}

fn entries_kept(settings: &SnapshotSettings) -> u64 {
    settings.log_entries.unwrap_or(settings.interval / 5).max(MIN_ENTRIES_KEPT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_kept_as_set_or_by_the_interval() {
        let kept = |interval, log_entries| entries_kept(&SnapshotSettings { interval, keep: 0, log_entries });
        assert_eq!((kept(10_000, None), kept(10, None)), (2_000, MIN_ENTRIES_KEPT));
        assert_eq!((kept(10_000, Some(1_200)), kept(10_000, Some(1))), (1_200, MIN_ENTRIES_KEPT));
    }
}
