//! Bounds the memory for a connection's input, however small its frames are.
//!
//! h2 spends some hundred bytes on each frame that waits, and protects itself by closing the connection when they are many. A stream of
//! small messages to a busy reader would do that. So the connection reads in short rounds, and after each round the payloads move into
//! compact inboxes. Flow control bounds those.

use super::inbox::{Inbox, Queue};
use crate::filtered::InputFilter;
use h2::RecvStream;
use http::{HeaderMap, Uri};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use swarm_http::FrameFilter;

/// A round ends with the read that reaches this amount.
const ROUND_BYTES: usize = 16 * 1024;

#[derive(Clone)]
pub struct Input(Arc<Mutex<State>>);

struct State {
    filter: FrameFilter,
    round_bytes: usize,
    queues: Vec<Weak<Mutex<Queue>>>,
}

impl Input {
    pub fn new(filter: FrameFilter) -> Self {
        Self(Arc::new(Mutex::new(State { filter, round_bytes: 0, queues: Vec::new() })))
    }

    /// `None` if the message has no body.
    pub fn open(&self, headers: &HeaderMap, stream: RecvStream) -> Option<Inbox> {
        if stream.is_end_stream() {
            return None;
        }
        let inbox = Inbox::new(headers, stream);
        self.0.lock().queues.push(inbox.queue());
        Some(inbox)
    }

    /// Must follow each poll of the connection. Returns the most bytes that one of the open bodies has received so far.
    pub fn end_round(&self) -> u64 {
        let mut state = self.0.lock();
        if std::mem::take(&mut state.round_bytes) == 0 {
            return 0;
        }
        state.queues.retain(|queue| queue.strong_count() > 0);
        let mut most = 0;
        for queue in state.queues.iter().filter_map(Weak::upgrade) {
            most = most.max(queue.lock().collect());
        }
        most
    }

    /// The target that the client has sent. `None` if it is invalid.
    pub fn resolve(&self, uri: Uri) -> Option<Uri> {
        if FrameFilter::is_alias(&uri) { self.0.lock().filter.resolve(&uri) } else { Some(uri) }
    }
}

impl InputFilter for Input {
    fn filter(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        let mut state = self.0.lock();
        state.round_bytes += input.len();
        state.filter.filter(input)
    }

    fn must_yield(&self) -> bool {
        self.0.lock().round_bytes >= ROUND_BYTES
    }
}
