//! Counts majorities in the configuration that Raft uses.

use std::collections::BTreeSet;

/// The sets of voters that must each have a majority. There are two while a change of members is half done.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VoterSets(pub Vec<BTreeSet<u64>>);

impl VoterSets {
    /// How many of the `present` voters may fail, whichever they are. `None` if they are no quorum.
    pub fn spare(&self, is_present: impl Fn(u64) -> bool) -> Option<usize> {
        let present = |set: &BTreeSet<u64>| set.iter().filter(|id| is_present(**id)).count();
        // `None` is less than any number.
        self.0.iter().map(|set| present(set).checked_sub(set.len() / 2 + 1)).min().flatten()
    }

    pub fn is_quorum(&self, is_present: impl Fn(u64) -> bool) -> bool {
        self.spare(is_present).is_some()
    }

    pub fn is_joint(&self) -> bool {
        self.0.len() > 1
    }
}

impl FromIterator<u64> for VoterSets {
    fn from_iter<I: IntoIterator<Item = u64>>(voters: I) -> Self {
        Self(vec![voters.into_iter().collect()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_survives_the_loss_of_a_minority() {
        let survives = |voters, present| VoterSets::from_iter(1..=voters).spare(|id| id <= present);
        assert_eq!([survives(1, 1), survives(2, 2), survives(3, 3), survives(5, 5)], [0, 0, 1, 2].map(Some));
        assert_eq!([survives(3, 2), survives(3, 1), survives(5, 4)], [Some(0), None, Some(1)]);
    }

    #[test]
    fn half_done_promotion_still_needs_both_old_voters() {
        let joint = VoterSets(vec![[1, 2].into(), [1, 2, 3].into()]);
        assert_eq!([0, 2, 3].map(|lost| joint.spare(|id| id != lost)), [Some(0), None, Some(0)]);
        let done = VoterSets::from_iter([1, 2, 3]);
        assert_eq!([0, 2].map(|lost| done.spare(|id| id != lost)), [Some(1), Some(0)]);
        assert!(!VoterSets::default().is_quorum(|_| true));
    }
}
