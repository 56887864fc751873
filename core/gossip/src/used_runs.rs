//! Chooses the number of a node's next run.
//!
//! Keys are derived from the number, so no number may be used twice. It is taken from the clock, and others ignore a run that is
//! numbered more than a day ahead of their own clocks. If the clock was far ahead once, the node goes back to lower numbers
//! when the clock is right again. It must then still know the numbers from before, because others ignore earlier runs.

use alloc::vec::Vec;

/// How far the clocks of two hosts may differ, in seconds.
pub const MAX_AHEAD_S: u32 = 24 * 3600;

/// The maximum number of remembered run numbers.
const MAX_KEPT: usize = 64;

/// The numbers of a node's last runs, in their order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UsedRuns(Vec<u32>);

impl UsedRuns {
    pub fn new(numbers: Vec<u32>) -> Self {
        Self(numbers)
    }

    pub fn numbers(&self) -> &[u32] {
        &self.0
    }

    /// Begins a run with the number `least` or a higher one. `latest`: the highest number that others accept, if that is known. Runs
    /// above it do not count, because others have ignored them.
    ///
    /// `None` if there is no higher number.
    pub fn begin(&mut self, least: u32, latest: Option<u32>) -> Option<u32> {
        let last = self.0.last().copied().unwrap_or_default();
        // If the limit is not known, assume a day after the last run, or after `least` if that is higher.
        let latest = latest.unwrap_or_else(|| last.max(least).saturating_add(MAX_AHEAD_S));
        let highest = self.0.iter().filter(|used| **used <= latest).max();
        let next = match highest {
            Some(used) => used.checked_add(1)?,
            None => 0,
        };
        let mut run = next.max(least);
        while self.0.contains(&run) {
            run = run.checked_add(1)?;
        }
        self.0.push(run);
        let surplus = self.0.len().saturating_sub(MAX_KEPT);
        self.0.drain(..surplus);
        Some(run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use proptest::prelude::*;

    const DAY: u32 = 24 * 3600;
    const NOW: u32 = 1_000 * DAY;

    #[test]
    fn run_numbers_rise_even_if_the_clock_goes_back() {
        let mut runs = UsedRuns::default();
        assert_eq!(runs.begin(1_000, None), Some(1_000));
        assert_eq!(runs.begin(1_000, None), Some(1_001), "in the same second");
        assert_eq!(runs.begin(10, None), Some(1_002), "the clock went back");
        assert_eq!(runs.begin(5_000, None), Some(5_000));
        assert_eq!(runs.begin(u32::MAX, None), Some(u32::MAX));
        assert_eq!(runs.begin(5_000, None), None);
    }

    #[test]
    fn run_that_others_ignored_is_followed_by_a_plausible_one() {
        let mut runs = UsedRuns::default();
        // The clock was 20 hours ahead before, which others accept.
        assert_eq!(runs.begin(NOW + DAY - 1_000, None), Some(NOW + DAY - 1_000));
        assert_eq!(runs.begin(NOW + 10 * DAY, None), Some(NOW + 10 * DAY));
        assert_eq!(runs.begin(NOW + 10 * DAY, None), Some(NOW + 10 * DAY + 1));
        assert_eq!(runs.begin(NOW, Some(NOW + DAY)), Some(NOW + DAY - 999));
        assert_eq!(runs.begin(NOW + 5, None), Some(NOW + DAY - 998), "after another restart");
        assert_eq!(runs.begin(NOW + 10 * DAY, None), Some(NOW + 10 * DAY + 2), "ten days later");
    }

    proptest! {
        #[test]
        fn no_number_is_used_twice(steps in prop::collection::vec((0..40_u32, any::<bool>()), 0..MAX_KEPT)) {
            let (mut runs, mut used) = (UsedRuns::default(), BTreeSet::new());
            for (day, is_limited) in steps {
                let clock = day * DAY;
                let latest = is_limited.then_some(clock + MAX_AHEAD_S);
                if let Some(run) = runs.begin(clock, latest) {
                    prop_assert!(used.insert(run), "{} was used before: {:?}", run, runs);
                    prop_assert!(latest.is_none_or(|latest| run <= latest + 64));
                }
            }
        }
    }
}
