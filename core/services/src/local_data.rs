//! Judges the data that a task has in bind mounts and anonymous volumes. It goes by what the node has found, so a task whose node is
//! too old to look fails over at once.

use crate::databases::{is_data_directory, is_data_directory_by_path};
use alloc::string::String;
use swarm_model::{AnonymousVolume, Service, StoredSpec, Task};
use swarm_spec::path::from_root;
use swarm_spec::{ContainerSpec, DataKind, Mount, TaskTemplate, is_scratch};

/// The data that a task has on its node, apart from named volumes. The more important kind comes last.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum LocalData {
    /// Another host may have its own copy of a bind mount, and many anonymous volumes are caches. So these must still fail over.
    Dispensable,
    /// The path of a database, or of a directory that another node would create empty.
    Essential(String),
}

impl LocalData {
    /// `None` if the task has no such data, or its service does not need it. A task with named volumes follows those, as in a restore.
    pub fn of(service: &Service, task: &Task) -> Option<Self> {
        let found = &task.status.data;
        let has_files = !found.local_binds.is_empty() || !found.written_volumes().is_empty();
        if !has_files || service.spec.mode.is_job() || service.spec.leaves_volumes || !task.volumes.is_empty()
        {
            return None;
        }
        let own = service.spec_of(task.version).map(|spec| container(spec)).unwrap_or_default();
        let current = container(&service.spec);
        let binds = own.mounts.iter().filter(|mount| found.local_binds.contains(&from_root(&mount.target)));
        let of_binds = binds.filter_map(|bind| Self::of_bind(bind, &own, &current));
        let of_volumes =
            found.written_volumes().iter().filter_map(|volume| Self::of_volume(volume, &own, &current));
        of_binds.chain(of_volumes).max()
    }

    fn of_bind(bind: &Mount, own: &ContainerSpec, current: &ContainerSpec) -> Option<Self> {
        current.mounts.iter().find(|mount| mount.source == bind.source && mount.may_keep_data())?;
        let is_essential = bind.bind.create_mountpoint || is_data_directory(own, &from_root(&bind.target));
        Some(if is_essential { Self::Essential(bind.source.clone()) } else { Self::Dispensable })
    }

    fn of_volume(volume: &AnonymousVolume, own: &ContainerSpec, current: &ContainerSpec) -> Option<Self> {
        let target = &volume.target;
        let mut covers = current.mounts.iter().filter(|mount| from_root(&mount.target) == *target);
        let is_covered = covers.any(|mount| mount.data_kind() != Some(DataKind::AnonymousVolume));
        if is_scratch(target) || is_covered || current.renewal() > own.renewal() {
            return None;
        }
        Some(if is_data_directory_by_path(own, target) {
            Self::Essential(target.clone())
        } else {
            Self::Dispensable
        })
    }
}

fn container(spec: &StoredSpec) -> ContainerSpec {
    TaskTemplate::parse(&spec.template).unwrap_or_default().container
}
