//! Keeps the tasks of a locked manager in the runtime directory, which is in memory. Its disk has them without their specs and error details, which
//! often contain passwords. So its containers still restart after a restart of the daemon, but after a restart of the host they wait until
//! the manager is unlocked.

use prost::Message;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use swarm_model::{AssignedTask, NodeAssignment, TaskId, TaskStatus};
use swarm_proto::{AssignmentDecoder, AssignmentEncoder, v1};

type Tasks = BTreeMap<TaskId, AssignedTask>;

pub(super) struct SavedTaskSpecs {
    path: PathBuf,
    written: Option<Tasks>,
}

impl SavedTaskSpecs {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, written: None }
    }

    /// Completes the tasks that were read from disk without their specs. They stay as they are if this file cannot be read.
    pub(super) fn restore(&self, tasks: &mut Tasks) {
        for (id, with_spec) in self.read().unwrap_or_default() {
            if let Some(task) = tasks.get_mut(&id).filter(|task| task.template.is_empty()) {
                *task = with_spec;
            }
        }
    }

    fn read(&self) -> Option<Tasks> {
        let message = v1::CompleteAssignment::decode(std::fs::read(&self.path).ok()?.as_slice()).ok()?;
        Some(AssignmentDecoder::default().complete(message).ok()?.tasks)
    }

    /// Writes the tasks if they have changed.
    pub(super) fn save(&mut self, tasks: Tasks) -> io::Result<()> {
        if self.written.as_ref() != Some(&tasks) {
            let assigned = NodeAssignment { tasks, ..NodeAssignment::default() };
            let mut message = AssignmentEncoder::default().complete(&assigned);
            message.tasks.iter_mut().for_each(|task| task.registry_login.clear());
            swarm_os::write_atomically(&self.path, &message.encode_to_vec(), 0o600)?;
            self.written = Some(assigned.tasks);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self) -> io::Result<()> {
        self.written = None;
        match std::fs::remove_file(&self.path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

/// Removes what a locked manager's disk must not have.
pub(super) fn strip(task: &mut v1::AssignedTask) {
    task.template.clear();
    task.service_labels.clear();
    if let Some(status) = &mut task.status {
        *status = (&TaskStatus::from(status.clone()).without_details()).into();
    }
}
