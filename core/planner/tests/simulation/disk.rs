//! The local volumes of a host, guarded by the real `SeenData`.

use std::collections::BTreeMap;
use swarm_model::{AssignedTask, MissingData};
use swarm_services::{DirectoryId, FoundVolume, GuardedVolume, SeenData};

#[derive(Default)]
pub struct Disk {
    volumes: BTreeMap<&'static str, FoundVolume>,
    seen: SeenData,
    directories: u64,
}

impl Disk {
    pub fn has_files(&self, name: &str) -> bool {
        matches!(self.volumes.get(name), Some(FoundVolume::WithFiles(_)))
    }

    /// A node runs this check before it prepares a task or creates a container.
    pub fn check(&self, task: &AssignedTask, name: &str) -> Result<(), MissingData> {
        let expected_as = task.expected_volumes.iter().find(|expected| *expected == name).cloned();
        let found = self.volumes.get(name).copied().unwrap_or(FoundVolume::Missing);
        self.seen.check_volume(&GuardedVolume { name: name.into(), expected_as }, found)
    }

    /// A container or an import writes to the volume. The engine creates it if it is missing.
    pub fn write(&mut self, name: &'static str) {
        let directory = match self.volumes.get(name) {
            Some(FoundVolume::Empty(directory) | FoundVolume::WithFiles(directory)) => *directory,
            _ => self.new_directory(),
        };
        self.volumes.insert(name, FoundVolume::WithFiles(directory));
        self.seen.note_volume(name, FoundVolume::WithFiles(directory));
    }

    /// `is_recreated`: somebody has created an empty volume with its name.
    pub fn lose(&mut self, name: &'static str, is_recreated: bool) {
        if self.volumes.remove(name).is_some() && is_recreated {
            let directory = self.new_directory();
            self.volumes.insert(name, FoundVolume::Empty(directory));
        }
    }

    fn new_directory(&mut self) -> DirectoryId {
        self.directories += 1;
        DirectoryId { inode: self.directories, born_ms: None }
    }
}
