//! Keeps the record of this node's task containers in memory and on disk.

use crate::files::two_slots::TwoSlots;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{NodeId, TaskId};
use swarm_services::{ContainerRole, TaskContainers};
use tokio::sync::Notify;

/// After this time a task starts although the record is not on disk yet.
const WRITE_WAIT: Duration = Duration::from_secs(10);

pub(crate) struct ContainerRecord {
    pub(crate) node: NodeId,
    /// Notified when the engine has created any container.
    pub(crate) created: Notify,
    containers: Mutex<TaskContainers>,
    /// Held during a write. Lock it before `containers`.
    file: Mutex<RecordFile>,
}

struct RecordFile {
    slots: TwoSlots,
    /// The file's contents; `None` if there is no file.
    text: Option<String>,
}

impl ContainerRecord {
    /// A damaged file counts as a missing one.
    pub(crate) fn load(path: PathBuf, node: NodeId) -> Arc<Self> {
        let (slots, bytes) = TwoSlots::load(path.clone()).unwrap_or_else(|e| {
            tracing::warn!("cannot read {}, so task containers are recognized by name: {e}", path.display());
            (TwoSlots::new(path), None)
        });
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        let containers = text.as_deref().and_then(TaskContainers::parse).unwrap_or_default();
        Arc::new(Self {
            node,
            created: Notify::new(),
            containers: Mutex::new(containers),
            file: Mutex::new(RecordFile { slots, text }),
        })
    }

    /// The task to which the container with this full ID belongs. `None` for all other containers, whatever their labels and names.
    pub(crate) fn task_of(&self, container: &str) -> Option<TaskId> {
        self.find(container).map(|(task, _)| task)
    }

    pub(crate) fn find(&self, container: &str) -> Option<(TaskId, ContainerRole)> {
        self.containers.lock().find(container)
    }

    pub(crate) fn current(&self, task: TaskId) -> Option<String> {
        self.containers.lock().current(task).map(str::to_owned)
    }

    pub(crate) fn of_tasks(
        &self,
        is_wanted: impl Fn(TaskId) -> bool,
    ) -> Vec<(String, TaskId, ContainerRole)> {
        let containers = self.containers.lock();
        let wanted = containers.iter().filter(|(_, task, _)| is_wanted(*task));
        wanted.map(|(id, task, role)| (id.to_owned(), task, role)).collect()
    }

    pub(crate) fn has_abandoned_creation(&self, assigned: &BTreeSet<TaskId>) -> bool {
        self.containers.lock().has_abandoned_creation(assigned)
    }

    pub(crate) fn serial(&self) -> u64 {
        self.containers.lock().serial()
    }

    /// The next [`Self::save`] writes the change.
    pub(crate) fn change(&self, change: impl FnOnce(&mut TaskContainers)) {
        change(&mut self.containers.lock());
    }

    /// Returns when all changes are on disk. Tasks keep starting if the disk fails, so errors are only logged.
    pub(crate) async fn save(self: &Arc<Self>) {
        let record = self.clone();
        let writing = tokio::task::spawn_blocking(move || record.write());
        if tokio::time::timeout(WRITE_WAIT, writing).await.is_err() {
            tracing::warn!("the disk is slow to store the list of task containers");
        }
    }

    fn write(&self) {
        let mut file = self.file.lock();
        let text = self.containers.lock().to_string();
        if let Err(e) = file.write(text) {
            tracing::warn!("cannot write {}: {e}", file.slots.path().display());
            // With an outdated file, a restarted daemon would take its new containers for those of users, and start duplicates.
            let _ = std::fs::remove_file(file.slots.path());
        }
    }
}

impl RecordFile {
    /// When many tasks start, one write covers the changes of all that have waited for the lock.
    fn write(&mut self, text: String) -> io::Result<()> {
        if self.text.take().is_none_or(|written| written != text) {
            self.slots.write(text.as_bytes())?;
        }
        self.text = Some(text);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn record_survives_a_restart_and_replaces_a_damaged_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("task-containers");
        let load = || ContainerRecord::load(path.clone(), NodeId::from_random([1; 16]));
        std::fs::write(&path, "damaged").unwrap();
        let (record, task) = (load(), TaskId::from_random([2; 16]));
        record.change(|containers| containers.note_created(task, "a"));
        record.save().await;
        assert_eq!(["a", "b"].map(|id| load().task_of(id)), [Some(task), None]);
    }
}
