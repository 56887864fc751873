//! Decides whether the data that a task had on this node is still there. An engine creates a missing volume or directory without a word,
//! and a database then starts empty.

use crate::container::{Host, RequestError, expanded_mounts};
use crate::databases::is_data_directory;
use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{AssignedTask, JobOrigin, MissingData, ServiceId, is_derived_job, volume_name};
use swarm_spec::path::from_root;
use swarm_spec::{BindCopy, DataKind, Mount, TaskTemplate};

/// The label of a service whose tasks may move to nodes that do not have their local volumes.
pub const LEAVES_VOLUMES: &str = "swarm.leave-volumes";

/// The volumes and paths that a node remembers. Those that were seen least recently make room.
const MAX_SEEN: usize = 4096;

/// The mounts of a task whose absence its node can notice.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GuardedMounts {
    pub volumes: Vec<GuardedVolume>,
    pub binds: Vec<GuardedBind>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuardedVolume {
    /// The engine's name for it.
    pub name: String,
    /// The volume's name in the cluster's records. `None` unless the volume has had data on this node.
    pub expected_as: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuardedBind {
    pub path: String,
    /// True if the engine creates the path when it is missing.
    pub is_created: bool,
    pub is_writable: bool,
    /// The path in the container. `None` unless [`Mount::may_keep_data`].
    pub data_target: Option<String>,
    /// True if the task could continue on another node that has the same files. A database could not, because a comparison
    /// may miss its last writes.
    pub may_have_copies: bool,
    /// The files as they were at the last deploy.
    pub deployed_copy: Option<BindCopy>,
}

/// What a node has at the source of a bind mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FoundSource {
    Missing,
    /// Only directories, such as those that an engine creates for missing sources.
    WithoutFiles,
    /// Or the node cannot tell.
    WithFiles,
}

impl GuardedMounts {
    pub fn of_task(task: &AssignedTask, host: &Host) -> Result<Self, RequestError> {
        let mut guarded = Self::default();
        let container = TaskTemplate::parse(&task.template)?.container;
        let copies = BindCopy::read_all(&task.service_labels, &container.mounts);
        let can_move = !task.is_job && task.slot != 0;
        for (given, expanded) in expanded_mounts(task, host)? {
            if given.is_storage_bind() {
                let (is_created, is_writable) = (given.bind.create_mountpoint, !given.read_only);
                let data_target = given.may_keep_data().then(|| from_root(&given.target));
                guarded.binds.push(GuardedBind {
                    path: expanded.source,
                    is_created,
                    is_writable,
                    data_target,
                    may_have_copies: can_move && !is_data_directory(&container, &from_root(&given.target)),
                    deployed_copy: copies.iter().find(|copy| copy.is_of(&given)).cloned(),
                });
            } else {
                guarded.volumes.extend(guarded_volume(task, &given, expanded.source));
            }
        }
        Ok(guarded)
    }
}

fn guarded_volume(task: &AssignedTask, given: &Mount, name: String) -> Option<GuardedVolume> {
    // The files of a volume with options are elsewhere, so creating it again loses nothing.
    if given.data_kind() != Some(DataKind::LocalVolume) || !given.volume.driver.options.is_empty() {
        return None;
    }
    let recorded = volume_name(&given.source, &task.service_name, task.service, task.slot)?;
    // The slots of a job count from 0 in the engine's names and from 1 in records, so a record may be about another volume.
    let is_same_volume = recorded == name || recorded.contains("{{");
    let is_expected = is_same_volume && task.expected_volumes.contains(&recorded);
    Some(GuardedVolume { name, expected_as: is_expected.then_some(recorded) })
}

/// Tells a directory from a later one at the same path. File systems reuse inode numbers, and some record no time of birth.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryId {
    pub inode: u64,
    pub born_ms: Option<u64>,
}

/// The result of looking up a volume in the node's engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FoundVolume {
    Missing,
    Empty(DirectoryId),
    WithFiles(DirectoryId),
    /// It exists, but the node cannot look into it.
    Opaque,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Seen {
    /// The directory in which a volume has had files.
    Volume(String, DirectoryId),
    /// A service has had a container while this path existed.
    Bind(ServiceId, String),
}

