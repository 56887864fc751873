//! Tracks the requests that have not arrived completely, so that clients that stop sending cannot use up the connections or the memory.

use crate::error::ApiError;
use hyper::StatusCode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// The maximum number of open connections.
pub const MAX_CONNECTIONS: usize = 4_608;
/// How long a client may take to send its request.
const DEADLINE: Duration = Duration::from_secs(60);
/// The size limit of all incomplete requests together.
const MAX_BYTES: usize = 128 << 20;

#[derive(Default)]
pub struct Arrivals(Mutex<Incomplete>);

#[derive(Default)]
struct Incomplete {
    /// Keyed by sequence number, so the oldest is first.
    requests: BTreeMap<u64, Received>,
    next_number: u64,
    bytes: usize,
}

struct Received {
    bytes: usize,
    /// When the last bytes arrived.
    at: Instant,
    evicted: CancellationToken,
}

impl Incomplete {
    fn remove(&mut self, number: u64) -> Option<Received> {
        let request = self.requests.remove(&number)?;
        self.bytes -= request.bytes;
        Some(request)
    }

    fn evict(&mut self, number: u64) {
        if let Some(request) = self.remove(number) {
            request.evicted.cancel();
        }
    }

    /// Among the requests that hold bytes, the one that has been silent for longest.
    fn most_stalled(&self) -> Option<u64> {
        let with_bytes = self.requests.iter().filter(|(_, request)| request.bytes > 0);
        with_bytes.min_by_key(|(_, request)| request.at).map(|(number, _)| *number)
    }
}

impl Arrivals {
    pub fn add(self: &Arc<Self>) -> Arrival {
        let (mut incomplete, evicted) = (self.0.lock(), CancellationToken::new());
        let number = incomplete.next_number;
        incomplete.next_number += 1;
        incomplete
            .requests
            .insert(number, Received { bytes: 0, at: Instant::now(), evicted: evicted.clone() });
        Arrival { arrivals: self.clone(), number, evicted, deadline: Instant::now() + DEADLINE }
    }

    /// Makes room for another connection. False if all requests are complete.
    pub fn evict_oldest(&self) -> bool {
        let mut incomplete = self.0.lock();
        let Some(oldest) = incomplete.requests.keys().next().copied() else { return false };
        incomplete.evict(oldest);
        true
    }
}

/// One request that is being received.
pub struct Arrival {
    arrivals: Arc<Arrivals>,
    number: u64,
    evicted: CancellationToken,
    deadline: Instant,
}

impl Arrival {
    /// Counts bytes that are kept. Past the limit, the requests that have stalled for longest are evicted.
    pub fn add_bytes(&self, bytes: usize) {
        let mut incomplete = self.arrivals.0.lock();
        let Some(request) = incomplete.requests.get_mut(&self.number) else { return };
        request.bytes += bytes;
        request.at = Instant::now();
        incomplete.bytes += bytes;
        while incomplete.bytes > MAX_BYTES
            && let Some(stalled) = incomplete.most_stalled()
        {
            incomplete.evict(stalled);
        }
    }

    /// Runs `receiving` until the request is evicted or takes too long.
    pub async fn limit<T>(
        &self,
        receiving: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        tokio::select! {
            biased;
            () = self.evicted.cancelled() => Err(ApiError::unavailable(format!(
                "the request was dropped before it was complete, because the Docker API socket is at its limit of {MAX_CONNECTIONS} connections or \
                 {MAX_BYTES} bytes of incomplete requests"
            ))),
            received = receiving => received,
            () = sleep_until(self.deadline) => Err(ApiError::new(
                StatusCode::REQUEST_TIMEOUT,
                format!("the request was not received within the limit of {} s", DEADLINE.as_secs()),
            )),
        }
    }

    /// Stops tracking the request, because it has arrived or belongs to the engine.
    pub fn complete(&self) {
        self.arrivals.0.lock().remove(self.number);
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        self.complete();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evicted(arrivals: &[Arrival]) -> Vec<bool> {
        arrivals.iter().map(|arrival| arrival.evicted.is_cancelled()).collect()
    }

    #[test]
    fn oldest_incomplete_request_makes_room_for_a_connection() {
        let all = Arc::new(Arrivals::default());
        let arrivals = [all.add(), all.add(), all.add()];
        arrivals[0].complete();
        assert!(all.evict_oldest());
        assert_eq!(evicted(&arrivals), [false, true, false]);
        drop(arrivals);
        assert!(!all.evict_oldest());
    }

    #[test]
    fn stalled_requests_make_room_for_a_larger_one_that_is_arriving() {
        let all = Arc::new(Arrivals::default());
        let arrivals = [all.add(), all.add(), all.add(), all.add()];
        arrivals[..3].iter().for_each(|stalled| stalled.add_bytes(1));
        arrivals[3].add_bytes(MAX_BYTES - 3);
        assert_eq!(evicted(&arrivals), [false; 4]);
        arrivals[3].add_bytes(2);
        assert_eq!(evicted(&arrivals), [true, true, false, false]);
    }
}
