//! Numbers the runs of gossip on this node. Each start of the daemon begins a new run. In frames, the number of a run is called `boot`.
//!
//! Keys are derived from this number, so no number may be used twice. The number is on disk before the first frame is
//! sent, and is taken from the clock if the clock is ahead of the numbers on disk. So a state directory that was copied
//! or restored from a backup does not begin the same run again.
//!
//! If such a copy is started on another host, other members take it for this node, and ignore this node's earlier run. When this node hears
//! of the copy's run, it begins a later one.
//!
//! If this host's clock was more than a day ahead at the start, other members ignore the run. This node notices that by its manager's clock,
//! and begins another one as soon as its own clock is right.

use crate::files::two_slots::TwoSlots;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_gossip::{MAX_AHEAD_S, UsedRuns};
use tokio::time::Instant;

/// The shortest time between two runs of one process. Each run is written to disk, and any member can claim that it has heard of a later
/// run of this node.
const PAUSE: Duration = Duration::from_secs(5);

/// Returns how far this host's clock is ahead of its manager's, in milliseconds. `None` until a manager has sent its time.
pub(crate) type ClockAhead = Box<dyn Fn() -> Option<i64> + Send + Sync>;

/// Seconds since 1970, by this host's clock.
fn now_s() -> u32 {
    u32::try_from(swarm_os::since_epoch().as_secs()).unwrap_or(u32::MAX)
}

/// Begins the first run of this process, and further ones while it runs.
pub(super) struct Runs {
    path: PathBuf,
    clock_ahead: ClockAhead,
    current: u32,
    /// When `begin_again` last tried to begin a run.
    last_attempt: Option<Instant>,
}

impl Runs {
    pub(super) fn new(path: PathBuf, clock_ahead: ClockAhead) -> Self {
        Self { path, clock_ahead, current: 0, last_attempt: None }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The highest number that a run can have by now. Members ignore runs that are numbered further in the future. If the manager's
    /// clock differs from this host's, the later one counts: ignoring a member does more harm than accepting an early number.
    pub(super) fn latest(&self) -> u32 {
        let own = now_s();
        let behind_ms = (self.clock_ahead)().unwrap_or_default().saturating_neg();
        // Zero if this host's clock is the later one.
        let behind_s = u32::try_from(behind_ms / 1_000).unwrap_or(0);
        own.saturating_add(behind_s).saturating_add(MAX_AHEAD_S)
    }

    /// True if other members ignore the current run, because this host's clock was too far ahead when the run began.
    pub(super) fn is_ignored(&self) -> bool {
        let knows_manager_clock = (self.clock_ahead)().is_some();
        knows_manager_clock && self.current > self.latest()
    }

    /// Begins a run that is later than `other`. `None` if the last call did that less than `PAUSE` ago, if other members would ignore so high a
    /// number, or if the number cannot be written.
    pub(super) async fn begin_after(&mut self, other: u32) -> Option<u32> {
        if other >= self.latest() {
            return None;
        }
        self.begin_again(now_s().max(other + 1)).await
    }

    /// Begins a run that other members accept by now. `None` as in `begin_after`.
    pub(super) async fn begin_again(&mut self, lowest_run: u32) -> Option<u32> {
        if self.last_attempt.is_some_and(|last| last.elapsed() < PAUSE) {
            return None;
        }
        self.last_attempt = Some(Instant::now());
        match self.begin(lowest_run, Some(self.latest())).await {
            Ok(run) => Some(run),
            Err(e) => {
                tracing::warn!(
                    "other nodes ignore this node's gossip because {} cannot be updated: {e}",
                    self.path.display()
                );
                None
            }
        }
    }

    /// Begins the first run of this process.
    pub(super) async fn begin_first(&mut self) -> io::Result<u32> {
        self.begin(now_s(), None).await
    }

    async fn begin(&mut self, lowest_run: u32, latest: Option<u32>) -> io::Result<u32> {
        let path = self.path.clone();
        let begun = tokio::task::spawn_blocking(move || begin(path, lowest_run, latest)).await;
        self.current = begun.unwrap_or_else(|e| Err(io::Error::other(e)))?;
        Ok(self.current)
    }
}

fn begin(path: PathBuf, lowest_run: u32, latest: Option<u32>) -> io::Result<u32> {
    let (mut file, contents) = match TwoSlots::load(path.clone()) {
        Ok(loaded) => loaded,
        // The old numbers cannot be read, so the new one is taken from the clock alone, as in an empty directory.
        Err(e) if e.kind() == io::ErrorKind::InvalidData => (TwoSlots::new(path), None),
        Err(e) => return Err(e),
    };
    // An older release wrote only the last number.
    let contents = contents.unwrap_or_default();
    let numbers = contents.as_chunks::<4>().0.iter().map(|number| u32::from_be_bytes(*number));
    let mut used = UsedRuns::new(numbers.collect());
    let run =
        used.begin(lowest_run, latest).ok_or_else(|| io::Error::other("the run counter is exhausted"))?;
    file.write(&used.numbers().iter().flat_map(|number| number.to_be_bytes()).collect::<Vec<u8>>())?;
    Ok(run)
}

#[cfg(test)]
mod tests {
    use super::{Runs, begin, now_s};
    use crate::files::two_slots::TwoSlots;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, Ordering};
    use swarm_gossip::MAX_AHEAD_S;

