//! Measures the round trip to another manager, without Raft or the disk.
//!
//! To measure, this manager opens an empty append stream, which the receiver closes at once.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connection::{CallFailure, PeerConnection};

/// Longer than any round trip that the timeouts can be adapted to.
const DEADLINE: Duration = Duration::from_secs(3);
/// The shortest of this many measurements counts, because the others show a busy CPU or a lost packet.
const MAX_TRIPS: usize = 3;
/// A new connection takes three round trips, and has a few seconds.
const TOO_FAR_FOR_TLS: Duration = Duration::from_millis(1_200);
const NOISE: Duration = Duration::from_millis(2);

/// Returns `None` if the peer cannot be reached. Connects if there is no connection, because an election needs one too.
/// One measurement is enough if it is not much longer than `known`.
pub async fn measure_round_trip(connection: &PeerConnection, known: Duration) -> Option<Duration> {
    let begun = Instant::now();
    match time_calls(connection, known).await {
        None if begun.elapsed() >= DEADLINE => time_tcp_handshakes(connection.addr()).await,
        measured => measured,
    }
}

/// Tells a peer that is too far away for TLS from one that is gone. A near peer whose calls hang counts as gone.
async fn time_tcp_handshakes(addr: SocketAddr) -> Option<Duration> {
    let mut shortest = Duration::MAX;
    for _ in 0..MAX_TRIPS {
        let begun = Instant::now();
        timeout(DEADLINE * 2, TcpStream::connect(addr)).await.ok()?.ok()?;
        shortest = shortest.min(begun.elapsed());
        if shortest < TOO_FAR_FOR_TLS {
            return None;
        }
    }
    Some(shortest)
}

async fn time_calls(connection: &PeerConnection, known: Duration) -> Option<Duration> {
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
