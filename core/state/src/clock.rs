//! The state's own time, derived from the wall clocks in the entries.

use crate::limits::MAX_STEP_MS;
use serde::{Deserialize, Serialize};

/// Never runs backwards. A new leader's wall clock may be hours behind or ahead of the previous leader's. If it is ahead, the
/// replies to recent requests must not all be forgotten at once. If it is behind, this clock must not stop until the wall clock
/// has caught up. So only the difference between two entries counts: nothing if it is negative, at most `MAX_STEP_MS` if it is
/// positive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock {
    /// Milliseconds. Not comparable with any other clock.
    pub ms: u64,
    /// The wall clock of the last entry.
    seen_ms: u64,
}

impl Clock {
    pub fn advance(&mut self, now_ms: u64) {
        let step = now_ms.saturating_sub(self.seen_ms).min(MAX_STEP_MS);
        self.ms = self.ms.saturating_add(step);
        self.seen_ms = now_ms;
    }

    /// The time that an entry with this wall clock would set. `None` if the wall clock has gone back: then this clock stands still
    /// until the next entry.
    pub fn peek(mut self, now_ms: u64) -> Option<u64> {
        if now_ms < self.seen_ms {
            return None;
        }
        self.advance(now_ms);
        Some(self.ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn time_never_runs_backwards_or_stops(walls in proptest::collection::vec(any::<u64>(), 1..50)) {
            let mut clock = Clock::default();
            for wall in walls {
                let before = clock.ms;
                clock.advance(wall);
                prop_assert!(clock.ms >= before && clock.ms - before <= MAX_STEP_MS);
                let jumped = clock.ms;
                clock.advance(wall.saturating_add(7));
                prop_assert_eq!(clock.ms - jumped, wall.saturating_add(7) - wall);
            }
        }
    }
}
