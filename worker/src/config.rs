//! The worker's configuration, and the paths of its files.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use swarm_kernel::DataPathSource;
use swarm_model::{NodeId, SandboxId};

/// The file in `run_dir` of the socket on which a Docker engine finds our network plugin.
pub const PLUGIN_SOCKET: &str = "docker-plugin.sock";
/// The file that lists the host's resolvers.
pub const HOST_RESOLV_CONF: &str = "/etc/resolv.conf";
/// The read-only Docker API socket in `run_dir`.
pub const READ_SOCKET: &str = "read/api";

/// The worker's own files are below `state_dir` and `run_dir`, so that several daemons can run on one host.
#[derive(Debug, Clone)]
pub struct WorkerConfig {
    pub node: NodeId,
    pub hostname: String,
    pub version: String,
    /// The daemon's `--state-dir`; the worker keeps its files in `worker/` below it.
    pub state_dir: PathBuf,
    /// The daemon's `--run-dir`. The namespaces are in `netns/`, the files of sandboxes in `sandboxes/`.
    pub run_dir: PathBuf,
    /// This node's addresses at the start.
    pub addresses: NodeAddresses,
    /// UDP port of VXLAN until an assignment names it.
    pub data_path_port: u16,
    /// Managers (`HOST:PORT`) to try in addition to those of the assignment.
    pub seeds: Vec<String>,
    /// [`HOST_RESOLV_CONF`], except in tests.
    pub resolv_conf: PathBuf,
    /// The Docker engine on this host to work with, if any.
    pub docker: Option<DockerConfig>,
    /// The Docker API socket that the daemon serves, if any. Containers of services that mount the engine's socket get this one.
    pub docker_api_socket: Option<PathBuf>,
    pub services: ServicesMode,
    /// True if this host is a manager with autolock at the start.
    pub is_locked: bool,
    /// The feature level this node announces.
    pub features: u32,
    /// Returns the daemon's last log lines.
    pub recent_log: fn() -> String,
}

/// Whether this node runs tasks of services. If it does, the cluster's administrators can start any container here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServicesMode {
    /// Only if the node joined with a release that has services: earlier members did not agree to that.
    Auto,
    On,
    /// As `On`, but only tasks that pass the allow-list of `swarm_spec::TaskTemplate::host_access`.
    Unprivileged,
    Off,
}

/// Where the engine's socket is, and the directory in which the engine looks for plugins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DockerConfig {
    pub socket: PathBuf,
    pub plugins: PathBuf,
}

/// This node's addresses. They may change while the worker runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddresses {
    pub addr: IpAddr,
    /// The source address of this host's VXLAN packets.
    pub data_path_addr: IpAddr,
    pub outer_data_path: OuterDataPath,
}

/// Where other nodes send VXLAN packets to this one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OuterDataPath {
    /// To the data-path address. The operator has not said that this is right, so there may be a NAT gateway.
    #[default]
    Unknown,
    /// To the data-path address.
    Same,
    /// To this address, which a NAT gateway translates.
    Translated(IpAddr),
}

impl NodeAddresses {
    /// The address at which other nodes reach this node's data path.
    pub fn reached_data_path(&self) -> IpAddr {
        match self.outer_data_path {
            OuterDataPath::Unknown | OuterDataPath::Same => self.data_path_addr,
            OuterDataPath::Translated(ip) => ip,
        }
    }

    pub fn is_translated(&self) -> bool {
        matches!(self.outer_data_path, OuterDataPath::Translated(_))
    }
}

/// The addresses in the form that `swarm_kernel` needs.
pub(crate) fn data_path_source(addresses: &NodeAddresses) -> DataPathSource {
    DataPathSource { addr: addresses.data_path_addr, is_translated: addresses.is_translated() }
}

/// The directory with the control sockets of the HTTP proxies and the standbys.
pub(crate) fn proxy_dir(run_dir: &Path) -> PathBuf {
    run_dir.join("proxy")
}

