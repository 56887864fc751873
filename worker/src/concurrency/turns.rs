//! Limits concurrency, but releases the permit of work that hangs, so that it cannot block all other work.

use std::pin::pin;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Runs `work` when a permit is free. After `longest_turn` the permit is returned, so that other work can begin, and `work` continues.
pub(crate) async fn in_turn<T>(
    turns: &Semaphore,
    longest_turn: Duration,
    work: impl Future<Output = T>,
) -> T {
    let turn = turns.acquire().await;
    let mut work = pin!(work);
    if let Ok(done) = timeout(longest_turn, &mut work).await {
        return done;
    }
    drop(turn);
    work.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_that_hangs_does_not_stop_other_work() {
        let (turns, longest_turn) = (Semaphore::new(1), Duration::from_millis(20));
        tokio::select! {
            biased;
            () = in_turn(&turns, longest_turn, std::future::pending()) => panic!("the hanging work has ended"),
            () = in_turn(&turns, Duration::MAX, async {}) => {}
            () = tokio::time::sleep(Duration::from_secs(60)) => panic!("the next work has not begun"),
        }
    }
}
