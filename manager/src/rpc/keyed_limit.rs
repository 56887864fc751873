//! Limits concurrent work for each key, such as a caller, a node or a blob.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::Semaphore;

/// Allows `PERMITS` holders at a time for each key.
pub struct KeyedLimit<K, const PERMITS: usize>(Mutex<BTreeMap<K, Weak<Semaphore>>>);

impl<K, const PERMITS: usize> Default for KeyedLimit<K, PERMITS> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, const PERMITS: usize> KeyedLimit<K, PERMITS> {
    /// Acquire owned permits from the result: they keep the count alive.
    pub fn of(&self, key: K) -> Arc<Semaphore> {
        let mut by_key = self.0.lock();
        if let Some(semaphore) = by_key.get(&key).and_then(Weak::upgrade) {
            return semaphore;
        }
        by_key.retain(|_, semaphore| semaphore.strong_count() > 0);
        let semaphore = Arc::new(Semaphore::new(PERMITS));
        by_key.insert(key, Arc::downgrade(&semaphore));
        semaphore
    }
}

/// I18
#[cfg(test)]
#[test]
fn each_key_has_its_own_limit_and_unused_keys_are_forgotten() {
    let limit = KeyedLimit::<u8, 2>::default();
    let enter = |key| limit.of(key).try_acquire_owned().ok();
    let held = [enter(1).unwrap(), enter(1).unwrap()];
    assert!(enter(1).is_none() && enter(2).is_some());
    drop(held);
    assert!(enter(1).is_some());
    assert_eq!(limit.0.lock().len(), 1);
}
