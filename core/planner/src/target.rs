//! A slot on its way to a version.

use crate::budget::Stage;
use crate::classify::{Replacement, SlotTasks};
use crate::slots::{ServiceView, SlotView};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Revision, StoredSpec, Task, TaskId};

pub struct Target<'v, 'a> {
    pub slot: &'v SlotView<'a>,
    pub version: Revision,
    pub spec: &'a StoredSpec,
    pub tasks: SlotTasks<'a>,
    pub stage: Stage,
    /// True if the slot may get a held task, but must not start it or stop another one for it.
    pub awaits_hook: bool,
    /// True if the hook runs on the node of this slot's held task. Other slots may hold one too, only to get the image.
    pub hosts_hook: bool,
}

impl<'v, 'a> Target<'v, 'a> {
    /// `adopted` as in [`SlotTasks::classify`]. `None` if the version is gone.
    pub fn new(
        view: &ServiceView<'a>,
        slot: &'v SlotView<'a>,
        version: Revision,
        adopted: &BTreeSet<TaskId>,
    ) -> Option<Self> {
        let (service, tasks) = (view.service, SlotTasks::classify(view, slot, version, adopted));
        let awaits_hook = service.gates.awaiting_hook.contains(&service.container_of(version));
        Some(Self {
            slot,
            version,
            spec: service.spec_of(version)?,
            tasks,
            stage: Stage::Idle,
            awaits_hook,
            hosts_hook: false,
        })
    }

    /// The tasks whose place a new one takes.
    pub fn replaces(&self) -> Vec<&'a Task> {
        let old = self.tasks.old.map(|(task, _)| task);
        old.iter().chain(&self.tasks.stopping).chain(&self.tasks.superseded).copied().collect()
    }

    /// The old task, if it has to be replaced for this reason.
    pub fn old_if(&self, reason: Replacement) -> Option<&'a Task> {
        self.tasks.old.filter(|(_, why)| *why == reason).map(|(task, _)| task)
    }

    /// The local volumes of a new task.
    pub fn volumes(&self, view: &ServiceView<'_>) -> Vec<String> {
        view.service.volumes_of(self.version, self.slot.id.number())
    }
}
