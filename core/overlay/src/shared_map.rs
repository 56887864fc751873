//! A sorted map whose copies share what is equal in them. For tables with an entry for each endpoint.
//!
//! Every change of an assignment leads to a new desired state, which is then compared with the previous one. With this
//! map, neither copying nor comparing takes much longer on a larger network. The entries are in chunks. A change copies
//! one chunk and the list of chunks, and a comparison skips the chunks that both maps share.
//!
//! The crate `imbl` has such a map, but needs the standard library. `rpds` does not, but compares whole maps.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

/// The maximum number of entries in a chunk. With 100,000 entries, the list of chunks is about as long as a chunk.
/// Tests use small chunks, so that few entries fill several.
const MAX_CHUNK: usize = if cfg!(test) { 4 } else { 512 };

type Chunk<K, V> = Arc<Vec<(K, V)>>;
type Entries<'a, K, V> = Vec<(&'a K, &'a V)>;

#[derive(Clone)]
pub struct SharedMap<K, V> {
    /// None of them is empty.
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// The entries, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).map(|(key, value)| (key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    pub fn get(&self, key: &K) -> Option<&V> {
        let chunk = self.chunks.get(self.chunk_for(key))?;
        chunk.get(find(chunk, key).ok()?).map(|(_, value)| value)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// The number of the only chunk that can contain this key.
    fn chunk_for(&self, key: &K) -> usize {
        let begins_before = |chunk: &Chunk<K, V>| chunk.first().is_some_and(|(first, _)| first <= key);
        self.chunks.partition_point(begins_before).saturating_sub(1)
    }

    /// Returns the entries that `want` lacks, and those that are new or different in `want`.
    pub fn difference<'a>(&'a self, want: &'a Self) -> (Entries<'a, K, V>, Entries<'a, K, V>)
    where
        V: PartialEq,
    {
        let (mut gone, mut missing) = (Vec::new(), Vec::new());
        if Arc::ptr_eq(&self.chunks, &want.chunks) {
            return (gone, missing);
        }
        let (mut held, mut wanted) = (Cursor::new(self), Cursor::new(want));
        loop {
            if held.skip_shared(&mut wanted) {
                continue;
            }
            let order = match (held.peek(), wanted.peek()) {
                (None, None) => return (gone, missing),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((held_key, _)), Some((wanted_key, _))) => held_key.cmp(wanted_key),
            };
            match order {
                Ordering::Less => gone.extend(held.take()),
                Ordering::Greater => missing.extend(wanted.take()),
                Ordering::Equal => {
                    if let (Some((_, old)), Some((key, new))) = (held.take(), wanted.take())
                        && old != new
                    {
                        missing.push((key, new));
                    }
                }
            }
        }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub fn insert(&mut self, key: K, value: V) {
        let number = self.chunk_for(&key);
        let chunks = Arc::make_mut(&mut self.chunks);
        let Some(chunk) = chunks.get_mut(number).map(Arc::make_mut) else {
            // Only an empty map has no chunk for a key.
            chunks.push(Arc::new(Vec::from([(key, value)])));
            self.len = 1;
            return;
        };
        match find(chunk, &key) {
            Ok(at) => {
                if let Some((_, held)) = chunk.get_mut(at) {
                    *held = value;
                }
            }
            Err(at) => {
                chunk.insert(at, (key, value));
                self.len += 1;
                if chunk.len() > MAX_CHUNK {
                    let upper = chunk.split_off(MAX_CHUNK / 2);
                    chunks.insert(number + 1, Arc::new(upper));
                }
            }
        }
    }

    pub fn remove(&mut self, key: &K) {
        let number = self.chunk_for(key);
        let Some(at) = self.chunks.get(number).and_then(|chunk| find(chunk, key).ok()) else { return };
        let chunks = Arc::make_mut(&mut self.chunks);
        if let Some(chunk) = chunks.get_mut(number).map(Arc::make_mut) {
            chunk.remove(at);
            self.len -= 1;
            if chunk.is_empty() {
                chunks.remove(number);
            }
        }
    }
}

/// The position of a key in a chunk, or the one where it belongs.
fn find<K: Ord, V>(chunk: &[(K, V)], key: &K) -> Result<usize, usize> {
    chunk.binary_search_by(|(held, _)| held.cmp(key))
}

/// A position in a map.
struct Cursor<'a, K, V> {
    chunks: &'a [Chunk<K, V>],
    /// The next entry of the first chunk.
    at: usize,
}