    const DAY_MS: i64 = 24 * 3_600_000;

    #[test]
    fn numbers_on_disk_are_continued() {
        let dir = tempfile::tempdir().unwrap();
        let path = || dir.path().join("boot");
        TwoSlots::new(path()).write(&1_000_u32.to_be_bytes()).unwrap();
        assert_eq!(begin(path(), 10, None).unwrap(), 1_001, "after a number of an older release");
        assert_eq!(begin(path(), 10, None).unwrap(), 1_002);
        std::fs::write(path(), b"damaged").unwrap();
        assert_eq!(begin(path(), 6_000, None).unwrap(), 6_000);
    }

    #[tokio::test]
    async fn later_run_is_begun_rarely_and_not_too_far_ahead() {
        let dir = tempfile::tempdir().unwrap();
        let runs = || Runs::new(dir.path().join("boot"), Box::new(|| None));
        assert_eq!(
            runs().begin_after(now_s() + MAX_AHEAD_S).await,
            None,
            "other members ignore runs so far in the future"
        );
        let (mut runs, ahead) = (runs(), now_s() + 1_000);
        assert_eq!(runs.begin_after(ahead).await, Some(ahead + 1));
        assert_eq!(runs.begin_after(ahead + 1).await, None, "two runs were begun within `PAUSE`");
    }

    /// A clock that is behind makes the last run look as if it were in the future, too.
    #[tokio::test]
    async fn run_is_ignored_only_if_both_clocks_say_so() {
        let dir = tempfile::tempdir().unwrap();
        let ahead = Arc::new(AtomicI64::new(0));
        let clock = ahead.clone();
        let ten_days_later = now_s() + 10 * MAX_AHEAD_S;
        begin(dir.path().join("boot"), ten_days_later, None).unwrap();
        let mut runs =
            Runs::new(dir.path().join("boot"), Box::new(move || Some(clock.load(Ordering::Relaxed))));
        assert_eq!(runs.begin_first().await.unwrap(), ten_days_later + 1);
        ahead.store(-10 * DAY_MS, Ordering::Relaxed);
        assert!(!runs.is_ignored(), "this host's clock is ten days behind its manager's");
        ahead.store(10 * DAY_MS, Ordering::Relaxed);
        assert!(runs.is_ignored(), "the manager's clock is behind, and this host's says the same");
        ahead.store(0, Ordering::Relaxed);
        assert!(runs.is_ignored());
        let run = runs.begin_again(now_s()).await.unwrap();
        assert!(run <= runs.latest() && !runs.is_ignored(), "{run}");
    }
}
