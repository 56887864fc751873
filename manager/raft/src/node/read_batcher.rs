//! Lets concurrent readers share one read index.
//!
//! For a read index the leader asks its followers whether it still leads. One such round serves every reader that was
//! waiting when the round began.

use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

/// Runs one round at a time. `A` is the response of a round.
#[derive(Debug)]
pub struct ReadBatcher<A> {
    /// Number of rounds started.
    begun: AtomicU64,
    /// The last round that ended. Locked while a round runs.
    ended: Mutex<Option<Round<A>>>,
}

#[derive(Debug)]
struct Round<A> {
    /// Counts from 1.
    number: u64,
    response: A,
}

impl<A> Default for ReadBatcher<A> {
    fn default() -> Self {
        Self { begun: AtomicU64::new(0), ended: Mutex::new(None) }
    }
}

impl<A: Clone> ReadBatcher<A> {
    /// Returns the response of a round that began after this call: the caller's own round or that of another caller. If
    /// the caller is dropped during its round, the next caller starts a new one.
    pub async fn ask<F: Future<Output = A>>(&self, round: impl FnOnce() -> F) -> A {
        let before = self.begun.load(Ordering::SeqCst);
        let mut ended = self.ended.lock().await;
        if let Some(last) = &*ended
            && last.number > before
        {
            return last.response.clone();
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let response = round().await;
        *ended = Some(Round { number, response: response.clone() });
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use std::sync::Arc;
    use tokio::sync::Semaphore;

    /// Rounds that end only when the test allows it. The response is the number of the round.
    struct SlowRounds {
        rounds: ReadBatcher<u64>,
        begun: AtomicU64,
        may_end: Semaphore,
    }

    impl SlowRounds {
        async fn ask(self: Arc<Self>) -> u64 {
            let round = || async {
                let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
                self.may_end.acquire().await.unwrap().forget();
                number
            };
            self.rounds.ask(round).await
        }
    }

    #[tokio::test]
    async fn callers_during_a_round_share_the_next_one() {
        let slow_rounds = Arc::new(SlowRounds {
            rounds: ReadBatcher::default(),
            begun: AtomicU64::new(0),
            may_end: Semaphore::new(0),
        });
        let first = tokio::spawn(slow_rounds.clone().ask());
        while slow_rounds.begun.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let others: Vec<_> = (0..100).map(|_| tokio::spawn(slow_rounds.clone().ask())).collect();
        // The runtime has one thread, so all tasks have asked after one yield.
        tokio::task::yield_now().await;
        slow_rounds.may_end.add_permits(2);
        assert_eq!(first.await.unwrap(), 1);
        for answer in join_all(others).await {
            assert_eq!(answer.unwrap(), 2);
        }
        assert_eq!(slow_rounds.begun.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn later_call_begins_a_new_round() {
        let (rounds, count) = (ReadBatcher::default(), AtomicU64::new(0));
        let ask = || rounds.ask(|| async { count.fetch_add(1, Ordering::SeqCst) });
        assert_eq!((ask().await, ask().await, ask().await), (0, 1, 2));
    }
}
