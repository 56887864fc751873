//! A node's record of the anonymous volumes of its slots, and the choice among them.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{AnonymousVolume, AssignedTask, ServiceId, TaskId, VolumeNotice, VolumeNoticeKind};

/// A path in the containers of a slot. It has the service's ID, because another stack may get the name later.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SlotPath {
    pub service: ServiceId,
    pub slot: u32,
    pub target: String,
}

impl SlotPath {
    pub fn new(task: &AssignedTask, target: String) -> Self {
        Self { service: task.service, slot: task.slot, target }
    }
}

/// A task's need for a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeClaim {
    pub path: SlotPath,
    pub task: TaskId,
    /// For operators, who may ask after the service was removed.
    #[serde(default)]
    pub service_name: String,
    /// The engine's ID.
    pub image: String,
    /// See `swarm_spec::RENEWAL_LABEL`.
    pub renewal: u64,
}

impl VolumeClaim {
    pub fn new(task: &AssignedTask, target: String, image: String, renewal: u64) -> Self {
        let path = SlotPath::new(task, target);
        Self { path, task: task.id, service_name: task.service_name.to_string(), image, renewal }
    }
}

/// Whose container mounts the volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claimant {
    Task,
    /// A step of the task's hook.
    Step {
        starts_first: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotVolume {
    pub name: String,
    /// Has the image that filled the volume, and the last task that got it.
    pub claim: VolumeClaim,
    pub role: VolumeRole,
    /// The container for which the engine made it, and with which the engine would delete it.
    pub made_for: Option<String>,
    /// For the status of the task.
    pub notices: Vec<VolumeNotice>,
    /// `None` until the node has looked at what its last task left. Only for reports: a deletion looks again.
    pub has_data: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeRole {
    /// The slot's next container gets its data. During a start-first update, a path has two.
    Current,
    /// Made for a hook. It takes the place of the volume `after` when the hook's task starts.
    Prepared { after: String },
    /// The slot has continued without its data.
    LeftBehind,
    /// It is still being filled, its data was handed on, or it was renewed.
    Disposable,
}

/// How a container gets the data of the slot's current volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover {
    /// It mounts that volume.
    Whole,
    /// It gets its own image's files, and those that were added to that volume.
    AddedFiles,
    /// It starts without the data, on request.
    Renewed,
    /// It starts without the data, because another task has that volume.
    InUse,
}

impl SlotVolume {
    pub fn new(name: String, claim: VolumeClaim, role: VolumeRole) -> Self {
        Self { name, claim, role, made_for: None, notices: Vec::new(), has_data: None }
    }

    pub fn notice(&self, kind: VolumeNoticeKind) -> VolumeNotice {
        VolumeNotice { kind, target: self.claim.path.target.clone(), volume: self.name.clone() }
    }

    /// `live`: the tasks that may start a container.
    pub fn handover(&self, claim: &VolumeClaim, claimant: Claimant, live: &BTreeSet<TaskId>) -> Handover {
        // A step runs beside the old task, as it does on a named volume.
        let may_share = self.claim.task == claim.task || claimant == Claimant::Step { starts_first: false };
        // A restart must not depend on the disk space and the time for a handover that has already failed.
        let has_tried = self.claim.task == claim.task
            && self.notices.iter().any(|notice| notice.kind == VolumeNoticeKind::HidesImage);
        if claim.renewal > self.claim.renewal {
            Handover::Renewed
        } else if live.contains(&self.claim.task) && !may_share {
            Handover::InUse
        } else if claim.image == self.claim.image || has_tried {
            Handover::Whole
        } else {
            Handover::AddedFiles
        }
    }
}

/// Oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotVolumes {
    volumes: Vec<SlotVolume>,
}

impl SlotVolumes {
    pub fn iter(&self) -> impl Iterator<Item = &SlotVolume> {
        self.volumes.iter()
    }

    pub fn get(&self, name: &str) -> Option<&SlotVolume> {
        self.iter().find(|volume| volume.name == name)
    }

