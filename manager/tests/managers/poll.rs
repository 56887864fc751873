//! Waiting for something to become true, with a deadline.

use std::future::Future;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const DEADLINE: Duration = Duration::from_secs(60);
const STEP: Duration = Duration::from_millis(10);

/// Calls `ask` until it returns a value. Panics after the deadline. `story` says what should have happened.
pub async fn until<T, F: Future<Output = Option<T>>>(story: &str, mut ask: impl FnMut() -> F) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        assert!(Instant::now() < deadline, "this did not happen in time: {story}");
        sleep(STEP).await;
    }
}
