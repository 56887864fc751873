//! Finds the services that mount the same storage, without a look at all others.
//!
//! This index reads the specs, and releases may differ in how they do that. So only the scheduler uses it, and `apply` never does.

use alloc::collections::BTreeSet;
use alloc::collections::btree_map::{BTreeMap, Entry};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Service, ServiceId, StoredSpec, is_derived_job, stack_name};
use swarm_spec::SharedMounts;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    MountsVolume,
    ReadsDirectory,
    WritesDirectory,
    IsInStack,
    FindsPeersInStack,
}

/// With the name of the volume or the stack, or the path.
type Key = (Use, String);

/// No empty sets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MountIndex(BTreeMap<Key, BTreeSet<ServiceId>>);

impl MountIndex {
    pub fn add(&mut self, service: &Service) {
        for key in keys(&service.spec) {
            self.0.entry(key).or_default().insert(service.id);
        }
    }

    pub fn remove(&mut self, service: &Service) {
        for key in keys(&service.spec) {
            let Entry::Occupied(mut users) = self.0.entry(key) else { continue };
            users.get_mut().remove(&service.id);
            if users.get().is_empty() {
                users.remove();
            }
        }
    }

    pub fn replace(&mut self, before: Option<&Service>, after: &Service) {
        if before.is_none_or(|before| !Arc::ptr_eq(&before.spec, &after.spec)) {
            before.into_iter().for_each(|before| self.remove(before));
            self.add(after);
        }
    }

    /// The services that these mounts of a service in `stack` may link it to. May repeat a service.
    pub fn candidates<'s>(
        &'s self,
        mounts: &SharedMounts,
        stack: Option<&str>,
    ) -> impl Iterator<Item = &'s ServiceId> + use<'s> {
        let mut keys = Vec::from_iter(mounts.volumes.iter().map(|name| (Use::MountsVolume, name.clone())));
        for directory in &mounts.directories {
            keys.extend(self.overlapping(Use::WritesDirectory, &directory.path));
            if directory.is_writable {
                keys.extend(self.overlapping(Use::ReadsDirectory, &directory.path));
            }
        }
        let peers = if mounts.finds_peers { Use::IsInStack } else { Use::FindsPeersInStack };
        keys.extend(stack.map(|stack| (peers, stack.into())));
        keys.into_iter().filter_map(|key| self.0.get(&key)).flatten()
    }

    pub fn peer_finders(&self, stack: &str) -> impl Iterator<Item = &ServiceId> + use<'_> {
        self.0.get(&(Use::FindsPeersInStack, stack.into())).into_iter().flatten()
    }

    /// The keys of a directory, and of those above and below it.
    fn overlapping(&self, kind: Use, path: &str) -> Vec<Key> {
        let above = path.match_indices('/').filter_map(|(end, _)| path.get(..end)).chain([path]);
        // `0` is the character after the slash.
        let below = self.0.range((kind, format!("{path}/"))..(kind, format!("{path}0")));
        above.map(|path| (kind, path.into())).chain(below.map(|(key, _)| key.clone())).collect()
    }
}

fn keys(spec: &StoredSpec) -> Vec<Key> {
    let Some(mounts) = SharedMounts::of(spec).filter(|_| !is_derived_job(&spec.labels)) else {
        return Vec::new();
    };
    let mut keys = Vec::from_iter(mounts.volumes.into_iter().map(|name| (Use::MountsVolume, name)));
    for directory in mounts.directories {
        keys.push((
            if directory.is_writable { Use::WritesDirectory } else { Use::ReadsDirectory },
            directory.path,
        ));
    }
    if let Some(stack) = stack_name(&spec.labels) {
        keys.push((Use::IsInStack, stack.into()));
        keys.extend(mounts.finds_peers.then(|| (Use::FindsPeersInStack, stack.into())));
    }
    keys
}
