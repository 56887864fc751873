//! The cluster's gossip keys, and the keys derived from them (HKDF-SHA256): one for each run of each sender. In frames, the number of a run
//! is called `boot`.
//!
//! `core/gossip/src/frame.rs` says what these keys protect, and what they do not.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf;
use std::collections::BTreeMap;
use std::fmt;
use swarm_gossip::{Aead, Header, Number};
use zeroize::Zeroizing;

/// The newest key, the one before it, and the one that a node may still use if it was away.
const MAX_KEYS: usize = 3;
/// The maximum number of derived keys that are kept (600 bytes each). Others are derived again when needed.
const MAX_DERIVED: usize = 1024;

/// One of the cluster's gossip keys. Secret.
#[derive(Clone, PartialEq, Eq)]
pub struct GossipKey {
    pub generation: u64,
    pub secret: Zeroizing<[u8; 32]>,
}

impl fmt::Debug for GossipKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GossipKey").field("generation", &self.generation).finish_non_exhaustive()
    }
}

/// The id of the cluster's key, the sender, and the sender's run.
type DerivedKeyId = (u8, Number, u32);

/// Seals with the newest key, and opens with each.
#[derive(Default)]
pub struct KeyRing {
    /// The newest first, each with its id: the lowest byte of its generation.
    keys: Vec<(u8, hkdf::Prk)>,
    derived: BTreeMap<DerivedKeyId, LessSafeKey>,
}

impl KeyRing {
    /// Takes the three newest keys, in any order.
    pub fn new(mut keys: Vec<GossipKey>) -> Self {
        keys.sort_by_key(|key| std::cmp::Reverse(key.generation));
        keys.truncate(MAX_KEYS);
        let root = |key: &GossipKey| {
            let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, b"swarmd gossip");
            (key.generation.to_be_bytes()[7], salt.extract(key.secret.as_slice()))
        };
        Self { keys: keys.iter().map(root).collect(), derived: BTreeMap::new() }
    }

    fn derive(&self, header: &Header) -> Option<LessSafeKey> {
        let (_, root) = self.keys.iter().find(|(id, _)| *id == header.key)?;
        let info = [&b"frame"[..], &header.sender.0, &header.boot.to_be_bytes()];
        let okm = root.expand(&info, &AES_256_GCM).ok()?;
        Some(LessSafeKey::new(UnboundKey::from(okm)))
    }

    fn keep(&mut self, header: &Header, key: LessSafeKey) {
        if self.derived.len() >= MAX_DERIVED {
            self.derived.clear();
        }
        self.derived.insert((header.key, header.sender, header.boot), key);
    }
}

fn nonce(header: &Header) -> Nonce {
    Nonce::assume_unique_for_key(header.nonce())
}

impl Aead for KeyRing {
    fn newest(&self) -> Option<u8> {
        self.keys.first().map(|(id, _)| *id)
    }

    fn knows(&self, key: u8) -> bool {
        self.keys.iter().any(|(id, _)| *id == key)
    }

    fn seal(&mut self, header: &Header, bound: &[u8], message: &mut Vec<u8>) -> Option<()> {
        let key_id = (header.key, header.sender, header.boot);
        if !self.derived.contains_key(&key_id) {
            let key = self.derive(header)?;
            self.keep(header, key);
        }
        let key = self.derived.get(&key_id)?;
        key.seal_in_place_append_tag(nonce(header), Aad::from(bound), message).ok()
    }

