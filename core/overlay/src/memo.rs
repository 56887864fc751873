//! Keeps derived values together with what they were derived from, so that a change on a host with many sandboxes
//! derives only the ports that it concerns.

use crate::PortName;
use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::sync::Arc;

/// Values by port, each with its input.
#[derive(Debug)]
pub(crate) struct Memo<I, V>(BTreeMap<PortName, Derived<I, V>>);

#[derive(Debug)]
struct Derived<I, V> {
    input: I,
    value: Arc<V>,
    /// True if it was asked for since the last call of `forget_unused`.
    is_used: bool,
}

impl<I: Eq, V: Eq> Memo<I, V> {
    /// Derives the value, unless the last value of this port had the same input. An equal value keeps its `Arc`, so that it need
    /// not be compared again.
    pub(crate) fn get(&mut self, port: PortName, input: I, derive: impl FnOnce(&I) -> V) -> Arc<V> {
        match self.0.entry(port) {
            Entry::Vacant(entry) => {
                let value = Arc::new(derive(&input));
                entry.insert(Derived { value, input, is_used: true }).value.clone()
            }
            Entry::Occupied(entry) => {
                let held = entry.into_mut();
                if held.input != input {
                    let value = derive(&input);
                    if *held.value != value {
                        held.value = Arc::new(value);
                    }
                    held.input = input;
                }
                held.is_used = true;
                held.value.clone()
            }
        }
    }

    /// Drops the values that nobody has asked for since the last call, and marks the others as unused.
    pub(crate) fn forget_unused(&mut self) {
        self.0.retain(|_, held| held.is_used);
        for held in self.0.values_mut() {
            held.is_used = false;
        }
    }
}

impl<I, V> Default for Memo<I, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}
