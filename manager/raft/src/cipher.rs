//! Encrypts everything this manager writes to disk with AES-256-GCM.
//!
//! A nonce must never be used twice with one key. So whenever the store is opened or its key changes, a random 128-bit
//! salt is generated, and a new key is derived from the storage key and the salt (HKDF-SHA256). Each record contains
//! its salt. Under each derived key, nonces count up from zero. So no counter has to survive a crash, and neither a
//! restored backup nor a copied directory can make two records share both key and nonce.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf;
use ring::rand::{SecureRandom, SystemRandom};

use crate::config::StoreKey;

const VERSION: u8 = 1;
const SALT: usize = 16;
const COUNTER: usize = 8;
/// A record begins with the version (one byte), the salt and the counter. It ends with the authentication tag.
const HEADER: usize = 1 + SALT + COUNTER;
const TAG: usize = 16;
/// The cache of derived keys is emptied when it has this many. That is rare: the records on disk come from only a few
/// openings of the store, with one key each.
const CACHED_KEYS: usize = 256;

/// Bytes that sealing adds to a record.
pub const OVERHEAD: usize = HEADER + TAG;

/// Why a record could not be sealed or opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CipherError {
    #[error("cannot get random bytes from the system for a new key")]
    NoRandomness,
    #[error("the record is shorter than any record this version writes")]
    Short,
    #[error("the record has format version {0}, and this version reads {VERSION}")]
    Version(u8),
    #[error("the record cannot be decrypted: wrong storage key, damaged file, or moved record")]
    Authentication,
}

type Salt = [u8; SALT];

/// The key that seals new records, and a cache of the keys that open older ones.
pub struct RecordCipher {
    current: ArcSwap<SealingKey>,
    /// Made from the current storage key and the earlier ones. The key of each record on disk was derived from one of
    /// these.
    root_keys: RwLock<Vec<hkdf::Prk>>,
    opening_keys: Mutex<HashMap<Salt, Arc<LessSafeKey>>>,
}

struct SealingKey {
    salt: Salt,
    key: LessSafeKey,
    counter: AtomicU64,
}

impl SealingKey {
    fn generate(root: &hkdf::Prk) -> Result<Self, CipherError> {
        let mut salt = [0; SALT];
        SystemRandom::new().fill(&mut salt).map_err(|_| CipherError::NoRandomness)?;
        Ok(Self { salt, key: derive(root, &salt)?, counter: AtomicU64::new(0) })
    }
}

impl RecordCipher {
    /// Derives a fresh sealing key. Called each time the store is opened.
    pub fn new(key: &StoreKey) -> Result<Self, CipherError> {
        let root_keys = root_keys(key);
        let first = root_keys.first().ok_or(CipherError::Authentication)?;
        let current = ArcSwap::from_pointee(SealingKey::generate(first)?);
        Ok(Self { current, root_keys: RwLock::new(root_keys), opening_keys: Mutex::default() })
    }

    /// Seals with `key` from now on. Older records can be opened as long as the ring of `key` contains their key.
    pub fn change_key(&self, key: &StoreKey) -> Result<(), CipherError> {
        let root_keys = root_keys(key);
        let first = root_keys.first().ok_or(CipherError::Authentication)?;
        let current = Arc::new(SealingKey::generate(first)?);
        *self.root_keys.write() = root_keys;
        self.opening_keys.lock().clear();
        self.current.store(current);
        Ok(())
    }

    /// Whether `sealed` was sealed since the store was opened or its key last changed.
    pub fn has_current_salt(&self, sealed: &[u8]) -> bool {
        sealed.get(1..=SALT) == Some(self.current.load().salt.as_slice())
    }

    /// Seals `plain` for one location. A record that is moved elsewhere cannot be opened.
    pub fn seal(&self, location: &[u8], plain: &[u8]) -> Result<Vec<u8>, CipherError> {
        let current = self.current.load();
        let counter = current.counter.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        let mut sealed = Vec::with_capacity(plain.len() + OVERHEAD);
        sealed.push(VERSION);
        sealed.extend_from_slice(&current.salt);
        sealed.extend_from_slice(&counter);
        sealed.extend_from_slice(plain);
        let (_, body) = sealed.split_at_mut(HEADER);
        let tag = current
            .key
            .seal_in_place_separate_tag(nonce(counter), Aad::from(location), body)
            .map_err(|_| CipherError::Authentication)?;
        sealed.extend_from_slice(tag.as_ref());
        Ok(sealed)
    }

