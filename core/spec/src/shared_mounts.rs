//! Finds the mounts through which a service can depend on running beside another one.

use crate::path::from_root;
use crate::{ContainerSpec, DataKind, Mount, TaskTemplate, is_scratch, is_within};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Comparison, Constraint, NodeProperty, StoredSpec, has_read_socket};

const ENGINE_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];
/// Agents mount these to look at their host. They would link the agent to every service with a directory below them.
const HOST_VIEWS: [&str; 8] = ["/", "/etc", "/lib", "/tmp", "/usr", "/var", "/var/lib", "/var/log"];
const ENGINE_DIRECTORY: &str = "/var/lib/docker";
/// Every server has its own version of these paths and of those below them, or can do without their files.
const OF_EVERY_HOST: &str = "/bin /boot /etc/ca-certificates /etc/group /etc/hostname /etc/hosts /etc/machine-id /etc/os-release \
                             /etc/passwd /etc/pki/ca-trust /etc/resolv.conf /etc/ssl/certs /lib /lib64 /sbin /usr/bin /usr/lib \
                             /usr/libexec /usr/local/bin/docker /usr/sbin /usr/share/ca-certificates /usr/share/zoneinfo /var/cache \
                             /var/lib/containerd /var/lib/dbus /var/log";

/// Names with placeholders are left out, because they differ between services or tasks.
#[derive(Debug, Default)]
pub struct SharedMounts {
    /// Local volumes. One node has all of a volume, so subpaths and `read_only` make no difference.
    pub volumes: Vec<String>,
    pub directories: Vec<HostDirectory>,
    /// True if it lists containers through the Docker socket, and so sees only those on its node.
    pub finds_peers: bool,
    /// Only read if the service has access to its host.
    pub container: ContainerSpec,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostDirectory {
    /// In its shortest spelling.
    pub path: String,
    /// The path in the container.
    pub target: String,
    pub is_writable: bool,
}

impl SharedMounts {
    /// `None` for a service that is on every node, or that can do without its data.
    pub fn of(spec: &StoredSpec) -> Option<Self> {
        if spec.mode.is_global() || spec.leaves_volumes {
            return None;
        }
        let template = spec.has_host_rights.then(|| TaskTemplate::parse(&spec.template).ok());
        let container = template.flatten().unwrap_or_default().container;
        let directories = container.mounts.iter().filter_map(HostDirectory::of);
        Some(Self {
            volumes: spec.local_volumes.iter().filter(|name| !name.contains("{{")).cloned().collect(),
            directories: directories.filter(|directory| !directory.path.contains("{{")).collect(),
            finds_peers: container.has_engine_socket() && !uses_swarm_api(spec, &container),
            container,
        })
    }
}

impl ContainerSpec {
    pub fn has_engine_socket(&self) -> bool {
        self.mounts.iter().any(|mount| ENGINE_SOCKETS.contains(&mount.source.as_str()))
    }
}

impl HostDirectory {
    /// The source of a bind mount, or the `device` of a local volume. `None` for the host's interfaces, and for a view of the whole host.
    pub fn of(mount: &Mount) -> Option<Self> {
        let given = match mount.data_kind() {
            Some(DataKind::LocalVolume) => mount.volume.driver.options.get("device")?,
            _ => mount.is_storage_bind().then_some(&mount.source)?,
        };
        let path = from_root(&[given.as_str(), &mount.volume.subpath].join("/"));
        let is_view = HOST_VIEWS.contains(&path.as_str()) || is_within(&path, ENGINE_DIRECTORY);
        (given.starts_with('/') && !is_view).then(|| Self {
            path,
            target: from_root(&mount.target),
            is_writable: !mount.read_only,
        })
    }

    /// True if a service would miss these files on a new server.
    pub fn needs_backup(&self) -> bool {
        let is_of_every_host = OF_EVERY_HOST.split(' ').any(|own| is_within(&self.path, own));
        // A directory below it may well have a project's data.
        !is_scratch(&self.target) && !is_of_every_host && self.path != "/tmp"
    }

    /// True if some file may be in both.
    pub fn overlaps(&self, other: &Self) -> bool {
        is_within(&self.path, &other.path) || is_within(&other.path, &self.path)
    }
}

/// One socket serves both APIs, so this goes by Traefik's options, and else by the constraint that the Swarm API needs.
fn uses_swarm_api(spec: &StoredSpec, container: &ContainerSpec) -> bool {
    let words = container.command.iter().chain(&container.args).chain(&container.env);
    let options = Vec::from_iter(words.map(|word| word.to_ascii_lowercase().replace('_', ".")));
    let has_option = |name: &str| options.iter().any(|option| option.contains(name));
    has_read_socket(&spec.labels)
        || has_option("providers.swarm")
        || has_option("swarmmode")
        || (spec.placement.constraints.iter().any(requires_manager) && !has_option("providers.docker"))
}

fn requires_manager(Constraint { property, comparison, value }: &Constraint) -> bool {
    *property == NodeProperty::Role
        && value.eq_ignore_ascii_case("manager") == (*comparison == Comparison::Equal)
}
