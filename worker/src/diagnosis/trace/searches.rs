//! The searches for packets that this host does for the traces of other hosts. A search ends when its result is asked for, or after a
//! while.

use super::entry::EntryWatch;
use super::observer::Observer;
use crate::concurrency::background::BackgroundTasks;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Each search keeps a few sockets open, so their number is limited.
const MAX_SEARCHES: usize = 8;
/// Longer than a trace waits for its packets.
const ENDS_AFTER: Duration = Duration::from_secs(15);

/// By the number that the asking host has chosen.
#[derive(Default)]
pub(crate) struct TraceSearches(Mutex<BTreeMap<u64, Search>>);

pub(super) enum Search {
    Packets(Box<Observer>),
    Entry(Box<EntryWatch>),
}

impl TraceSearches {
    /// Keeps a search. Returns false if there are too many.
    pub(super) fn put(self: &Arc<Self>, tasks: &BackgroundTasks, id: u64, search: Search) -> bool {
        {
            let mut held = self.0.lock();
            if held.len() >= MAX_SEARCHES && !held.contains_key(&id) {
                return false;
            }
            held.insert(id, search);
        }
        let (searches, stop) = (self.clone(), tasks.stop.clone());
        tasks.spawn(async move {
            stop.run_until_cancelled(tokio::time::sleep(ENDS_AFTER)).await;
            // Dropping the search closes its sockets.
            drop(searches.take(id));
        });
        true
    }

    pub(super) fn take(&self, id: u64) -> Option<Search> {
        self.0.lock().remove(&id)
    }
}