impl<'a, K, V> Cursor<'a, K, V> {
    fn new(map: &'a SharedMap<K, V>) -> Self {
        Self { chunks: &map.chunks, at: 0 }
    }

    fn peek(&self) -> Option<&'a (K, V)> {
        self.chunks.first()?.get(self.at)
    }

    fn take(&mut self) -> Option<(&'a K, &'a V)> {
        let (chunk, rest) = self.chunks.split_first()?;
        let (key, value) = chunk.get(self.at)?;
        self.at += 1;
        if self.at == chunk.len() {
            *self = Self { chunks: rest, at: 0 };
        }
        Some((key, value))
    }

    /// If both are at the beginning of a chunk that they share, skips it in both and returns true.
    fn skip_shared(&mut self, other: &mut Self) -> bool {
        let at_chunk_start = self.at == 0 && other.at == 0;
        match (self.chunks.split_first(), other.chunks.split_first()) {
            (Some((chunk, rest)), Some((other_chunk, other_rest)))
                if at_chunk_start && Arc::ptr_eq(chunk, other_chunk) =>
            {
                self.chunks = rest;
                other.chunks = other_rest;
                true
            }
            _ => false,
        }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.difference(other) == (Vec::new(), Vec::new())
    }
}

impl<K: Ord, V: Eq> Eq for SharedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Of several values for one key, the last one is kept.
impl<K: Ord, V> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let sorted: BTreeMap<K, V> = entries.into_iter().collect();
        let len = sorted.len();
        let mut rest = sorted.into_iter();
        // The chunks are half full, so that the next insertions do not split them.
        let chunks = core::iter::from_fn(|| {
            let chunk: Vec<(K, V)> = rest.by_ref().take(MAX_CHUNK / 2).collect();
            (!chunk.is_empty()).then(|| Arc::new(chunk))
        });
        Self { chunks: Arc::new(chunks.collect()), len }
    }
}

impl<K: Ord + Clone, V: Clone> Extend<(K, V)> for SharedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        entries.into_iter().for_each(|(key, value)| self.insert(key, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    type Model = BTreeMap<u8, u8>;

    fn change(map: &mut SharedMap<u8, u8>, model: &mut Model, (key, value): (u8, Option<u8>)) {
        match value {
            Some(value) => {
                map.insert(key, value);
                model.insert(key, value);
            }
            None => {
                map.remove(&key);
                model.remove(&key);
            }
        }
    }

    fn check(map: &SharedMap<u8, u8>, model: &Model) {
        assert!(map.iter().eq(model.iter()), "{map:?} instead of {model:?}");
        assert_eq!(map.len(), model.len());
        assert!((0..=u8::MAX).all(|key| map.get(&key) == model.get(&key)));
        assert!(map.chunks.iter().all(|chunk| (1..=MAX_CHUNK).contains(&chunk.len())));
        assert_eq!(*map, model.iter().map(|(key, value)| (*key, *value)).collect());
    }

    proptest! {
        #[test]
        fn map_and_its_copy_equal_sorted_maps(
            first in vec((0u8..60, any::<u8>()), 0..60),
            before in vec((0u8..60, proptest::option::of(0u8..3)), 0..60),
            after in vec((0u8..60, proptest::option::of(0u8..3)), 0..20),
        ) {
            let (mut map, mut model): (SharedMap<u8, u8>, Model) =
                (first.iter().copied().collect(), first.into_iter().collect());
            before.into_iter().for_each(|one| change(&mut map, &mut model, one));
            let (copy, copied) = (map.clone(), model.clone());
            after.into_iter().for_each(|one| change(&mut map, &mut model, one));
            check(&map, &model);
            check(&copy, &copied);
            let (gone, missing) = copy.difference(&map);
            prop_assert!(gone.into_iter().eq(copied.iter().filter(|(key, _)| !model.contains_key(key))));
            prop_assert!(missing.into_iter().eq(model.iter().filter(|(key, value)| copied.get(key) != Some(*value))));
            prop_assert_eq!(copy == map, copied == model);
        }
    }

    #[test]
    fn change_copies_one_chunk() {
        let old: SharedMap<u8, u8> = (0..200).map(|key| (key, 0)).collect();
        let mut new = old.clone();
        new.insert(77, 1);
        let kept = new.chunks.iter().filter(|chunk| old.chunks.iter().any(|held| Arc::ptr_eq(held, chunk)));
        assert_eq!((kept.count(), new.chunks.len()), (99, 100));
    }
}
