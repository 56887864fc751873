//! Keeps the last assignment on disk, so that a host can set up its networks without a manager.

use super::Assignments;
use super::saved::SavedAssignment;
use parking_lot::Mutex;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// The shortest time between two writes, so that many changes at once cost few writes.
const PAUSE: Duration = Duration::from_millis(2);
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// How many bytes are written in a second on average. After a quiet time, this many may be written at once. So large files are not written
/// all the time, and a file that was not written recently need not wait.
const BYTES_PER_SECOND: u32 = 8 << 20;

/// A backlog up to this long causes no extra pause.
const FREE_BACKLOG: Duration = Duration::from_secs(1);

/// The write backlog: the time that recent writes should take at `BYTES_PER_SECOND`, minus the time that has passed.
#[derive(Default)]
struct WriteDebt(Duration);

impl WriteDebt {
    /// Adds a write to the backlog. Returns how long to wait before the next write.
    fn pause(&mut self, bytes: usize, since_last_write: Duration) -> Duration {
        let cost = Duration::from_secs_f64(bytes as f64 / f64::from(BYTES_PER_SECOND));
        self.0 = self.0.saturating_sub(since_last_write) + cost;
        PAUSE.max(self.0.saturating_sub(FREE_BACKLOG))
    }
}

/// Writes each new assignment until stopped, then writes a final full copy, which earlier releases can read too.
pub(crate) fn keep(
    assignments: Arc<Assignments>,
    file: SavedAssignment,
    stop: CancellationToken,
) -> impl Future<Output = ()> + Send {
    let (mut watch, file) = (assignments.watch(), Arc::new(Mutex::new(file)));
    assignments.set_locked(file.lock().is_locked());
    // Read the revision before the task starts, so that assignments that arrive until then are written.
    let mut written = *watch.borrow_and_update();
    async move {
        let (mut debt, mut last_write) = (WriteDebt::default(), Instant::now());
        let (mut locked, mut stopped) = (assignments.locked.subscribe(), false);
        loop {
            let (newest, is_locked) = (*watch.borrow_and_update(), *locked.borrow_and_update());
            file.lock().set_locked(is_locked);
            let full_copy = newest.is_some() && needs_full_copy(&file.lock(), stopped);
            let mut pause = PAUSE;
            if newest != written || full_copy {
                match save(assignments.clone(), file.clone(), full_copy || stopped).await {
                    Ok(length) => {
                        written = newest;
                        assignments.written.send_replace(newest);
                        pause = debt.pause(length, last_write.elapsed());
                        last_write = Instant::now();
                    }
                    Err(e) => tracing::warn!(
                        "could not write the assignment to {}: {e}",
                        file.lock().path().display()
                    ),
                }
            }
            // `saved_as_locked` must not change while the file still has the contents for the previous setting.
            let awaits_rewrite = newest.is_some() && file.lock().is_outdated();
            if !awaits_rewrite {
                assignments.saved_as_locked.send_replace(Some(is_locked));
            }
            if stopped {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = stop.cancelled() => {}
            }
            stopped = tokio::select! {
                changed = watch.changed() => changed.is_err(),
                _ = locked.changed() => false,
                () = tokio::time::sleep(RETRY_PAUSE), if newest != written => false,
                () = stop.cancelled() => true,
            };
        }
    }
}

/// True if the file must be rewritten even without a new assignment. Removing secrets from the file cannot wait for one, because a
/// locked manager gets none.
fn needs_full_copy(file: &SavedAssignment, is_last_write: bool) -> bool {
    file.is_outdated() || (is_last_write && file.has_changes())
}

/// Writes the changes since the last write, or everything if that is not possible or `full_copy`. Returns the number of bytes written.
async fn save(
    assignments: Arc<Assignments>,
    file: Arc<Mutex<SavedAssignment>>,
    full_copy: bool,
) -> std::io::Result<usize> {
    let write = move || {
        let mut file = file.lock();
        file.save_secrets(&assignments)?;
        let unwritten = assignments.take_unwritten();
        if !full_copy
            && let Some(messages) = unwritten
            && let Some(length) = file.write_changes(messages)?
        {
            return Ok(length);
        }
        file.write_whole(&assignments)
    };
    tokio::task::spawn_blocking(write).await.map_err(std::io::Error::other)?
}

#[cfg(test)]
mod tests;
