//! Tracks the volumes whose contents are being replaced or deleted. No task starts on them.

use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct VolumeLocks(watch::Sender<BTreeSet<String>>);

pub(crate) struct VolumeLock {
    locked: watch::Sender<BTreeSet<String>>,
    name: String,
}

impl VolumeLocks {
    /// Blocking work outlives a canceled request, so it must hold a clone of the lock.
    pub(crate) async fn lock(&self, name: &str) -> Arc<VolumeLock> {
        let mut changes = self.watch();
        while !self.0.send_if_modified(|locked| locked.insert(name.to_owned())) {
            // This cannot fail while `self` has the sender.
            let _ = changes.changed().await;
        }
        Arc::new(VolumeLock { locked: self.0.clone(), name: name.to_owned() })
    }

    pub(crate) fn is_locked(&self, name: &str) -> bool {
        self.0.borrow().contains(name)
    }

    pub(crate) fn watch(&self) -> watch::Receiver<BTreeSet<String>> {
        self.0.subscribe()
    }
}

impl Drop for VolumeLock {
    fn drop(&mut self) {
        self.locked.send_if_modified(|locked| locked.remove(&self.name));
    }
}
