//! Keeps the daemon's memory near what it uses now, instead of at its peak.

use std::time::Duration;

const TRIM_EVERY: Duration = Duration::from_secs(30);

pub async fn keep_trimmed() {
    loop {
        tokio::time::sleep(TRIM_EVERY).await;
        let _ = tokio::task::spawn_blocking(swarm_netns::trim_heap).await;
    }
}
