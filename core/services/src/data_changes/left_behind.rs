//! Finds the data that a service, or the one that replaces it, no longer has at the same path.

use super::{ServiceFate, Storage, Usage};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_spec::{DataKind, Mount, ServiceSpec};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftBehind {
    pub service: String,
    pub storage: Storage,
    /// The mount that seems to take its place, with the name of its service.
    pub successor: Option<(String, Storage)>,
    /// Set if the image's `VOLUME` hides a part of this named volume, which another service takes over as if it had the data.
    pub hides: Option<Storage>,
}

impl LeftBehind {
    /// True if the successor has the same files at another path.
    pub fn is_moved(&self) -> bool {
        self.successor.as_ref().is_some_and(|(_, new)| new.continues(&self.storage))
    }
}

pub(super) fn find(usage: &Usage<'_>, all: &[Usage<'_>]) -> Vec<LeftBehind> {
    // A service that has left the files may have been renamed to any other.
    let heirs = match usage.service.fate {
        ServiceFate::Deployed(_) => core::slice::from_ref(usage),
        ServiceFate::Orphaned | ServiceFate::Pruned => all,
        ServiceFate::Inactive => return Vec::new(),
    };
    let mut found = Vec::new();
    for storage in dropped(usage) {
        if heirs.iter().flat_map(added).any(|new| is_same_mount(new, &storage)) {
            continue;
        }
        let successor = successor(usage, &storage, heirs);
        let hides = hidden_volume(usage, &storage, heirs).filter(|_| successor.is_none()).cloned();
        if successor.is_some() || hides.is_some() || is_abandoned(usage, &storage, all) {
            found.push(LeftBehind { service: usage.service.name.into(), storage, successor, hides });
        }
    }
    found
}

fn hidden_volume<'u>(usage: &'u Usage<'_>, old: &Storage, heirs: &[Usage<'_>]) -> Option<&'u Storage> {
    if usage.service.before?.task.container.mounts.iter().any(|mount| old.is_at(&mount.target)) {
        return None;
    }
    let mut above = usage.before.iter().filter(|named| old.is_below(&named.target));
    above.find(|named| heirs.iter().flat_map(added).any(|new| is_same_mount(new, named)))
}

fn is_same_mount(new: &Storage, old: &Storage) -> bool {
    new.continues(old) && new.is_at(&old.target)
}

fn added<'u>(usage: &'u Usage<'_>) -> impl Iterator<Item = &'u Storage> {
    usage.after.iter().filter(|new| !usage.before.iter().any(|old| is_same_mount(new, old)))
}

fn dropped(usage: &Usage<'_>) -> Vec<Storage> {
    let service = usage.service;
    let named = usage.before.iter().filter(|old| old.is_writable || old.kind == DataKind::LocalVolume);
    let named = named.filter(|old| !usage.after.iter().any(|new| is_same_mount(new, old)));
    let specs = service.before.zip(service.after());
    let is_kept = |old: &Storage| specs.is_some_and(|(before, after)| keeps_anonymous(before, after, old));
    let anonymous = service.anonymous_volumes.iter().copied().map(Storage::anonymous);
    named.cloned().chain(anonymous.filter(|old| !is_kept(old))).collect()
}

fn keeps_anonymous(before: &ServiceSpec, after: &ServiceSpec, volume: &Storage) -> bool {
    let kind_in = |spec: &ServiceSpec| {
        spec.task.container.mounts.iter().find(|mount| volume.is_at(&mount.target)).map(Mount::data_kind)
    };
    // Another mode makes it another service. Without a mount in either spec, the image declares the volume.
    before.mode.name() == after.mode.name()
        && (kind_in(after) == kind_in(before) || kind_in(after) == Some(Some(DataKind::AnonymousVolume)))
}

/// A new mount at the same path, or else of the same files, or else any of the same service. A service with the same image comes first.
fn successor(usage: &Usage<'_>, old: &Storage, heirs: &[Usage<'_>]) -> Option<(String, Storage)> {
    let image = |spec: &ServiceSpec| swarm_spec::image::repository(&spec.task.container.image);
    let mut mounts = Vec::from_iter(heirs.iter().flat_map(|heir| added(heir).map(|new| (heir.service, new))));
    mounts.sort_by_key(|(heir, _)| heir.after().map(image) != usage.service.before.map(image));
    let (heir, new) = (mounts.iter().find(|(_, new)| new.is_at(&old.target)))
        .or_else(|| mounts.iter().find(|(_, new)| new.continues(old)))
        .or_else(|| mounts.iter().find(|(heir, new)| heir.name == usage.service.name && new.is_writable))?;
    Some((heir.name.into(), Storage::clone(new)))
}

/// False if the data of a service that has left the files remains in use.
fn is_abandoned(usage: &Usage<'_>, old: &Storage, all: &[Usage<'_>]) -> bool {
    let is_mounted = all.iter().flat_map(|other| &other.after).any(|new| new.continues(old));
    match usage.service.fate {
        ServiceFate::Deployed(_) => true,
        ServiceFate::Pruned => !is_mounted,
        // An orphan keeps its data, but a new service may be meant to replace it.
        ServiceFate::Orphaned => !is_mounted && all.iter().any(|other| other.service.before.is_none()),
        ServiceFate::Inactive => false,
    }
}
