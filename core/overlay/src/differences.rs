//! Compares two sorted maps.

use alloc::collections::{BTreeMap, BTreeSet};
use core::cmp::Ordering;

/// The keys that only one of the maps has, or that have different values. Values behind the same `Arc` are not compared.
pub(crate) fn differences<'a, K: Ord, V: PartialEq>(
    left: &'a BTreeMap<K, V>,
    right: &'a BTreeMap<K, V>,
) -> BTreeSet<&'a K> {
    let (mut left_entries, mut right_entries) = (left.iter().peekable(), right.iter().peekable());
    let mut different = BTreeSet::new();
    loop {
        let order = match (left_entries.peek(), right_entries.peek()) {
            (None, None) => return different,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((left, _)), Some((right, _))) => left.cmp(right),
        };
        let left_entry = if order.is_le() { left_entries.next() } else { None };
        let right_entry = if order.is_ge() { right_entries.next() } else { None };
        if left_entry.map(|(_, value)| value) != right_entry.map(|(_, value)| value) {
            different.extend(left_entry.or(right_entry).map(|(key, _)| key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn equal_entries_are_left_out(
            left in prop::collection::btree_map(0u8..20, 0u8..3, 0..15),
            right in prop::collection::btree_map(0u8..20, 0u8..3, 0..15),
        ) {
            let expected: BTreeSet<u8> = (0..20).filter(|key| left.get(key) != right.get(key)).collect();
            prop_assert_eq!(differences(&left, &right).into_iter().copied().collect::<BTreeSet<u8>>(), expected);
        }
    }
}
