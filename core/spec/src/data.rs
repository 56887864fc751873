//! Defines which data a task has. Whatever stops, moves or removes tasks asks here.

use crate::path::from_root;
use crate::{ContainerSpec, Mount, MountType, ServiceSpec, TaskTemplate};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use swarm_model::{AnonymousVolume, UpdateOrder};

/// A container label with a number. A node replaces the anonymous volumes that it has made for a lower one, so neither a restart nor a
/// rollback renews them again.
pub const RENEWAL_LABEL: &str = "swarm.renew-anon-volumes";

/// With these values of the option `type`, the local driver mounts storage of other machines.
const NETWORK_FILE_SYSTEMS: [&str; 7] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "glusterfs"];
/// Several hosts can mount these too, but a volume of such a type counts as local.
const CLUSTER_FILE_SYSTEMS: [&str; 14] = [
    "virtiofs",
    "gfs2",
    "ocfs2",
    "lustre",
    "beegfs",
    "gpfs",
    "ceph-fuse",
    "sshfs",
    "juicefs",
    "seaweedfs",
    "mfs",
    "s3fs",
    "gcsfuse",
    "rclone",
];
/// These paths, and those below them, hold the host's interfaces and settings, or do not survive a reboot.
const SYSTEM_PATHS: [&str; 7] =
    ["/dev", "/proc", "/sys", "/run", "/var/run", "/etc/localtime", "/etc/timezone"];
/// By convention, a program can do without the files in a directory of such a name, or below such a path.
const SCRATCH_NAMES: [&str; 6] = ["log", "logs", "cache", ".cache", "tmp", "node_modules"];
const SCRATCH_PATHS: [&str; 2] = ["/var/log", "/var/cache"];
/// Tools fill these differently in each copy of a directory.
const TOOL_DIRECTORIES: [&str; 2] = [".git", "__pycache__"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataKind {
    /// A named or external volume on one node. The task stays with it.
    LocalVolume,
    /// Belongs to a slot on one node. It cannot be moved.
    AnonymousVolume,
    /// A writable directory of the host. It may be local, or a share that all nodes have mounted.
    BindMount,
    /// A writable volume on a network file system, or of a volume plugin.
    SharedVolume,
}

impl DataKind {
    /// True if a task on another node may not find this data.
    pub fn may_stay_behind(self) -> bool {
        matches!(self, Self::AnonymousVolume | Self::BindMount)
    }

    /// True if a task on another node may write to the same files.
    pub fn may_be_shared(self) -> bool {
        matches!(self, Self::BindMount | Self::SharedVolume)
    }
}

/// A place where a task keeps data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataMount {
    pub kind: DataKind,
    /// The volume or the host's path. Empty for an anonymous volume that its node has not reported.
    pub source: String,
    /// The path in the container.
    pub target: String,
}

impl fmt::Display for DataMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, source, target } = self;
        match kind {
            DataKind::LocalVolume | DataKind::SharedVolume => write!(f, "volume {source}"),
            DataKind::AnonymousVolume if source.is_empty() => write!(f, "the anonymous volume at {target}"),
            DataKind::AnonymousVolume => write!(f, "the anonymous volume {source} at {target}"),
            DataKind::BindMount => write!(f, "the bind mount {source}"),
        }
    }
}

impl From<&AnonymousVolume> for DataMount {
    fn from(AnonymousVolume { name, target }: &AnonymousVolume) -> Self {
        Self { kind: DataKind::AnonymousVolume, source: name.clone(), target: target.clone() }
    }
}

impl Mount {
    /// `None` if the mount holds none of the task's data. A local volume counts even if it is read-only, because only one node has it.
    pub fn data_kind(&self) -> Option<DataKind> {
        let driver = &self.volume.driver;
        let is_remote =
            driver.options.get("type").is_some_and(|kind| NETWORK_FILE_SYSTEMS.contains(&kind.as_str()));
        let is_local = matches!(driver.name.as_str(), "" | "local") && !is_remote;
        match self.kind {
            Some(MountType::Volume) if is_local && !self.source.is_empty() => Some(DataKind::LocalVolume),
            _ if self.read_only => None,
            Some(MountType::Volume) if is_local => Some(DataKind::AnonymousVolume),
            Some(MountType::Volume | MountType::Cluster) => Some(DataKind::SharedVolume),
            _ => self.is_storage_bind().then_some(DataKind::BindMount),
        }
    }

    /// True for a bind mount whose files may be worth a wait for their host.
    pub fn may_keep_data(&self) -> bool {
        self.data_kind() == Some(DataKind::BindMount) && !is_scratch(&self.target)
    }

    /// True for a bind mount of ordinary files, as opposed to a device, a socket or the kernel's file systems.
    pub fn is_storage_bind(&self) -> bool {
        let is_below = |path: &&str| is_within(&self.source, path);
        // Some distributions mount disks below `/run/media`.
        let is_system = SYSTEM_PATHS.iter().any(is_below) && !is_below(&"/run/media");
        let is_socket = self.source.rsplit_once('.').is_some_and(|(_, suffix)| suffix == "sock");
        matches!(self.kind, None | Some(MountType::Bind)) && !is_system && !is_socket
    }
}

/// True if other hosts can mount the same files. `kind`: as in the kernel's table of mounts, such as `nfs4` or `fuse.glusterfs`.
pub fn is_shared_file_system(kind: &str) -> bool {
    let name = kind.strip_prefix("fuse.").unwrap_or(kind);
    NETWORK_FILE_SYSTEMS.contains(&name) || CLUSTER_FILE_SYSTEMS.contains(&name)
}

