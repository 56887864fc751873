//! Logs what gossip says about other nodes. The number of lines is limited, so that a misbehaving member cannot fill
//! the disk.

use std::time::Duration;
use swarm_gossip::{Number, Verdict};
use tokio::time::Instant;

/// Lines that may be written at once. After that, one more for each `PAUSE`.
const BURST: u32 = 100;
const PAUSE: Duration = Duration::from_secs(1);

pub(super) struct VerdictLog {
    lines_left: u32,
    refilled_at: Instant,
    skipped: u64,
}

impl VerdictLog {
    pub(super) fn new() -> Self {
        Self { lines_left: BURST, refilled_at: Instant::now(), skipped: 0 }
    }

    pub(super) fn write(&mut self, of: Number, verdict: Verdict) {
        if !self.take_line(Instant::now()) {
            self.skipped += 1;
            return;
        }
        let skipped = std::mem::take(&mut self.skipped);
        if skipped > 0 {
            tracing::warn!(skipped, "suppressed gossip log lines because a member's state is flapping");
        }
        tracing::info!(node = %of.node(), ?verdict, "gossip member state changed");
    }

    fn take_line(&mut self, now: Instant) -> bool {
        let pauses = now.saturating_duration_since(self.refilled_at).as_millis() / PAUSE.as_millis();
        if pauses > 0 {
            self.lines_left =
                self.lines_left.saturating_add(u32::try_from(pauses).unwrap_or(BURST)).min(BURST);
            self.refilled_at = now;
        }
        let may_write = self.lines_left > 0;
        self.lines_left = self.lines_left.saturating_sub(1);
        may_write
    }
}

#[cfg(test)]
mod tests {
    use super::{BURST, VerdictLog};
    use std::time::Duration;

    #[test]
    fn log_lines_are_limited() {
        let mut log = VerdictLog::new();
        let begun = log.refilled_at;
        let mut lines = |after: u64| {
            let now = begun + Duration::from_secs(after);
            (0..100_000).filter(|_| log.take_line(now)).count()
        };
        assert_eq!([lines(0), lines(3), lines(100_000)], [BURST as usize, 3, BURST as usize]);
    }
}
