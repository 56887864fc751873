//! Lets handshakes compute in turn, so that thousands of nodes that connect at once do not delay Raft's heartbeats.
//!
//! A handshake keeps a CPU busy for about half a millisecond. Without turns, all of them would be in the
//! runtime's queue, and everything else in this process would wait behind them.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::ready;
use std::thread::available_parallelism;
use tokio::sync::Semaphore;
use tokio::task::yield_now;
use tokio_util::sync::PollSemaphore;

pub(super) struct Turns(Arc<Semaphore>);

impl Turns {
    /// Allows as many turns at a time as half of the CPUs.
    pub(super) fn new() -> Self {
        let cpus = available_parallelism().map_or(1, usize::from);
        Self::of((cpus / 2).max(1))
    }

    fn of(at_once: usize) -> Self {
        Self(Arc::new(Semaphore::new(at_once)))
    }

    /// Completes `work`. It has a turn only while it computes, not while it waits for the caller. `waits_for_turn` is set while
    /// it could compute and has no turn yet.
    pub(super) async fn run<T>(&self, waits_for_turn: &AtomicBool, work: impl Future<Output = T>) -> T {
        let (mut turns, mut turn) = (PollSemaphore::new(self.0.clone()), None);
        let mut work = pin!(work);
        poll_fn(|context| {
            waits_for_turn.store(true, Ordering::Relaxed);
            if turn.is_none() {
                turn = ready!(turns.poll_acquire(context));
                // Let other ready tasks run first. Otherwise handshakes would run back to back on a host with
                // one CPU. This always returns `Pending`; the next poll has the turn and skips this block.
                ready!(pin!(yield_now()).poll(context));
            }
            let result = work.as_mut().poll(context);
            turn = None;
            waits_for_turn.store(false, Ordering::Relaxed);
            result
        })
        .await
    }
}

#[cfg(test)]
#[path = "turns_tests.rs"]
mod tests;
