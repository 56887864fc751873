//! Keeps the record of the slots' anonymous volumes, and the baseline of each. Functions that return an `io::Result` block.

use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};
use swarm_os::write_atomically;
use swarm_services::{Baseline, SlotVolumes};

const RECORD_FILE: &str = "record";

pub(crate) struct SlotVolumeRecord {
    directory: PathBuf,
    volumes: Mutex<Arc<SlotVolumes>>,
    /// Held during a change.
    writing: Mutex<()>,
}

impl SlotVolumeRecord {
    /// A damaged file counts as a missing one. The volumes are then adopted from the containers.
    pub(crate) fn load(directory: PathBuf) -> Arc<Self> {
        let bytes = fs::read(directory.join(RECORD_FILE)).unwrap_or_default();
        let volumes = Arc::new(serde_json::from_slice(&bytes).unwrap_or_default());
        Arc::new(Self { directory, volumes: Mutex::new(volumes), writing: Mutex::new(()) })
    }

    pub(crate) fn read(&self) -> Arc<SlotVolumes> {
        self.volumes.lock().clone()
    }

    /// Takes effect only once it is on disk, because an outdated record could have a volume with data as disposable.
    pub(crate) fn change(&self, change: impl FnOnce(&mut SlotVolumes)) -> io::Result<()> {
        let _writing = self.writing.lock();
        let before = self.read();
        let mut volumes = SlotVolumes::clone(&before);
        change(&mut volumes);
        if volumes != *before {
            self.write(RECORD_FILE, &serde_json::to_vec(&volumes)?)?;
            *self.volumes.lock() = Arc::new(volumes);
        }
        Ok(())
    }

    pub(crate) fn baseline(&self, volume: &str) -> io::Result<Baseline> {
        Ok(serde_json::from_slice(&fs::read(self.directory.join(volume))?)?)
    }

    pub(crate) fn set_baseline(&self, volume: &str, baseline: &Baseline) -> io::Result<()> {
        self.write(volume, &serde_json::to_vec(baseline)?)
    }

    /// Records an empty baseline. False if the volume has one already.
    pub(crate) fn begin_baseline(&self, volume: &str) -> io::Result<bool> {
        if self.directory.join(volume).try_exists()? {
            return Ok(false);
        }
        self.set_baseline(volume, &Baseline::default()).map(|()| true)
    }

    pub(crate) fn forget(&self, volume: &str) -> io::Result<()> {
        match fs::remove_file(self.directory.join(volume)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
            _ => self.change(|volumes| volumes.forget(volume)),
        }
    }

    fn write(&self, name: &str, contents: &[u8]) -> io::Result<()> {
        fs::create_dir_all(&self.directory)?;
        write_atomically(&self.directory.join(name), contents, 0o600)
    }
}
