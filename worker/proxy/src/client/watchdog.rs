//! Enforces the deadlines of a client's connection.

use super::Shared;
use crate::activity::{Activity, Phase};
use futures::future::{Either, select};
use std::pin::{Pin, pin};
use std::time::Duration;
use tokio::time::sleep;

pub struct Watchdog<'a> {
    shared: &'a Shared,
    activity: &'a Activity,
    is_http2: bool,
    is_closing: bool,
    sample: Sample,
    /// The sample has been the same for this long.
    quiet: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Sample {
    phase: Phase,
    progress: u32,
    is_draining: bool,
}

enum Verdict {
    Continue,
    /// Finish the responses, and accept no more requests.
    Close,
    Abort,
}

impl<'a> Watchdog<'a> {
    pub fn new(shared: &'a Shared, activity: &'a Activity, is_http2: bool) -> Self {
        let sample = Sample { phase: Phase::Idle, progress: 0, is_draining: false };
        Self { shared, activity, is_http2, is_closing: false, sample, quiet: Duration::ZERO }
    }

    /// Runs the connection to its end, or returns `None` if the client misses a deadline. `close` starts a graceful shutdown.
    pub async fn run<C: Future + Unpin>(
        mut self,
        connection: &mut C,
        close: fn(Pin<&mut C>),
    ) -> Option<C::Output> {
        loop {
            let tick = pin!(sleep(self.shared.limits.tick));
            if let Either::Left((output, _)) = select(&mut *connection, tick).await {
                return Some(output);
            }
            self.take_sample();
            match self.verdict() {
                Verdict::Continue => {}
                Verdict::Close => {
                    self.is_closing = true;
                    self.quiet = Duration::ZERO;
                    close(Pin::new(connection));
                }
                Verdict::Abort => return None,
            }
        }
    }

    fn take_sample(&mut self) {
        let phase = match self.activity.phase() {
            // The input of an idle HTTP/2 connection consists of pings and settings.
            Phase::Head if self.is_http2 => Phase::Idle,
            phase => phase,
        };
        let sample =
            Sample { phase, progress: self.activity.progress(), is_draining: self.shared.is_draining() };
        let is_quiet = std::mem::replace(&mut self.sample, sample) == sample;
        self.quiet = if is_quiet { self.quiet + self.shared.limits.tick } else { Duration::ZERO };
        self.activity.set_quiet(is_quiet);
    }

    fn verdict(&self) -> Verdict {
        let (limits, Sample { phase, progress, is_draining }) = (&self.shared.limits, self.sample);
        let (limit, verdict) = match phase {
            _ if is_draining && self.is_http2 && !self.is_closing => return Verdict::Close,
            Phase::Busy => return Verdict::Continue,
            Phase::Blocked => (limits.stall, Verdict::Abort),
            Phase::Head => (limits.head, Verdict::Abort),
            // The end of the last response can still be in a buffer.
            Phase::Idle if self.is_closing => (limits.stall, Verdict::Abort),
            // HTTP/1 has no GOAWAY: closing at once would lose a request that is on its way.
            Phase::Idle if is_draining => (limits.drain_idle, Verdict::Close),
            Phase::Idle if progress == 0 => (limits.head, Verdict::Close),
            Phase::Idle => (limits.idle, Verdict::Close),
        };
        if self.quiet >= limit { verdict } else { Verdict::Continue }
    }
}
