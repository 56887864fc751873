//! A list in which an item replaces an earlier one with the same key, in logarithmic time.

use std::collections::BTreeMap;

/// Items in the order in which their keys first appeared.
pub struct Keyed<T> {
    /// A slot is `None` only while `add` combines its item.
    items: Vec<Option<T>>,
    indexes: BTreeMap<String, usize>,
}

/// Keeps the last item for each key.
pub fn keyed<T>(items: Vec<T>, key: impl Fn(&T) -> String) -> Keyed<T> {
    let mut all = Keyed { items: Vec::new(), indexes: BTreeMap::new() };
    for item in items {
        all.add(key(&item), item, |_, later| later);
    }
    all
}

impl<T> Keyed<T> {
    /// Appends `item`. If the key exists, its item is replaced by `combine(existing, item)` instead.
    pub fn add(&mut self, key: String, item: T, combine: impl FnOnce(T, T) -> T) {
        let index = *self.indexes.entry(key).or_insert(self.items.len());
        match self.items.get_mut(index) {
            Some(slot) => *slot = slot.take().map(|known| combine(known, item)),
            None => self.items.push(Some(item)),
        }
    }

    pub fn into_vec(self) -> Vec<T> {
        self.items.into_iter().flatten().collect()
    }
}