/// The data that tasks have had on this node. It outlives the tasks, whose history the managers trim.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenData(VecDeque<Seen>);

impl SeenData {
    /// Accepts what was found as the volume of this name. Returns true if that changes what is known.
    pub fn note_volume(&mut self, volume: &str, found: FoundVolume) -> bool {
        let before = self.directory_of(volume);
        let with_files = match found {
            FoundVolume::WithFiles(directory) => Some(directory),
            FoundVolume::Empty(directory) => before.filter(|before| *before == directory),
            FoundVolume::Missing | FoundVolume::Opaque => None,
        };
        self.remove(|seen| matches!(seen, Seen::Volume(name, _) if name == volume));
        if let Some(directory) = with_files {
            self.push(Seen::Volume(volume.to_string(), directory));
        }
        with_files != before
    }

    /// Call this when the task has a container and the path exists. Returns true if that is new.
    pub fn note_bind(&mut self, task: &AssignedTask, bind: &GuardedBind) -> bool {
        // No later task mounts these paths.
        if is_derived_job(&task.service_labels) || bind.path.contains(task.id.as_str()) {
            return false;
        }
        let entry = Seen::Bind(task.service, bind.path.clone());
        let was_known = self.remove(|seen| *seen == entry);
        self.push(entry);
        !was_known
    }

    /// An empty volume passes if it is the directory that had the files: then a container has deleted them.
    pub fn check_volume(&self, volume: &GuardedVolume, found: FoundVolume) -> Result<(), MissingData> {
        let is_lost = match found {
            FoundVolume::Missing => true,
            FoundVolume::Empty(directory) => {
                self.directory_of(&volume.name).is_some_and(|had| had != directory)
            }
            FoundVolume::WithFiles(_) | FoundVolume::Opaque => false,
        };
        match &volume.expected_as {
            Some(name) if is_lost => Err(MissingData::Volume(name.clone())),
            Some(_) | None => Ok(()),
        }
    }

    /// True if the task has to wait while the path is missing, because a share may not be mounted yet. A read-only path that the engine
    /// does not create fails the start instead, so that another node is tried.
    pub fn awaits(&self, task: &AssignedTask, bind: &GuardedBind) -> bool {
        (bind.is_created || bind.is_writable) && self.0.contains(&Seen::Bind(task.service, bind.path.clone()))
    }

    /// True if the container gets the [`GuardedBind::deployed_copy`], if there is one. A directory that the service has had on this node
    /// was emptied on purpose, or is a share that is not mounted yet.
    pub fn needs_copy(&self, task: &AssignedTask, bind: &GuardedBind, found: FoundSource) -> bool {
        let service = JobOrigin::of(&task.service_labels).map_or(task.service, |origin| origin.service);
        match found {
            FoundSource::Missing => !self.awaits(task, bind),
            FoundSource::WithoutFiles => !self.0.contains(&Seen::Bind(service, bind.path.clone())),
            FoundSource::WithFiles => false,
        }
    }

    fn directory_of(&self, volume: &str) -> Option<DirectoryId> {
        self.0.iter().find_map(|seen| match seen {
            Seen::Volume(name, directory) if name == volume => Some(*directory),
            Seen::Volume(..) | Seen::Bind(..) => None,
        })
    }

    fn remove(&mut self, matches: impl Fn(&Seen) -> bool) -> bool {
        self.0.iter().position(matches).and_then(|index| self.0.remove(index)).is_some()
    }

