//! Finds the paths at which a container has anonymous volumes, and mounts the chosen volumes there.

use super::{Claimant, SlotVolume};
use crate::container::{ContainerRequest, Host, RequestError, expanded_mounts};
use crate::placeholders::INHERITED_SLOT_LABEL;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use serde_json::{Value, json};
use swarm_model::{AnonymousVolume, AssignedTask, JobOrigin, VolumeNotice, VolumeNoticeKind};
use swarm_spec::path::from_root;
use swarm_spec::{DataKind, Field, Mount, MountType, Style};

/// On the job of a step whose task will start while its predecessor runs.
pub(crate) const STARTS_FIRST_LABEL: &str = "swarm.step-of.starts-first";
/// On an anonymous volume, with the name of its service, so that an operator can prune those of one service.
const VOLUME_OF_LABEL: &str = "swarm.anonymous-volume-of";

/// A writable volume without a source.
#[derive(Debug, Clone)]
pub struct AnonymousMount(Mount);

impl AnonymousMount {
    /// As the engine reports it.
    pub fn target(&self) -> String {
        from_root(&self.0.target)
    }

    /// Describes a container whose creation makes `volume`, and fills it from its image.
    pub fn seed_request(&self, SlotVolume { name, claim, .. }: &SlotVolume) -> Value {
        let mut labeled = self.clone();
        labeled.0.volume.labels.insert(VOLUME_OF_LABEL.into(), claim.service_name.clone());
        let host = json!({ "NetworkMode": "none", "Mounts": [labeled.with_source(name)] });
        json!({ "Image": claim.image, "Entrypoint": ["never-started"], "HostConfig": host })
    }

    fn with_source(&self, volume: &str) -> Value {
        Mount { source: volume.into(), ..self.0.clone() }.write(Style::Minimal)
    }
}

impl ContainerRequest {
    pub fn mount_volume(&mut self, mount: &AnonymousMount, volume: &str) {
        let Some(Value::Object(host)) = self.body.get_mut("HostConfig") else { return };
        let Value::Array(mounts) = host.entry("Mounts").or_insert(Value::Array(vec![])) else { return };
        mounts.retain(|other| other.get("Target").and_then(Value::as_str) != Some(&mount.0.target));
        mounts.push(mount.with_source(volume));
    }
}

/// `of_image`: the paths of the image's `VOLUME` instructions.
pub fn anonymous_mounts<'i>(
    task: &AssignedTask,
    host: &Host,
    of_image: impl Iterator<Item = &'i str>,
) -> Result<Vec<AnonymousMount>, RequestError> {
    let mut mounts = mounts_by_target(task, host)?;
    // The engine accepts a relative path only from an image.
    for target in of_image.filter(|path| path.starts_with('/')).map(from_root) {
        let mount = Mount { kind: Some(MountType::Volume), target: target.clone(), ..Mount::default() };
        mounts.entry(target).or_insert(mount);
    }
    mounts.retain(|_, mount| {
        mount.kind == Some(MountType::Volume) && mount.source.is_empty() && !mount.read_only
    });
    Ok(mounts.into_values().map(AnonymousMount).collect())
}

/// A notice for each of a container's `volumes` that only its image declares, and that covers a part of a named volume.
pub fn hidden_volumes(task: &AssignedTask, host: &Host, volumes: &[AnonymousVolume]) -> Vec<VolumeNotice> {
    let mounts = mounts_by_target(task, host).unwrap_or_default();
    let mut notices = Vec::new();
    for AnonymousVolume { target, .. } in volumes.iter().filter(|volume| !mounts.contains_key(&volume.target))
    {
        let nearest_above = mounts.iter().rfind(|(path, _)| target.starts_with(&format!("{path}/")));
        if let Some((_, mount)) = nearest_above
            && matches!(mount.data_kind(), Some(DataKind::LocalVolume | DataKind::SharedVolume))
            && !mount.source.is_empty()
        {
            let kind = VolumeNoticeKind::HidesVolume;
            notices.push(VolumeNotice { kind, target: target.clone(), volume: mount.source.clone() });
        }
    }
    notices
}

/// The held task whose volumes a hook's step gets. `None` for the task of any other job.
pub fn task_after_step<'t>(
    step: &AssignedTask,
    mut on_node: impl Iterator<Item = &'t AssignedTask>,
) -> Option<(AssignedTask, Claimant)> {
    let service = JobOrigin::of_step(&step.service_labels)?.service;
    let slot = step.service_labels.get(INHERITED_SLOT_LABEL)?;
    let is_in_slot = |task: &AssignedTask| task.slot == 0 || task.slot.to_string() == *slot;
    let held =
        on_node.find(|task| task.service == service && task.wanted && task.is_held && is_in_slot(task))?;
    let starts_first = step.service_labels.contains_key(STARTS_FIRST_LABEL);
    Some((held.clone(), Claimant::Step { starts_first }))
}

fn mounts_by_target(task: &AssignedTask, host: &Host) -> Result<BTreeMap<String, Mount>, RequestError> {
    Ok(expanded_mounts(task, host)?.into_iter().map(|(_, mount)| (from_root(&mount.target), mount)).collect())
}