pub(crate) fn netns_dir(run_dir: &Path) -> PathBuf {
    run_dir.join("netns")
}

impl WorkerConfig {
    pub(crate) fn assignment_file(&self) -> PathBuf {
        self.state_dir.join("worker/assignment")
    }

    pub(crate) fn avoided_nodes_file(&self) -> PathBuf {
        self.run_dir.join("avoided-nodes")
    }

    pub(crate) fn gossip_keys_file(&self) -> PathBuf {
        self.run_dir.join("gossip-keys")
    }

    /// The containers that a backup may have paused.
    pub(crate) fn paused_containers_file(&self) -> PathBuf {
        self.run_dir.join("paused-containers")
    }

    pub(crate) fn task_specs_file(&self) -> PathBuf {
        self.run_dir.join("task-specs")
    }

    pub(crate) fn tunnel_key_file(&self) -> PathBuf {
        self.state_dir.join("worker/tunnel-key")
    }

    pub(crate) fn departure_file(&self) -> PathBuf {
        self.state_dir.join("worker/departure")
    }

    pub(crate) fn gossip_run_file(&self) -> PathBuf {
        self.state_dir.join("worker/boot")
    }

    pub(crate) fn sandboxes_file(&self) -> PathBuf {
        self.state_dir.join("worker/sandboxes")
    }

    /// Exists if the node joined with a release that has services.
    pub(crate) fn services_file(&self) -> PathBuf {
        self.state_dir.join("worker/services")
    }

    /// The images that this node has pulled for tasks.
    pub(crate) fn pulled_images_file(&self) -> PathBuf {
        self.state_dir.join("worker/pulled-images")
    }

    pub(crate) fn anonymous_volumes_dir(&self) -> PathBuf {
        self.state_dir.join("worker/anonymous-volumes")
    }

    /// Has an empty file for each temporary volume that this node has created.
    pub(crate) fn staged_volumes_dir(&self) -> PathBuf {
        self.state_dir.join("worker/staged-volumes")
    }

    /// Exists once a standalone container on this node has had a network policy.
    pub(crate) fn policy_marker(&self) -> PathBuf {
        self.state_dir.join("worker/has-container-policies")
    }

    pub(crate) fn engine_gateway_file(&self) -> PathBuf {
        self.state_dir.join("worker/engine-gateway")
    }

    /// The containers that this node has created for tasks.
    pub(crate) fn task_containers_file(&self) -> PathBuf {
        self.state_dir.join("worker/task-containers")
    }

    /// The volumes and bind paths that tasks have had on this node.
    pub(crate) fn seen_data_file(&self) -> PathBuf {
        self.state_dir.join("worker/task-data")
    }

    /// The directory with the secrets and configs of tasks.
    pub(crate) fn task_files_dir(&self) -> PathBuf {
        self.run_dir.join("task-files")
    }

    /// Has a mount point for each archive of project files.
    pub(crate) fn project_files_dir(&self) -> PathBuf {
        self.run_dir.join("project-files")
    }

    pub(crate) fn netns_dir(&self) -> PathBuf {
        netns_dir(&self.run_dir)
    }

    /// The socket on which a Docker engine finds our network plugin.
    pub(crate) fn plugin_socket(&self) -> PathBuf {
        self.run_dir.join(PLUGIN_SOCKET)
    }

    /// The path of a sandbox's namespace. An attached namespace may also have a path that its creator gave it.
    pub(crate) fn netns_of(&self, sandbox: SandboxId) -> PathBuf {
        self.netns_dir().join(format!("sb-{}", sandbox.short()))
    }

    /// The directory of a sandbox's `resolv.conf`, `hosts` and `hostname`.
    pub(crate) fn files_of(&self, sandbox: SandboxId) -> PathBuf {
        self.run_dir.join("sandboxes").join(sandbox.as_str())
    }
}
