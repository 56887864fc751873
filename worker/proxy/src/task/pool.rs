//! The open connections to one task.

use super::http1;
use super::http2::Multiplexed;
use std::time::{Duration, Instant};
use swarm_model::BackendProtocol;

/// The right to send one request.
pub enum Sender {
    Http1(http1::Sender),
    Http2(Multiplexed),
}

fn is_usable(shared: &Multiplexed, since_use: Duration, max_idle: Duration) -> bool {
    !shared.is_closed() && (shared.streams() > 0 || since_use < max_idle)
}

/// Each connection comes with the time of its last use.
#[derive(Default)]
pub struct Pool {
    /// Only idle connections, oldest first.
    http1: Vec<(http1::Sender, Instant)>,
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
            self.http2.iter_mut().find(|(c, used)| is_usable(c, now - *used, max_idle) && c.has_room())?;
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
        self.http2.retain(|(c, used)| is_usable(c, used.elapsed(), max_idle));
        self.has_sweeper = !self.http1.is_empty() || !self.http2.is_empty();
        self.has_sweeper
    }
}
