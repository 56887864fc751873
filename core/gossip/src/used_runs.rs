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

    /// Chooses and records the number of a new run: at least `min_run`, and later than every run that others have
    /// accepted. `None` if there is no such number.
    ///
    /// `max_accepted` is the highest number that others accept, if that is known. They have ignored runs above it.
    pub fn begin(&mut self, min_run: u32, max_accepted: Option<u32>) -> Option<u32> {
        let last_run = self.0.last().copied().unwrap_or_default();
        let assumed_limit = last_run.max(min_run).saturating_add(MAX_AHEAD_S);
        let max_accepted = max_accepted.unwrap_or(assumed_limit);
        let mut run = match self.0.iter().filter(|used| **used <= max_accepted).max() {
            Some(highest_accepted) => highest_accepted.checked_add(1)?.max(min_run),
            None => min_run,
        };
        // The numbers of ignored runs must not be used again either.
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
