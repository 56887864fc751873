//! Counts how often a sandbox has asked for each name, so that several addresses take turns at being the first in the answer.

use parking_lot::Mutex;
use std::collections::HashMap;
use swarm_overlay::dns::Kind;

/// The maximum number of names counted at a time. Only names with several addresses are counted.
const MAX_NAMES: usize = 256;

#[derive(Default)]
pub(super) struct Turns {
    counts: Mutex<HashMap<(String, Kind), u64>>,
}

impl Turns {
    /// Returns the count for this name and type, and increases it. The first count is random, so that sandboxes that look up a name
    /// only once do not all use the same address.
    pub(super) fn next(&self, name: &str, kind: Kind) -> u64 {
        let mut counts = self.counts.lock();
        if counts.len() >= MAX_NAMES {
            counts.clear();
        }
        let random = || u64::from(u32::from_ne_bytes(swarm_identity::random::bytes()));
        let count = counts.entry((name.to_owned(), kind)).or_insert_with(random);
        *count += 1;
        *count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_and_type_is_counted_by_itself() {
        let turns = Turns::default();
        let (a, aaaa, other) =
            (turns.next("web", Kind::A), turns.next("web", Kind::Aaaa), turns.next("db", Kind::A));
        assert_eq!(turns.next("web", Kind::A), a + 1);
        assert_eq!((turns.next("web", Kind::Aaaa), turns.next("db", Kind::A)), (aaaa + 1, other + 1));
        for number in 0..2 * MAX_NAMES {
            turns.next(&number.to_string(), Kind::A);
        }
        assert!(turns.counts.lock().len() <= MAX_NAMES);
    }
}