    fn push(&mut self, seen: Seen) {
        if self.0.len() >= MAX_SEEN {
            self.0.pop_front();
        }
        self.0.push_back(seen);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::tests::host;
    use crate::testing::task;
    use alloc::{format, vec};

    fn with_mount(mount: &str) -> (AssignedTask, GuardedMounts) {
        let template = format!(r#"{{"ContainerSpec": {{"Mounts": [{{"Target": "/data", {mount}}}]}}}}"#);
        let task = AssignedTask { expected_volumes: vec!["data".into()], ..task(&template) };
        let guarded = GuardedMounts::of_task(&task, &host()).unwrap();
        (task, guarded)
    }

    #[test]
    fn only_a_replica_that_is_no_database_may_continue_on_a_copy() {
        let (site, _) = with_mount(r#""Type": "bind", "Source": "/srv""#);
        let site = AssignedTask { slot: 1, ..site };
        let database =
            AssignedTask { template: site.template.replace("/data", "/data/db").into(), ..site.clone() };
        let job = AssignedTask { is_job: true, ..site.clone() };
        let global = AssignedTask { slot: 0, ..site.clone() };
        let guarded =
            [site, database, job, global].map(|task| GuardedMounts::of_task(&task, &host()).unwrap());
        assert_eq!(guarded.map(|mounts| mounts.binds[0].may_have_copies), [true, false, false, false]);
    }

    #[test]
    fn expected_volume_must_exist_and_not_be_a_new_empty_directory() {
        let [first, second] = [1, 2].map(|born_ms| DirectoryId { inode: 7, born_ms: Some(born_ms) });
        let expected = with_mount(r#""Type": "volume", "Source": "data""#).1.volumes.remove(0);
        let mut seen = SeenData::default();
        assert_eq!(seen.check_volume(&expected, FoundVolume::Empty(second)), Ok(()), "it never had files");
        seen.note_volume("data", FoundVolume::WithFiles(first));
        let findings = [
            FoundVolume::Missing,
            FoundVolume::Empty(second),
            FoundVolume::Empty(first),
            FoundVolume::WithFiles(second),
        ];
        assert_eq!(
            findings.map(|found| seen.check_volume(&expected, found).is_ok()),
            [false, false, true, true]
        );
        seen.note_volume("data", FoundVolume::Missing);
        assert_eq!(seen.check_volume(&expected, FoundVolume::Empty(second)), Ok(()), "the loss was accepted");
        let new = with_mount(r#""Type": "volume", "Source": "new""#).1.volumes.remove(0);
        assert_eq!(seen.check_volume(&new, FoundVolume::Missing), Ok(()));
    }

    #[test]
    fn volume_with_its_files_elsewhere_may_be_created_again() {
        let device = r#""VolumeOptions": {"DriverConfig": {"Options": {"o": "bind", "device": "/srv"}}}"#;
        assert_eq!(with_mount(&format!(r#""Type": "volume", "Source": "data", {device}"#)).1.volumes, []);
    }

    #[test]
    fn copy_stands_in_for_no_files_that_the_node_has_or_awaits() {
        let found = [FoundSource::Missing, FoundSource::WithoutFiles, FoundSource::WithFiles];
        for (is_created, once_seen) in [(true, [false, false, false]), (false, [true, false, false])] {
            let options = format!(r#""ReadOnly": true, "BindOptions": {{"CreateMountpoint": {is_created}}}"#);
            let (task, guarded) = with_mount(&format!(r#""Type": "bind", "Source": "/srv/conf", {options}"#));
            let bind = &guarded.binds[0];
            let mut seen = SeenData::default();
            assert_eq!(found.map(|found| seen.needs_copy(&task, bind, found)), [true, true, false]);
            seen.note_bind(&task, bind);
            assert_eq!(found.map(|found| seen.needs_copy(&task, bind, found)), once_seen);
        }
    }

    #[test]
    fn bind_path_is_awaited_only_after_the_first_start_of_its_service() {
        let (task, guarded) = with_mount(r#""Type": "bind", "Source": "/mnt/share/db""#);
        let (mut seen, bind) = (SeenData::default(), &guarded.binds[0]);
        assert!(!seen.awaits(&task, bind));
        assert_eq!([seen.note_bind(&task, bind), seen.note_bind(&task, bind)], [true, false]);
        assert!(seen.awaits(&task, bind));
        assert!(!seen.awaits(&AssignedTask { service: ServiceId::from_random([99; 16]), ..task }, bind));
    }
}
