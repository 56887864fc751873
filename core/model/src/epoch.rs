//! Epochs. They tell which of two histories of a cluster is the later one, or whether they are separate branches.
//!
//! An epoch consists of the number of recoveries so far and a random number. Two managers that each recover the cluster without
//! seeing each other have the same number of recoveries, but different random numbers. For a node, an epoch is later if it
//! descends from the node's own epoch, and past if the node's own epoch descends from it. Every other epoch is another branch,
//! however many recoveries it has had.
//!
//! A list of past epochs shows from which ones an epoch descends. That list is bounded, and managers of earlier releases do not
//! keep it. If an epoch is older than the list, only the numbers of recoveries are compared. The random number is drawn by the
//! manager that starts the new Raft group and travels in the command, so `apply` stays deterministic.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The low bits of an epoch hold its random number. The number of recoveries is above them.
const RANDOM_BITS: u32 = 32;
/// How many past epochs a lineage keeps. Older ones are compared by the number of recoveries.
pub const MAX_PAST_EPOCHS: usize = 32;

/// Identifies the history of a cluster between two recoveries: the number of recoveries so far, and a random number drawn at the
/// last one.
///
/// Packed into one integer, because managers of earlier releases count 0, 1, 2 and store any number they are given. Its order is only
/// for sets: compare with [`Lineage::relation_to`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Epoch(u64);

impl Epoch {
    pub const fn from_u64(raw: u64) -> Self {
        Self(raw)
    }

    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The number of recoveries so far.
    pub const fn number(self) -> u64 {
        if self.has_no_random_number() { self.0 } else { self.0 >> RANDOM_BITS }
    }

    /// True without a random number: the first epoch of a cluster, or one made by an earlier release.
    const fn has_no_random_number(self) -> bool {
        self.0 >> RANDOM_BITS == 0
    }

    /// See [`Lineage::after_recovery`].
    fn next(self, random: u32) -> Self {
        let counts_like_earlier_release = random == 0 && self.has_no_random_number();
        if counts_like_earlier_release {
            return Self(self.0 + 1);
        }
        Self(((self.number() + 1) << RANDOM_BITS) | u64::from(random))
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.has_no_random_number() {
            true => write!(f, "{}", self.0),
            false => write!(f, "{}-{:08x}", self.number(), self.0 as u32),
        }
    }
}

/// An epoch and the epochs it descends from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    pub epoch: Epoch,
    /// Latest last. May be empty if a manager of an earlier release has stored the record.
    #[serde(default)]
    pub past: Vec<Epoch>,
}

/// How another lineage relates to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineageRelation {
    /// The same epoch.
    Same,
    /// The other epoch descends from this one: the cluster continued without the managers that are still at this epoch.
    Later,
    /// This epoch descends from the other one.
    Past,
    /// Neither: two branches that continued separately.
    OtherBranch,
}

impl Lineage {
    /// The lineage after a recovery. `random` is the random number of the new epoch; 0 if an earlier release did the recovery.
    pub fn after_recovery(mut self, random: u32) -> Self {
        self.past.push(self.epoch);
        let surplus = self.past.len().saturating_sub(MAX_PAST_EPOCHS);
        self.past.drain(..surplus);
        Self { epoch: self.epoch.next(random), past: self.past }
    }

    pub fn relation_to(&self, other: &Self) -> LineageRelation {
        if other.epoch == self.epoch {
            LineageRelation::Same
        } else if other.descends_from(self.epoch) {
            LineageRelation::Later
        } else if self.descends_from(other.epoch) {
            LineageRelation::Past
        } else {
            LineageRelation::OtherBranch
        }
    }

    /// Epochs older than the list of past epochs are compared by the number of recoveries.
    fn descends_from(&self, epoch: Epoch) -> bool {
        let is_older_than_list = self.past.iter().all(|past| epoch.number() < past.number());
        if is_older_than_list { epoch.number() < self.epoch.number() } else { self.past.contains(&epoch) }
    }