    /// Opens a record that [`RecordCipher::seal`] sealed for the same `location`, even if the store was closed and
    /// opened again since.
    pub fn open(&self, location: &[u8], sealed: &[u8]) -> Result<Vec<u8>, CipherError> {
        let (version, rest) = sealed.split_first().ok_or(CipherError::Short)?;
        if *version != VERSION {
            return Err(CipherError::Version(*version));
        }
        let (salt, rest) = rest.split_first_chunk::<SALT>().ok_or(CipherError::Short)?;
        let (counter, body) = rest.split_first_chunk::<COUNTER>().ok_or(CipherError::Short)?;
        let decrypt = |key: &LessSafeKey| {
            let mut plain = body.to_vec();
            let length = key.open_in_place(nonce(*counter), Aad::from(location), &mut plain).ok()?.len();
            plain.truncate(length);
            Some(plain)
        };
        let cached = self.opening_keys.lock().get(salt).cloned();
        if let Some(key) = cached {
            return decrypt(&key).ok_or(CipherError::Authentication);
        }
        for root in self.root_keys.read().iter() {
            let key = derive(root, salt)?;
            if let Some(plain) = decrypt(&key) {
                self.cache_key(*salt, key);
                return Ok(plain);
            }
        }
        Err(CipherError::Authentication)
    }

    fn cache_key(&self, salt: Salt, key: LessSafeKey) {
        let mut opening_keys = self.opening_keys.lock();
        if opening_keys.len() >= CACHED_KEYS {
            opening_keys.clear();
        }
        opening_keys.insert(salt, Arc::new(key));
    }
}

fn root_keys(key: &StoreKey) -> Vec<hkdf::Prk> {
    let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, b"swarmd raft store");
    key.ring().map(|key| salt.extract(key)).collect()
}

fn derive(root: &hkdf::Prk, salt: &Salt) -> Result<LessSafeKey, CipherError> {
    let info: [&[u8]; 2] = [b"records", salt];
    let okm = root.expand(&info, &AES_256_GCM).map_err(|_| CipherError::Authentication)?;
    Ok(LessSafeKey::new(UnboundKey::from(okm)))
}

fn nonce(counter: [u8; COUNTER]) -> Nonce {
    let mut bytes = [0; 12];
    let (_, low) = bytes.split_at_mut(4);
    low.copy_from_slice(&counter);
    Nonce::assume_unique_for_key(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use proptest::prelude::*;

    use super::*;

    fn cipher(key: u8) -> RecordCipher {
        RecordCipher::new(&StoreKey::new([key; 32])).unwrap()
    }

    proptest! {
        #[test]
        fn records_can_be_read_after_reopening(plain: Vec<u8>, location: Vec<u8>) {
            let sealed = cipher(1).seal(&location, &plain).unwrap();
            prop_assert_eq!(sealed.len(), plain.len() + OVERHEAD);
            prop_assert_eq!(cipher(1).open(&location, &sealed).unwrap(), plain);
        }

        #[test]
        fn any_flipped_bit_is_detected(plain: Vec<u8>, at: prop::sample::Index, bit in 0u8..8) {
            let cipher = cipher(1);
            let mut sealed = cipher.seal(b"here", &plain).unwrap();
            let at = at.index(sealed.len());
            sealed[at] ^= 1 << bit;
            prop_assert!(cipher.open(b"here", &sealed).is_err());
        }

        #[test]
        fn random_bytes_are_rejected_without_panic(bytes: Vec<u8>) {
            prop_assert!(cipher(1).open(b"", &bytes).is_err());
        }
    }

    #[test]
    fn after_a_key_change_old_records_open_while_the_old_key_is_kept() {
        let (old, fresh) = (StoreKey::new([1; 32]), [2; 32]);
        let cipher = RecordCipher::new(&old).unwrap();
        let before = cipher.seal(b"here", b"secret").unwrap();
        let both = old.succeeded_by(fresh);
        cipher.change_key(&both).unwrap();
        let after = cipher.seal(b"here", b"secret").unwrap();
        assert_eq!((cipher.has_current_salt(&before), cipher.has_current_salt(&after)), (false, true));
        for cipher in [&cipher, &RecordCipher::new(&both).unwrap()] {
            assert_eq!(cipher.open(b"here", &before).unwrap(), b"secret");
            assert_eq!(cipher.open(b"here", &after).unwrap(), b"secret");
        }
        cipher.change_key(&both.without_earlier_keys()).unwrap();
        for cipher in [&cipher, &RecordCipher::new(&both.without_earlier_keys()).unwrap()] {
            assert_eq!(cipher.open(b"here", &before), Err(CipherError::Authentication));
            assert_eq!(cipher.open(b"here", &after).unwrap(), b"secret");
        }
        assert_eq!(RecordCipher::new(&old).unwrap().open(b"here", &after), Err(CipherError::Authentication));
    }

    #[test]
    fn another_key_or_location_cannot_open_a_record() {
        let sealed = cipher(1).seal(b"log 7", b"secret").unwrap();
        assert_eq!(cipher(2).open(b"log 7", &sealed), Err(CipherError::Authentication));
        assert_eq!(cipher(1).open(b"log 8", &sealed), Err(CipherError::Authentication));
        assert!(!sealed.windows(6).any(|w| w == b"secret"));
    }

    #[test]
    fn salt_and_nonce_never_repeat() {
        let mut seen = HashSet::new();
        for _ in 0..50 {
            let cipher = cipher(1);
            for _ in 0..50 {
                let sealed = cipher.seal(b"", b"same").unwrap();
                assert!(seen.insert(sealed[..HEADER].to_vec()));
            }
        }
    }
}
