//! Derives the secrets that two nodes share and puts them into the nodes' assignments when these are sent.
//!
//! A worker gets only one secret for each of its pairs and generations: see `core/model/src/secrets.rs`. Two nodes
//! begin to encrypt with the newest generation as soon as a probe that uses it has come back.

use ring::hkdf;
use std::collections::BTreeMap;
use swarm_model::{Assignment, Change, Generation, NodeId, PairRing, PairSecret, SecretRing};

const SALT: &[u8] = b"swarmd pair secret";

struct Length;

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        size_of::<PairSecret>()
    }
}

/// Adds the secrets that `node` shares with other nodes.
pub fn add_secrets(assignment: &mut Assignment, node: NodeId, ring: &SecretRing) {
    match assignment {
        Assignment::Complete(complete) => {
            complete.pairs.values_mut().for_each(|pair| pair.ring = pair_ring(ring, node, pair.node));
        }
        Assignment::Incremental { changes, .. } => changes.iter_mut().for_each(|change| {
            if let Change::PutPair(pair) = change {
                pair.ring = pair_ring(ring, node, pair.node);
            }
        }),
    }
}

/// The pair's secrets, one for each generation. The newest is the current one, because a removed node may know the
/// older ones.
fn pair_ring(ring: &SecretRing, node: NodeId, other: NodeId) -> PairRing {
    let secret = |generation: &Generation| Some((generation.number, derive(generation, node, other)?));
    let secrets: BTreeMap<_, _> = ring.generations.iter().filter_map(secret).collect();
    PairRing { current: ring.newest(), secrets }
}

/// Derives one secret. The order of the nodes does not matter.
fn derive(generation: &Generation, node: NodeId, other: NodeId) -> Option<PairSecret> {
    let (low, high) = if node < other { (node, other) } else { (other, node) };
    let root = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(&generation.pairs.0);
    // All IDs have the same length, so the concatenation is unambiguous.
    let info = [low.as_str().as_bytes(), high.as_str().as_bytes()];
    let mut secret = PairSecret([0; 32]);
    root.expand(&info, Length).and_then(|okm| okm.fill(&mut secret.0)).ok()?;
    Some(secret)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use swarm_model::{Id, NodeAssignment, Pair, SecretBytes};

    fn ring() -> SecretRing {
        let mut ring = SecretRing::default();
        (1..=4).for_each(|n| {
            ring.add_generation(u64::from(n), SecretBytes([n; 32]), SecretBytes([100 + n; 32]))
        });
        ring
    }

    fn id(n: u8) -> NodeId {
        Id::from_random([n; 16])
    }

    #[test]
    fn both_nodes_get_one_secret_that_no_other_pair_has() {
        let ring = ring();
        let mut all = BTreeSet::new();
        for (one, other) in (0..25).map(|n| (n / 5, n % 5)).filter(|(one, other)| one < other) {
            let made = pair_ring(&ring, id(one), id(other));
            assert_eq!(made, pair_ring(&ring, id(other), id(one)));
            assert_eq!((made.current, made.secrets.len()), (4, 3));
            all.extend(made.secrets.values().map(|secret| secret.0));
        }
        assert_eq!(all.len(), 10 * 3);
        assert!(ring.generations.iter().all(|g| !all.contains(&g.pairs.0) && !all.contains(&g.gossip.0)));
    }

    #[test]
    fn complete_and_incremental_assignments_get_secrets() {
        let bare = || Pair { node: id(2), incarnation: None, ring: PairRing::default() };
        let mut whole = NodeAssignment::default();
        whole.pairs.insert(id(2), bare());
        let changes = vec![Change::PutPair(bare()), Change::DropPair(id(3))];
        let step = Assignment::Incremental { applies_to: 1, results_in: 2, changes };
        for mut assignment in [Assignment::Complete(whole), step] {
            add_secrets(&mut assignment, id(1), &ring());
            let mut held = NodeAssignment { revision: 1, ..NodeAssignment::default() };
            held.apply(assignment).unwrap();
            assert_eq!(held.pairs[&id(2)].ring, pair_ring(&ring(), id(1), id(2)));
        }
    }
}
