//! Logs what gossip says about other nodes. The number of lines is limited, so that a misbehaving member cannot fill
//! the disk.

use swarm_gossip::{Number, Verdict};
use swarm_model::{TokenBucket, TokenRate};
use tokio::time::Instant;

const LINE_RATE: TokenRate = TokenRate::per_second(100, 1);

pub(super) struct VerdictLog {
    lines: TokenBucket<Instant>,
    skipped: u64,
}

impl VerdictLog {
    pub(super) fn new() -> Self {
        Self { lines: TokenBucket::full(Instant::now()), skipped: 0 }
    }

    pub(super) fn write(&mut self, of: Number, verdict: Verdict) {
        if !self.lines.try_take(1, LINE_RATE, Instant::now()) {
            self.skipped += 1;
            return;
        }
        let skipped = std::mem::take(&mut self.skipped);
        if skipped > 0 {
            tracing::warn!(skipped, "suppressed gossip log lines because a member's state is flapping");
        }
        tracing::info!(node = %of.node(), ?verdict, "gossip member state changed");
    }
}

#[cfg(test)]
mod tests {
    use super::{LINE_RATE, VerdictLog};
    use std::time::Duration;

    #[test]
    fn log_lines_are_limited() {
        let mut log = VerdictLog::new();
        let begun = log.lines.refilled_at;
        let mut lines = |after: u64| {
            let now = begun + Duration::from_secs(after);
            (0..100_000).filter(|_| log.lines.try_take(1, LINE_RATE, now)).count()
        };
        assert_eq!([lines(0), lines(3), lines(100_000)], [100, 3, 100]);
    }
}