/// True if this path in a container is for logs, caches or temporary files.
pub fn is_scratch(target: &str) -> bool {
    let path = from_root(target);
    SCRATCH_PATHS.iter().any(|directory| is_within(&path, directory))
        || path.rsplit('/').next().is_some_and(|name| SCRATCH_NAMES.contains(&name))
}

/// True if two copies of a bind mount may differ in a directory of this name.
pub fn may_differ_in_copies(name: &str) -> bool {
    SCRATCH_NAMES.contains(&name) || TOOL_DIRECTORIES.contains(&name)
}

/// True if `path` is `directory`, or lies below it.
pub fn is_within(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl ContainerSpec {
    /// The value of [`RENEWAL_LABEL`]; 0 without it.
    pub fn renewal(&self) -> u64 {
        self.labels.get(RENEWAL_LABEL).and_then(|number| number.parse().ok()).unwrap_or(0)
    }

    pub fn set_renewal(&mut self, renewal: u64) {
        match renewal {
            0 => self.labels.remove(RENEWAL_LABEL),
            _ => self.labels.insert(RENEWAL_LABEL.into(), renewal.to_string()),
        };
    }
}

impl TaskTemplate {
    /// All data of a task. `reported`: its anonymous volumes that have files, which include those that only the image declares.
    pub fn data(&self, reported: &[AnonymousVolume]) -> Vec<DataMount> {
        let mounts = self.container.mounts.iter();
        let declared = mounts.filter(|mount| reported.iter().all(|volume| volume.target != mount.target));
        declared.filter_map(data_mount).chain(reported.iter().map(DataMount::from)).collect()
    }

    /// True if it mounts data that its program can change. The volumes that only its image declares are not known here.
    pub fn has_writable_data(&self) -> bool {
        self.container.mounts.iter().any(|mount| !mount.read_only && mount.data_kind().is_some())
    }

    /// The data that a task on another node may not find, and which does not tie the task to its node.
    pub fn data_left_behind(&self, reported: &[AnonymousVolume]) -> Vec<DataMount> {
        self.data(reported).into_iter().filter(|data| data.kind.may_stay_behind()).collect()
    }

    /// The named volumes that exist only on the node where they were created.
    pub fn local_volumes(&self) -> Vec<String> {
        let local = self.data(&[]).into_iter().filter(|data| data.kind == DataKind::LocalVolume);
        local.map(|data| data.source).collect()
    }
}

fn data_mount(mount: &Mount) -> Option<DataMount> {
    Some(DataMount { kind: mount.data_kind()?, source: mount.source.clone(), target: mount.target.clone() })
}

impl ServiceSpec {
    /// True if a drain or a rebalance stops a task before its replacement starts.
    pub fn moves_stop_first(&self) -> bool {
        match self.update.order {
            Some(order) => order == UpdateOrder::StopFirst,
            None => self.task.data(&[]).iter().any(|data| data.kind.may_be_shared()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    fn service(mount: &str, update: &str) -> ServiceSpec {
        let task = format!(r#"{{"ContainerSpec": {{"Mounts": [{{"Target": "/data", {mount}}}]}}}}"#);
        ServiceSpec::parse(&format!(r#"{{"TaskTemplate": {task}, "UpdateConfig": {{{update}}}}}"#)).unwrap()
    }

    #[test]
    fn fuse_is_shared_only_if_its_program_is() {
        let kinds = ["nfs4", "fuse.glusterfs", "virtiofs", "fuse.mergerfs", "ext4"];
        assert_eq!(kinds.map(is_shared_file_system), [true, true, true, false, false]);
    }

    #[test]
    fn scratch_directory_is_known_by_its_last_name_or_its_parent() {
        let paths = ["/var/log/nginx", "/app/logs/", "/tmp", "/tmp/loki", "/kafka-logs", "/var/logbook"];
        assert_eq!(paths.map(is_scratch), [true, true, true, false, false, false]);
    }

    #[test]
    fn kind_of_data_decides_the_order_of_a_move() {
        let nfs = r#""Type": "volume", "Source": "v", "VolumeOptions": {"DriverConfig": {"Options": {"type": "nfs"}}}"#;
        for (mount, kind, stops_first) in [
            (r#""Type": "volume", "Source": "v", "ReadOnly": true"#, Some(DataKind::LocalVolume), false),
            (r#""Type": "volume""#, Some(DataKind::AnonymousVolume), false),
            (nfs, Some(DataKind::SharedVolume), true),
            (r#""Type": "bind", "Source": "/runners/a""#, Some(DataKind::BindMount), true),
            (r#""Source": "/run/media/nas""#, Some(DataKind::BindMount), true),
            (r#""Type": "bind", "Source": "/srv", "ReadOnly": true"#, None, false),
            (r#""Type": "bind", "Source": "/var/run/docker.sock""#, None, false),
            (r#""Type": "bind", "Source": "/etc/localtime""#, None, false),
            (r#""Type": "tmpfs""#, None, false),
        ] {
            let spec = service(mount, "");
            let found = spec.task.data(&[]).first().map(|data| data.kind);
            assert_eq!((found, spec.moves_stop_first()), (kind, stops_first), "{mount}");
        }
        assert!(!service(nfs, r#""Order": "start-first""#).moves_stop_first());
    }

    #[test]
    fn volume_of_the_image_counts_and_a_declared_one_counts_once() {
        let reported = ["/data", "/var/lib/db"]
            .map(|target| AnonymousVolume { name: "0a".into(), target: target.into() });
        let data = service(r#""Type": "volume""#, "").task.data_left_behind(&reported);
        assert_eq!(data, reported.each_ref().map(DataMount::from));
    }
}
