//! Keeps the record of the node's pulls in a file.

use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use swarm_services::PulledImages;

#[derive(Clone)]
pub(super) struct Record {
    pulled: Arc<Mutex<PulledImages>>,
    /// Locked while the file is written.
    file: Arc<Mutex<PathBuf>>,
}

impl Record {
    /// Without a readable file, all images on the host count as those of its users.
    pub(super) fn load(file: PathBuf) -> Self {
        let pulled = read_file(&file).unwrap_or_else(|e| {
            if e.kind() != io::ErrorKind::NotFound {
                tracing::warn!(
                    "cannot read {}, so images that were pulled so far are never removed: {e}",
                    file.display()
                );
            }
            PulledImages::default()
        });
        Self { pulled: Arc::new(Mutex::new(pulled)), file: Arc::new(Mutex::new(file)) }
    }

    pub(super) fn read<T>(&self, look: impl FnOnce(&PulledImages) -> T) -> T {
        look(&self.pulled.lock())
    }

    /// The change reaches the file at the next [`Self::save`].
    pub(super) fn change_in_memory<T>(&self, change: impl FnOnce(&mut PulledImages) -> T) -> T {
        change(&mut self.pulled.lock())
    }

    pub(super) async fn change(&self, change: impl FnOnce(&mut PulledImages)) {
        self.change_in_memory(change);
        self.save().await;
    }

    pub(super) async fn save(&self) {
        let record = self.clone();
        let saved = tokio::task::spawn_blocking(move || record.write_file()).await;
        if let Err(e) = saved.unwrap_or_else(|e| Err(e.into())) {
            tracing::warn!("cannot record which images this node has pulled: {e}");
        }
    }

    fn write_file(&self) -> io::Result<()> {
        let file = self.file.lock();
        let json = serde_json::to_vec(&*self.pulled.lock())?;
        swarm_os::write_atomically(&file, &json, 0o600)
    }
}

fn read_file(file: &Path) -> io::Result<PulledImages> {
    let written = file.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    let written_ms = u64::try_from(written.as_millis()).unwrap_or_default();
    Ok(PulledImages::parse(&std::fs::read_to_string(file)?, written_ms)?)
}
