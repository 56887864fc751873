//! Volumes that stand in for the writable directories of a project, such as `./data`. They are ordinary local volumes. A deploy
//! recognizes them by their names, and a node by a label of the mount. See docs/development/design/project-files.md.

mod name;
mod ownership;

pub use name::{project_volume_name, project_volume_path};
pub use ownership::{ContainerUser, InitialDirectory, Ownership};

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_spec::path::components;
use swarm_spec::{Mount, MountType, TaskTemplate};

/// The label of a project volume's mount. Its value lists the volume's [`InitialDirectory`]s as JSON.
pub const PROJECT_VOLUME_LABEL: &str = "swarm.project-directory";

/// What a node prepares for one mount, because an engine would do that only for a bind mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProjectVolumeMount {
    pub volume: String,
    /// The contents of a new volume, each after its parent.
    pub initial: Vec<InitialDirectory>,
    /// The directories that must exist, as paths in the volume.
    pub needed: Vec<String>,
    /// The directories in which the container must be able to write.
    pub writable: Vec<String>,
}

impl ProjectVolumeMount {
    pub fn of_task(task: &TaskTemplate) -> Vec<Self> {
        let mounts = &task.container.mounts;
        mounts.iter().filter_map(|mount| Self::of_mount(mount, mounts)).collect()
    }

    fn of_mount(mount: &Mount, all: &[Mount]) -> Option<Self> {
        let label = mount.volume.labels.get(PROJECT_VOLUME_LABEL)?;
        if mount.kind != Some(MountType::Volume) || mount.source.is_empty() || mount.source.contains("{{") {
            return None;
        }
        let initial = InitialDirectory::from_label(label);
        let subpath = components(&mount.volume.subpath).join("/");
        // The engine cannot create a mount point in a read-only mount.
        let other_volumes = all.iter().filter(|other| other.volume.labels.contains_key(PROJECT_VOLUME_LABEL));
        let mount_points = other_volumes.filter_map(|other| path_below(&mount.target, &other.target));
        let needed = mount_points.map(|path| components(&format!("{subpath}/{path}")).join("/")).collect();
        let paths = initial.iter().map(|directory| directory.path.clone());
        let below = paths.filter(|path| path_below(&subpath, path).is_some_and(|rest| !rest.is_empty()));
        let writable = [subpath.clone()].into_iter().chain(below).filter(|_| !mount.read_only).collect();
        Some(Self { volume: mount.source.clone(), initial, needed, writable })
    }
}

/// The way from `directory` to `path`, which is empty if they are the same.
fn path_below(directory: &str, path: &str) -> Option<String> {
    Some(components(path).strip_prefix(components(directory).as_slice())?.join("/"))
}

#[cfg(test)]
#[test]
fn mount_needs_its_subpath_and_the_mount_points_below_it() {
    let initial = ["", "a", "a/b", "c"].map(|path| InitialDirectory {
        path: path.into(),
        ownership: Ownership::OF_ENGINE,
        is_clients: true,
    });
    let mount = |subpath: &str, target: &str, read_only| {
        let mut mount =
            Mount { kind: Some(MountType::Volume), source: "v".into(), read_only, ..Mount::default() };
        mount.target = target.into();
        mount.volume.subpath = subpath.into();
        mount.volume.labels.insert(PROJECT_VOLUME_LABEL.into(), InitialDirectory::to_label(&initial));
        mount
    };
    let mut task = TaskTemplate::default();
    task.container.mounts = [mount("c", "/x", true), mount("../a", "/x/y/z", false), Mount::default()].into();
    let [outer, inner] = ProjectVolumeMount::of_task(&task).try_into().unwrap();
    assert_eq!(outer.needed, ["c", "c/y/z"]);
    assert!(outer.writable.is_empty());
    assert_eq!(inner.needed, ["a"]);
    assert_eq!(inner.writable, ["a", "a/b"]);
    assert_eq!(inner.initial, initial);
}
