//! Measures the round trip to another manager, without Raft or the disk.
//!
//! To measure, this manager opens an empty append stream, which the receiver closes at once.

use std::time::{Duration, Instant};

use super::connection::{CallFailure, PeerConnection};

/// Longer than any round trip that the timeouts can be adapted to.
const DEADLINE: Duration = Duration::from_secs(3);
/// Number of measurements. The shortest counts, because the others show busy CPUs rather than the network.
const TRIPS: usize = 3;

/// Returns `None` if the peer cannot be reached. Connects if there is no connection, because an election needs one too.
pub async fn measure_round_trip(connection: &PeerConnection) -> Option<Duration> {
    let mut client = tokio::time::timeout(DEADLINE, connection.client()).await.ok()?.ok()?;
    let mut shortest = None;
    for _ in 0..TRIPS {
        let begun = Instant::now();
        match tokio::time::timeout(DEADLINE, client.append(futures::stream::empty())).await {
            Ok(Ok(_)) => shortest = Some(shortest.unwrap_or(DEADLINE).min(begun.elapsed())),
            Ok(Err(_)) => {
                connection.record_failure(CallFailure::Broken);
                return shortest;
            }
            Err(_) => return shortest,
        }
    }
    shortest
}