    /// Keeps a derived key only after it has opened a frame, so that invented boot numbers cannot fill the table.
    fn open(&mut self, header: &Header, bound: &[u8], sealed: &mut Vec<u8>) -> Option<()> {
        let key_id = (header.key, header.sender, header.boot);
        let open = |key: &LessSafeKey, sealed: &mut Vec<u8>| {
            let length = key.open_in_place(nonce(header), Aad::from(bound), sealed).ok()?.len();
            sealed.truncate(length);
            Some(())
        };
        if let Some(key) = self.derived.get(&key_id) {
            return open(key, sealed);
        }
        let key = self.derive(header)?;
        open(&key, sealed)?;
        self.keep(header, key);
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use swarm_gossip::{Dropped, Inbox, Outbox};

    const A: Number = Number([1; 16]);
    const B: Number = Number([2; 16]);
    const C: Number = Number([3; 16]);

    fn key(generation: u64) -> GossipKey {
        GossipKey { generation, secret: Zeroizing::new([generation as u8; 32]) }
    }

    fn ring(generations: &[u64]) -> KeyRing {
        KeyRing::new(generations.iter().map(|g| key(*g)).collect())
    }

    fn inbox(me: Number) -> Inbox {
        let mut inbox = Inbox::new(me);
        inbox.admit([A, B]);
        inbox
    }

    #[test]
    fn three_keys_are_accepted_and_the_newest_is_used() {
        let (mut at_b, mut keys_of_b) = (inbox(B), ring(&[3, 1, 2]));
        for (generation, accepted) in [(1, true), (2, true), (3, true), (4, false)] {
            let frame =
                Outbox::new(A, generation).seal(&mut ring(&[u64::from(generation)]), B, b"x").unwrap();
            assert_eq!(at_b.open(&mut keys_of_b, &frame).is_ok(), accepted, "{generation}");
        }
        assert_eq!(keys_of_b.newest(), Some(3));
        let old = Outbox::new(A, 9).seal(&mut ring(&[1]), B, b"x").unwrap();
        assert_eq!(at_b.open(&mut ring(&[2, 3, 4]), &old), Err(Dropped::UnknownKey));
        assert!(
            Outbox::new(A, 1).seal(&mut KeyRing::default(), B, b"x").is_none(),
            "a frame was sealed without a key"
        );
    }

    #[test]
    fn frame_opens_once_and_only_at_its_receiver() {
        let frame = Outbox::new(A, 5).seal(&mut ring(&[1]), B, b"hello").unwrap();
        let mut at_b = inbox(B);
        assert_eq!(at_b.open(&mut ring(&[1]), &frame).unwrap().message, b"hello");
        assert_eq!(at_b.open(&mut ring(&[1]), &frame), Err(Dropped::Replayed));
        assert_eq!(
            inbox(C).open(&mut ring(&[1]), &frame),
            Err(Dropped::NotAuthentic),
            "C has opened a frame that A had sealed for B"
        );
        let mut elsewhere = Inbox::new(B);
        assert_eq!(elsewhere.open(&mut ring(&[1]), &frame), Err(Dropped::UnknownSender));
        elsewhere.admit([A]);
        assert_eq!(
            elsewhere.open(
                &mut KeyRing::new(vec![GossipKey { secret: Zeroizing::new([7; 32]), ..key(1) }]),
                &frame
            ),
            Err(Dropped::NotAuthentic)
        );
    }

    #[test]
    fn frame_of_earlier_boot_is_refused_after_a_later_one() {
        let mut ring = ring(&[1]);
        let (mut first, mut second) = (Outbox::new(A, 5), Outbox::new(A, 6));
        let before = first.seal(&mut ring, B, b"before").unwrap();
        let mut at_b = inbox(B);
        at_b.open(&mut ring, &second.seal(&mut ring_of_one(), B, b"after").unwrap()).unwrap();
        assert_eq!(at_b.open(&mut ring, &before), Err(Dropped::Replayed));
    }

    /// Without this limit, anybody with a key could silence a member permanently, by sending a frame in its name with a
    /// boot number far in the future.
    #[test]
    fn boot_in_the_future_is_refused_and_new_key_starts_afresh() {
        let mut at_b = inbox(B);
        at_b.set_latest_boot(1_000);
        let sealed = |boot, generation| Outbox::new(A, boot).seal(&mut ring(&[generation]), B, b"x").unwrap();
        assert_eq!(at_b.open(&mut ring(&[1]), &sealed(1_001, 1)), Err(Dropped::BootInFuture));
        at_b.open(&mut ring(&[1]), &sealed(1_000, 1)).unwrap();
        assert_eq!(at_b.open(&mut ring(&[1]), &sealed(5, 1)), Err(Dropped::Replayed));
        at_b.open(&mut ring(&[1, 2]), &sealed(5, 2)).unwrap();
    }

    #[test]
    fn frame_from_before_a_wrong_date_stays_refused() {
        let (mut at_b, mut keys) = (inbox(B), ring(&[1]));
        let (mut before, mut ahead, mut after) =
            (Outbox::new(A, 5), Outbox::new(A, 9_000), Outbox::new(A, 6));
        let seal = |outbox: &mut Outbox| outbox.seal(&mut ring_of_one(), B, b"x").unwrap();
        let old = [seal(&mut before), seal(&mut before)];
        at_b.open(&mut keys, &old[1]).unwrap();
        at_b.open(&mut keys, &seal(&mut ahead)).unwrap();
        // The clocks of A and B are right again, so A begins a run with a lower number.
        at_b.set_latest_boot(1_000);
        assert!(old.iter().all(|old| at_b.open(&mut keys, old) == Err(Dropped::Replayed)));
        assert_eq!(at_b.open(&mut keys, &seal(&mut ahead)), Err(Dropped::BootInFuture));
        at_b.open(&mut keys, &seal(&mut after)).unwrap();
        assert!(old.iter().all(|old| at_b.open(&mut keys, old) == Err(Dropped::Replayed)));
    }

    fn ring_of_one() -> KeyRing {
        ring(&[1])
    }

    /// The same message is sealed to other bytes by another sender, in another run, and a second time in the same run.
    #[test]
    fn no_two_frames_share_key_and_nonce() {
        let mut ring = ring(&[1]);
        let mut twice = Outbox::new(A, 5);
        let frames = [
            twice.seal(&mut ring, B, &[0; 64]).unwrap(),
            twice.seal(&mut ring, B, &[0; 64]).unwrap(),
            Outbox::new(A, 6).seal(&mut ring, B, &[0; 64]).unwrap(),
            Outbox::new(C, 5).seal(&mut ring, B, &[0; 64]).unwrap(),
        ];
        for (n, frame) in frames.iter().enumerate() {
            let others = frames.iter().skip(n + 1);
            assert!(others.into_iter().all(|other| other[30..62] != frame[30..62]), "{n}");
        }
    }

    #[test]
    fn keys_are_not_printed() {
        assert!(!format!("{:?}", key(77)).contains("77, 77"), "{:?}", key(77));
    }

    proptest! {
        #[test]
        fn one_bit_changed_is_refused(message: Vec<u8>, at: prop::sample::Index, bit in 0..8_u8) {
            let mut frame = Outbox::new(A, 5).seal(&mut ring(&[1, 2]), B, &message).unwrap();
            let at = at.index(frame.len());
            frame[at] ^= 1_u8 << bit;
            prop_assert!(inbox(B).open(&mut ring(&[1, 2]), &frame).is_err());
        }
    }
}
