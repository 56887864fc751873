//! Decides when to read whether IPv6 is disabled on an interface, and when a reading counts.
//!
//! An engine and its runtime change the sysctl after the interface has arrived, in an order that depends on their versions. So a value
//! counts only once it was read twice in a row. The container can change it later too, so the readings continue, less and less often.

use core::time::Duration;

const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The readings of one interface.
#[derive(Debug, Clone, Copy, Default)]
pub struct Ipv6Readings {
    latest: Option<bool>,
    confirmed: Option<bool>,
    pause: Duration,
}

impl Ipv6Readings {
    /// Returns the pause until the next reading. `is_disabled` is `None` if the interface is missing or down.
    pub fn record(&mut self, is_disabled: Option<bool>) -> Duration {
        if is_disabled == self.latest {
            self.confirmed = is_disabled.or(self.confirmed);
            self.pause = (self.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE);
        } else {
            self.latest = is_disabled;
            self.pause = MIN_PAUSE;
        }
        self.pause
    }

    /// `None` until a value is confirmed.
    pub fn is_disabled(&self) -> Option<bool> {
        self.confirmed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_counts_after_two_equal_readings() {
        let mut readings = Ipv6Readings::default();
        for (read, confirmed) in [
            (Some(false), None),
            (Some(true), None),
            (Some(true), Some(true)),
            (None, Some(true)),
            (None, Some(true)),
            (Some(false), Some(true)),
            (Some(false), Some(false)),
        ] {
            readings.record(read);
            assert_eq!(readings.is_disabled(), confirmed);
        }
        for _ in 0..20 {
            readings.record(Some(false));
        }
        assert_eq!(readings.record(Some(false)), MAX_PAUSE);
        assert_eq!(readings.record(Some(true)), MIN_PAUSE);
    }
}
