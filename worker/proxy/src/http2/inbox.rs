//! The body that arrives on one stream. The sender gets its window back as the body is read.

use bytes::Bytes;
use h2::RecvStream;
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use http_body::Frame;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

/// Payloads are joined up to this size.
const CHUNK_BYTES: usize = 16 * 1024;

pub struct Inbox {
    queue: Arc<Mutex<Queue>>,
    /// The rest of the declared length, which h2 enforces.
    pub remaining: Option<u64>,
}

pub struct Queue {
    stream: RecvStream,
    chunks: VecDeque<Vec<u8>>,
    received_bytes: u64,
    /// h2 wakes whoever has polled last, so the connection polls in the reader's name.
    reader: Waker,
}

impl Inbox {
    pub(super) fn new(headers: &HeaderMap, stream: RecvStream) -> Self {
        let queue =
            Queue { stream, chunks: VecDeque::new(), received_bytes: 0, reader: Waker::noop().clone() };
        let remaining = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        Self { queue: Arc::new(Mutex::new(queue)), remaining }
    }

    pub(super) fn queue(&self) -> Weak<Mutex<Queue>> {
        Arc::downgrade(&self.queue)
    }

    pub fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, h2::Error>> {
        let mut queue = self.queue.lock();
        queue.reader.clone_from(cx.waker());
        let end = queue.poll_end_of_data();
        if let Some(chunk) = queue.chunks.pop_front() {
            queue.stream.flow_control().release_capacity(chunk.len())?;
            self.remaining = self.remaining.map(|rest| rest.saturating_sub(chunk.len() as u64));
            return Poll::Ready(Ok(Some(Frame::data(chunk.into()))));
        }
        ready!(end)?;
        queue.stream.poll_trailers(cx).map_ok(|trailers| trailers.map(Frame::trailers))
    }

    pub fn has_ended(&self) -> bool {
        let queue = self.queue.lock();
        queue.chunks.is_empty() && queue.stream.is_end_stream()
    }
}

impl Queue {
    /// Takes the waiting payloads from h2. Returns the bytes of the body so far.
    pub(super) fn collect(&mut self) -> u64 {
        // h2 reports the end or the error again to the reader.
        let _ = self.poll_end_of_data();
        self.received_bytes
    }

    fn poll_end_of_data(&mut self) -> Poll<Result<(), h2::Error>> {
        while let Some(data) = ready!(self.stream.poll_data(&mut Context::from_waker(&self.reader))?) {
            self.received_bytes += data.len() as u64;
            match self.chunks.back_mut() {
                Some(last) if last.len() + data.len() <= CHUNK_BYTES => last.extend_from_slice(&data),
                _ if data.is_empty() => {}
                Some(full) => {
                    full.shrink_to_fit();
                    self.chunks.push_back(data.to_vec());
                }
                None => self.chunks.push_back(data.to_vec()),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for Queue {
    /// The response can outlast an unread body, and the connection's other streams need the window.
    fn drop(&mut self) {
        let _ = self.stream.flow_control().release_capacity(self.chunks.iter().map(Vec::len).sum());
    }
}