    fn current_at(&self, path: &SlotPath) -> impl Iterator<Item = &SlotVolume> {
        self.iter().filter(move |volume| volume.role == VolumeRole::Current && volume.claim.path == *path)
    }

    /// The volume whose data the task should get: its own, or that of a live task, or the oldest.
    pub fn current(&self, claim: &VolumeClaim, live: &BTreeSet<TaskId>) -> Option<&SlotVolume> {
        self.current_at(&claim.path)
            .min_by_key(|volume| (volume.claim.task != claim.task, !live.contains(&volume.claim.task)))
    }

    /// The volume that the task's hook has got in place of `current`.
    pub fn prepared(&self, task: TaskId, current: &SlotVolume) -> Option<&SlotVolume> {
        let role = VolumeRole::Prepared { after: current.name.clone() };
        self.iter().find(|volume| volume.role == role && volume.claim.task == task)
    }

    /// True if the engine would delete a recorded volume together with this container.
    pub fn has_volume_made_for(&self, container: &str) -> bool {
        self.iter().any(|volume| volume.made_for.as_deref() == Some(container))
    }

    pub fn notices(&self, task: TaskId) -> Vec<VolumeNotice> {
        self.iter()
            .filter(|volume| volume.claim.task == task)
            .flat_map(|volume| volume.notices.clone())
            .collect()
    }

    /// The slot's volumes that the task has not got, newest first: those that were left behind, and those at paths where its container
    /// has no anonymous volume.
    pub fn missed_by(&self, task: &AssignedTask, mounted: &[AnonymousVolume]) -> Vec<&SlotVolume> {
        let is_unmounted = |path: &SlotPath| mounted.iter().all(|other| other.target != path.target);
        self.volumes
            .iter()
            .rev()
            .filter(|volume| volume.claim.path.service == task.service && volume.claim.path.slot == task.slot)
            .filter(|volume| {
                volume.role == VolumeRole::LeftBehind
                    || (volume.role == VolumeRole::Current && is_unmounted(&volume.claim.path))
            })
            .collect()
    }

    /// The volumes that stay only because of their data, newest first.
    pub fn kept(&self) -> impl Iterator<Item = &SlotVolume> {
        self.volumes
            .iter()
            .rev()
            .filter(|volume| volume.has_data == Some(true) && volume.role != VolumeRole::Disposable)
    }

    pub fn note_data(&mut self, name: &str, has_data: bool) {
        if let Some(volume) = self.volumes.iter_mut().find(|volume| volume.name == name) {
            volume.has_data = Some(has_data);
        }
    }

    pub fn put(&mut self, volume: SlotVolume) {
        match self.volumes.iter_mut().find(|known| known.name == volume.name) {
            Some(known) => *known = volume,
            None => self.volumes.push(volume),
        }
    }

    pub fn forget(&mut self, name: &str) {
        self.volumes.retain(|volume| volume.name != name);
    }

    /// Records the volumes of containers that were created without this record. `found` has those of the newest container first.
    pub fn adopt(&mut self, mut found: Vec<SlotVolume>, live: &BTreeSet<TaskId>) {
        found.sort_by_key(|volume| !live.contains(&volume.claim.task));
        for volume in found {
            let is_latest =
                live.contains(&volume.claim.task) || self.current_at(&volume.claim.path).next().is_none();
            if is_latest && self.get(&volume.name).is_none() {
                self.volumes.push(volume);
            }
        }
    }

    /// Where two tasks of a slot have had a volume each, the slot continues with that of the task that outlives the other.
    pub fn settle(&mut self, live: &BTreeSet<TaskId>) {
        let current = self.volumes.iter_mut().filter(|volume| volume.role == VolumeRole::Current);
        let (used, unused): (Vec<_>, Vec<_>) = current.partition(|volume| live.contains(&volume.claim.task));
        for volume in unused {
            if let Some(survivor) = used.iter().find(|other| other.claim.path == volume.claim.path) {
                let is_renewed = survivor.claim.renewal > volume.claim.renewal;
                volume.role = if is_renewed { VolumeRole::Disposable } else { VolumeRole::LeftBehind };
            }
        }
    }
}
