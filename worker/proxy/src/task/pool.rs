//! The open connections to one task.

use crate::limits::MAX_STREAMS;
use crate::upload::Upload;
use hyper::client::conn::{http1, http2};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use swarm_model::BackendProtocol;

/// The right to send one request.
pub enum Sender {
    Http1(http1::SendRequest<Upload>),
    Http2(Multiplexed),
}

impl Sender {
    pub fn is_closed(&self) -> bool {
        match self {
            Self::Http1(sender) => sender.is_closed(),
            Self::Http2(shared) => shared.sender.is_closed(),
        }
    }
}

#[derive(Clone)]
pub struct Multiplexed {
    pub sender: http2::SendRequest<Upload>,
    /// The pool and each stream hold one reference.
    pub users: Arc<()>,
    /// The limit that the task has announced.
    pub max_streams: Arc<AtomicUsize>,
}

impl Multiplexed {
    fn streams(&self) -> usize {
        Arc::strong_count(&self.users) - 1
    }

    fn is_usable(&self, since_use: Duration, max_idle: Duration) -> bool {
        !self.sender.is_closed() && (self.streams() > 0 || since_use < max_idle)
    }

    fn has_room(&self) -> bool {
        self.streams() < self.max_streams.load(Ordering::Relaxed).min(MAX_STREAMS as usize)
    }
}

/// Each connection comes with the time of its last use.
#[derive(Default)]
pub struct Pool {
    /// Only idle connections, oldest first.
    http1: Vec<(http1::SendRequest<Upload>, Instant)>,
    http2: Vec<(Multiplexed, Instant)>,
    pub has_sweeper: bool,
}

impl Pool {
    pub fn take(&mut self, protocol: BackendProtocol, max_idle: Duration) -> Option<Sender> {
        let now = Instant::now();
        if protocol == BackendProtocol::Http1 {
            // A connection is not ready while it still sends the previous body.
            let newest =
                self.http1.iter().rposition(|(sender, used)| now - *used < max_idle && sender.is_ready())?;
            return Some(Sender::Http1(self.http1.remove(newest).0));
        }
        let (shared, used) =
            self.http2.iter_mut().find(|(c, used)| c.is_usable(now - *used, max_idle) && c.has_room())?;
        *used = now;
        Some(Sender::Http2(shared.clone()))
    }

    pub fn put(&mut self, sender: Sender) {
        match sender {
            Sender::Http1(sender) => self.http1.push((sender, Instant::now())),
            Sender::Http2(shared) => self.http2.push((shared, Instant::now())),
        }
    }

    /// Closes the connections that have been idle too long. Returns whether any are left.
    pub fn sweep(&mut self, max_idle: Duration) -> bool {
        self.http1.retain(|(sender, used)| !sender.is_closed() && used.elapsed() < max_idle);
        self.http2.retain(|(c, used)| c.is_usable(used.elapsed(), max_idle));
        self.has_sweeper = !self.http1.is_empty() || !self.http2.is_empty();
        self.has_sweeper
    }
}
