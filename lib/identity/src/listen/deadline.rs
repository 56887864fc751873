//! Limits how long a connection lasts, and how long a caller may take to begin to speak HTTP/2.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// Size of the text that every HTTP/2 client sends first (RFC 9113 §3.4). The server sends HTTP/2 pings only
/// after it has received this text, so pings do not detect a caller that never sends it.
const PREFACE_BYTES: usize = 24;
/// The lifetime of connections that have no limit.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// Expires if the caller does not begin to speak HTTP/2 in time, and at the end of the connection's lifetime.
pub struct ConnectionDeadline {
    /// Set to the deadline for the preface first, and to `lifetime_end` once the preface has arrived.
    timer: Pin<Box<Sleep>>,
    received: usize,
    lifetime_end: Instant,
}

impl ConnectionDeadline {
    pub fn new(preface_within: Duration, lifetime: Option<Duration>) -> Self {
        let now = Instant::now();
        let lifetime_end = now + lifetime.unwrap_or(FOREVER).min(FOREVER);
        Self {
            timer: Box::pin(sleep_until(lifetime_end.min(now + preface_within))),
            received: 0,
            lifetime_end,
        }
    }

    /// Ready when the deadline has passed.
    pub fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.timer.as_mut().poll(cx)
    }

    /// True once the caller has sent the HTTP/2 preface.
    pub fn is_met(&self) -> bool {
        self.received >= PREFACE_BYTES
    }

    pub fn count_received(&mut self, bytes: usize) {
        if self.is_met() {
            return;
        }
        self.received = self.received.saturating_add(bytes);
        if self.is_met() {
            self.timer.as_mut().reset(self.lifetime_end);
        }
    }
}
