//! Tells a manager whose process is gone from one that is stalled or disconnected.
//!
//! The kernel closes the connections of a dead process and refuses new ones. Calls to a stalled or disconnected manager
//! hang instead. The end of a heartbeat stream proves nothing: a leader ends it whenever a response is late.

use std::time::Duration;

use tokio::time::timeout;

use super::connection::{CallFailure, PeerConnection};

/// Shorter than the time after which a hanging attempt to connect fails.
const DEADLINE: Duration = Duration::from_secs(1);

/// Whether calls to the peer fail, rather than succeed or hang.
pub async fn refuses_calls(connection: &PeerConnection) -> bool {
    // The first failure may be that of an old connection. The second call opens a new one.
    call_fails(connection).await && call_fails(connection).await
}

async fn call_fails(connection: &PeerConnection) -> bool {
    timeout(DEADLINE, is_answered(connection)).await == Ok(false)
}

/// Opens an empty append stream, which involves neither Raft nor the disk.
async fn is_answered(connection: &PeerConnection) -> bool {
    let Ok(mut client) = connection.client().await else { return false };
    let response = client.append(futures::stream::empty()).await;
    response.inspect_err(|_| connection.record_failure(CallFailure::Broken)).is_ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt;
    use futures::future::BoxFuture;
    use tonic::transport::Channel;

    use super::*;
    use crate::api::{Dial, Member};

    /// Refuses this many connections. Later attempts hang.
    struct Refusals(AtomicUsize);

    impl Dial for Refusals {
        fn channel(&self, _: &Member) -> BoxFuture<'static, Result<Channel, String>> {
            if self.0.load(Ordering::SeqCst) == 0 {
                return std::future::pending().boxed();
            }
            self.0.fetch_sub(1, Ordering::SeqCst);
            std::future::ready(Err("connection refused".to_owned())).boxed()
        }
    }

    fn refusing(times: usize) -> PeerConnection {
        PeerConnection::new(Member::default(), Arc::new(Refusals(times.into())))
    }

    #[tokio::test]
    async fn peer_that_keeps_refusing_connections_is_gone() {
        assert!(refuses_calls(&refusing(usize::MAX)).await);
    }

    #[tokio::test(start_paused = true)]
    async fn hanging_peer_is_not_gone_even_if_a_dial_times_out() {
        let connection = refusing(1);
        assert!(!refuses_calls(&connection).await);
        // The attempts to connect are still under way, and time out during these calls.
        for _ in 0..5 {
            assert!(!refuses_calls(&connection).await);
        }
    }
}
