//! Judges the data that a task has in bind mounts and anonymous volumes. It goes by what the node has found, so a task whose node is
//! too old to look fails over at once.

use crate::databases::{is_data_directory, is_redis_directory};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{LocalBind, Service, StoredSpec, Task};
use swarm_spec::path::from_root;
use swarm_spec::{ContainerSpec, DataKind, TaskTemplate, is_scratch};

/// The fingerprints of a node's directories, by their paths.
pub type Fingerprints = BTreeMap<String, u64>;

/// The importance of the files in one mount. The more important kind comes last.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum LocalData {
    /// Another host may have its own version of a bind mount, and many anonymous volumes are caches. So these must still fail over.
    Dispensable,
    /// The path of a database, or of a directory that another node would create empty.
    Essential(String),
}

/// The files that a task has on its node, and that its service needs. A task with named volumes has none, because it follows those.
#[derive(Default)]
pub struct LocalFiles(Vec<MountFiles>);

struct MountFiles {
    data: LocalData,
    /// The host's path and its fingerprint, if a copy could stand in.
    original: Option<(String, u64)>,
}

impl LocalFiles {
    pub fn of(service: &Service, task: &Task) -> Self {
        let found = &task.status.data;
        let has_files = !found.local_binds.is_empty() || !found.written_volumes().is_empty();
        if !has_files || service.spec.mode.is_job() || service.spec.leaves_volumes || !task.volumes.is_empty()
        {
            return Self::default();
        }
        let own = service.spec_of(task.version).map(|spec| container(spec)).unwrap_or_default();
        let current = container(&service.spec);
        let of_binds = found.local_binds.iter().filter_map(|bind| MountFiles::of_bind(bind, &own, &current));
        let targets = found.written_volumes().iter().map(|volume| &volume.target);
        let changed = targets.filter(|target| !found.unchanged_paths.contains(target));
        let of_volumes = changed.filter_map(|target| MountFiles::of_volume(target, &own, &current));
        Self(of_binds.chain(of_volumes).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn are_essential(&self) -> bool {
        self.0.iter().any(|files| matches!(files.data, LocalData::Essential(_)))
    }

    /// The host's paths at which other nodes could have copies.
    pub fn comparable_paths(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|files| Some(files.original.as_ref()?.0.clone()))
    }

    pub fn has_copy_in(&self, node: &Fingerprints) -> bool {
        self.0.iter().any(|files| files.has_copy_in(node))
    }

    /// The most important of the files that the node lacks.
    pub fn missing_from(&self, node: &Fingerprints) -> Option<LocalData> {
        self.0.iter().filter(|files| !files.has_copy_in(node)).map(|files| &files.data).max().cloned()
    }
}

impl MountFiles {
    fn of_bind(bind: &LocalBind, own: &ContainerSpec, current: &ContainerSpec) -> Option<Self> {
        let mount = own.mounts.iter().find(|mount| from_root(&mount.target) == bind.target)?;
        let source = &mount.source;
        current.mounts.iter().find(|mount| mount.source == *source && mount.may_keep_data())?;
        let is_essential = mount.bind.create_mountpoint || is_data_directory(own, &bind.target);
        Some(Self {
            data: if is_essential { LocalData::Essential(source.clone()) } else { LocalData::Dispensable },
            original: bind.fingerprint.map(|fingerprint| (source.clone(), fingerprint)),
        })
    }

    fn of_volume(target: &str, own: &ContainerSpec, current: &ContainerSpec) -> Option<Self> {
        let mut covers = current.mounts.iter().filter(|mount| from_root(&mount.target) == target);
        let is_covered = covers.any(|mount| mount.data_kind() != Some(DataKind::AnonymousVolume));
        // Redis is a cache unless somebody has given it storage.
        let is_cache = is_scratch(target) || is_redis_directory(own, target);
        if is_cache || is_covered || current.renewal() > own.renewal() {
            return None;
        }
        let is_essential = is_data_directory(own, target);
        let data = if is_essential { LocalData::Essential(target.into()) } else { LocalData::Dispensable };
        Some(Self { data, original: None })
    }

    fn has_copy_in(&self, node: &Fingerprints) -> bool {
        self.original.as_ref().is_some_and(|(path, fingerprint)| node.get(path) == Some(fingerprint))
    }
}

fn container(spec: &StoredSpec) -> ContainerSpec {
    TaskTemplate::parse(&spec.template).unwrap_or_default().container
}
