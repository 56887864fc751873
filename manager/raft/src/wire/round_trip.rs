//! Measures the round trip to another manager, without Raft or the disk.
//!
//! To measure, this manager opens an empty append stream, which the receiver closes at once.

use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::connection::{CallFailure, PeerConnection};

/// Longer than any round trip that the timeouts can be adapted to.
const DEADLINE: Duration = Duration::from_secs(3);
/// The shortest of this many measurements counts, because the others show a busy CPU or a lost packet.
const MAX_TRIPS: usize = 3;
const NOISE: Duration = Duration::from_millis(2);

/// Returns `None` if the peer cannot be reached. Connects if there is no connection, because an election needs one too.
/// One measurement is enough if it is not much longer than `known`.
pub async fn measure_round_trip(connection: &PeerConnection, known: Duration) -> Option<Duration> {
    let mut client = connection.client().await.ok()?;
    let mut shortest = DEADLINE;
    for _ in 0..MAX_TRIPS {
        let begun = Instant::now();
        let Ok(Ok(_)) = timeout(DEADLINE, client.append(futures::stream::empty())).await else {
            connection.record_failure(CallFailure::Broken);
            return None;
        };
        shortest = shortest.min(begun.elapsed());
        if shortest <= known + known / 16 + NOISE {
            break;
        }
    }
    Some(shortest)
}
