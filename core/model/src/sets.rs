//! Joins overlapping sets.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// Sets that have a member in common, also through others, become one.
pub fn join_overlapping<T: Ord + Clone>(sets: impl Iterator<Item = BTreeSet<T>>) -> Vec<BTreeSet<T>> {
    let mut joined: Vec<BTreeSet<T>> = Vec::new();
    for set in sets {
        let overlapping = joined.extract_if(.., |other| !other.is_disjoint(&set)).flatten().collect();
        joined.push(&set | &overlapping);
    }
    joined
}