    /// Why a node of this lineage must ignore a node of the lineage `other`; `None` if it need not.
    pub fn refusal(&self, other: &Self) -> Option<String> {
        let (own, other_epoch) = (self.epoch, other.epoch);
        match self.relation_to(other) {
            LineageRelation::Same | LineageRelation::Later => None,
            LineageRelation::Past => Some(format!(
                "it belongs to an earlier epoch of this cluster: it is at epoch {other_epoch}, the cluster is at {own}"
            )),
            LineageRelation::OtherBranch => Some(format!(
                "it belongs to another branch of this cluster: it is at epoch {other_epoch}, this node is at {own}, and \
                 each continued without the other. {BRANCH_ADVICE}"
            )),
        }
    }
}

/// Advice for an operator whose cluster has two branches.
pub const BRANCH_ADVICE: &str = "Decide which branch to keep. On the managers of the other one, run \
                                 `swarmctl leave --force` and then `swarmctl join` with a token of the branch you \
                                 keep; on its workers, run `swarmctl rejoin` with the address of a manager of the \
                                 branch you keep";

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.epoch.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use alloc::vec;

    fn first() -> Lineage {
        Lineage::default()
    }

    #[test]
    fn separate_recoveries_make_separate_branches() {
        let (a, b) = (first().after_recovery(7), first().after_recovery(9));
        assert_eq!(
            (a.relation_to(&b), b.relation_to(&a)),
            (LineageRelation::OtherBranch, LineageRelation::OtherBranch)
        );
        assert_eq!(
            (first().relation_to(&a), a.relation_to(&first())),
            (LineageRelation::Later, LineageRelation::Past)
        );
        // More recoveries do not turn a separate branch into a later epoch.
        let twice = a.clone().after_recovery(8);
        assert_eq!(
            (b.relation_to(&twice), twice.relation_to(&b)),
            (LineageRelation::OtherBranch, LineageRelation::OtherBranch)
        );
        assert_eq!(
            (a.relation_to(&twice), first().relation_to(&twice)),
            (LineageRelation::Later, LineageRelation::Later)
        );
        assert_eq!((a.epoch.to_string(), twice.epoch.number()), ("1-00000007".to_string(), 2));
        let said = a.refusal(&b).unwrap();
        for fact in ["epoch 1-00000009", "at 1-00000007", "leave --force"] {
            assert!(said.contains(fact), "{said}");
        }
    }

    #[test]
    fn epochs_of_earlier_releases_are_compared_by_number() {
        let plain = |n| Lineage { epoch: Epoch::from_u64(n), past: vec![] };
        assert_eq!(first().after_recovery(0).epoch, Epoch::from_u64(1));
        assert_eq!(
            (plain(1).relation_to(&plain(1)), plain(1).relation_to(&plain(2))),
            (LineageRelation::Same, LineageRelation::Later)
        );
        // A recovery by this release after one by an earlier release.
        let now = plain(1).after_recovery(5);
        assert_eq!(
            (now.epoch.number(), plain(1).relation_to(&now), plain(0).relation_to(&now)),
            (2, LineageRelation::Later, LineageRelation::Later)
        );
        // A manager without the list of past epochs has stored the record.
        let kept = Lineage { past: vec![], ..now.clone() };
        assert_eq!(
            (kept.relation_to(&now), plain(1).relation_to(&kept), kept.relation_to(&plain(0))),
            (LineageRelation::Same, LineageRelation::Later, LineageRelation::Past)
        );
        assert_eq!(now.clone().after_recovery(0).epoch.number(), 3);
    }

    #[test]
    fn a_past_epoch_is_recognized_beyond_the_kept_ones() {
        let mut now = first();
        for random in 1..100 {
            let next = now.clone().after_recovery(random);
            assert_eq!(
                (now.relation_to(&next), next.relation_to(&now), first().relation_to(&next)),
                (LineageRelation::Later, LineageRelation::Past, LineageRelation::Later)
            );
            now = next;
        }
        assert_eq!(now.past.len(), MAX_PAST_EPOCHS);
    }
}
