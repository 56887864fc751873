//! Keeps the record of the data that tasks have had on this node, in memory and on disk.

use crate::files::two_slots::TwoSlots;
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use swarm_services::SeenData;

pub(crate) struct SeenDataRecord {
    seen: Mutex<SeenData>,
    /// Held during a write. Lock it before `seen`.
    file: Mutex<TwoSlots>,
}

impl SeenDataRecord {
    /// A damaged file counts as a missing one.
    pub(crate) fn load(path: PathBuf) -> Arc<Self> {
        let (file, bytes) = TwoSlots::load(path.clone()).unwrap_or_else(|e| {
            tracing::warn!(
                "cannot read {}, so missing bind directories are created again: {e}",
                path.display()
            );
            (TwoSlots::new(path), None)
        });
        let seen = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        Arc::new(Self { seen: Mutex::new(seen), file: Mutex::new(file) })
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&SeenData) -> T) -> T {
        read(&self.seen.lock())
    }

    /// Writes the file in the background if `change` returns true.
    pub(crate) fn change(self: &Arc<Self>, change: impl FnOnce(&mut SeenData) -> bool) {
        if change(&mut self.seen.lock()) {
            let record = self.clone();
            tokio::task::spawn_blocking(move || record.write());
        }
    }

    fn write(&self) {
        let mut file = self.file.lock();
        let bytes = self.read(serde_json::to_vec).map_err(io::Error::from);
        if let Err(e) = bytes.and_then(|bytes| file.write(&bytes)) {
            tracing::warn!("cannot write {}: {e}", file.path().display());
        }
    }
}
