//! The record of a sandbox, as it is kept in memory and on disk.
//!
//! An endpoint on a network of this host exists in its sandbox's record only (`Link::given`). There is no second list of allocated
//! addresses in which an address could be left over. The name of such a network keeps referring to this host's network, even if the cluster
//! later gets a network of the same name. Otherwise somebody on another host could change what a name refers to here.

use crate::WorkerError;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use swarm_model::{
    DnsName, EndpointId, LocalAddresses, MacAddr, NetworkId, NetworkLabels, NodeAssignment, Publication,
    PublishedPort, SandboxId,
};
use swarm_netns::ProcessId;
use swarm_overlay::{PortName, SandboxKind};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sandbox {
    pub(crate) id: SandboxId,
    /// Unique on this host; letter case is ignored.
    pub(crate) name: DnsName,
    pub(crate) origin: Origin,
    pub(crate) phase: Phase,
    pub(crate) hostname: String,
    /// Not on disk, because the arguments may be secret: see `sandbox/command.rs`. Earlier releases wrote it there.
    #[serde(default, skip_serializing)]
    pub(crate) command: Vec<String>,
    pub(crate) created_ms: u64,
    /// The sandbox's address on the gateway bridge. It stays the same when the daemon restarts.
    pub(crate) gateway: Option<Ipv4Addr>,
    /// In the order they were connected.
    pub(crate) links: Vec<Link>,
    /// The text by which a container runtime's plugin finds its sandbox again, such as `cni ID`; empty: no runtime. The plugin keeps no
    /// files. So after a crash of the plugin or the daemon only the daemon's list is valid, and the plugin's DEL asks the daemon.
    /// If no daemon runs, DEL succeeds only if the namespace is gone, because the daemon removes such sandboxes at its next start.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) owner: String,
    /// Each of its endpoints gets them. `None` for a task, whose endpoints have those of its service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) labels: Option<Arc<NetworkLabels>>,
    /// Ports published on this host only.
    #[serde(default)]
    pub(crate) ports: Vec<Publication>,
}

/// Where the namespace came from. This decides what ends the sandbox.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// Made here for a command; ends with the command.
    Run,
    /// The host's own namespace, used by a command. The namespace stays when the command exits.
    Host,
    /// Attached by a path that the daemon sees too. Ends when the path shows another namespace or none.
    Path(PathBuf),
    /// Attached by a process; ends with it.
    Process(StoredProcess),
    /// Attached by an open file only; ends on request.
    Handle,
    /// A virtual machine behind a tap in the daemon's own namespace; ends on request.
    Tap,
    /// A container of an engine on this host, with the path that the engine gives to its namespace (`None` until the engine has sent it).
    /// Ends when the engine releases the last address, or when the path shows another namespace or none.
    Engine(Option<PathBuf>),
    /// The node's router for published ports. Made here, and removed when no published port needs it.
    Router,
}

impl Origin {
    /// True if an engine manages this sandbox: only the engine may connect, disconnect or remove it.
    pub(crate) fn is_managed_by_engine(&self) -> bool {
        matches!(self, Self::Engine(_))
    }

    /// True if the sandbox was made for a command.
    pub(crate) fn has_command(&self) -> bool {
        matches!(self, Self::Run | Self::Host)
    }

    pub(crate) fn kind(&self) -> SandboxKind {
        match self {
            Self::Run | Self::Host | Self::Path(_) | Self::Process(_) | Self::Handle => SandboxKind::Plain,
            Self::Tap => SandboxKind::VirtualMachine,
            Self::Engine(_) => SandboxKind::Container,
            Self::Router => SandboxKind::Router,
        }
    }
}

/// A process as it is written to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredProcess {
    pub(crate) pid: i32,
    pub(crate) start_ticks: u64,
}

/// Creating → Ready → Running → Removing; an attached sandbox skips Ready.
///
/// After a restart of the daemon, Running sandboxes are kept, and their interfaces are programmed again if that was interrupted. All others
/// are removed, except for containers whose start the engine will continue (`sandbox/adopt.rs`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The sandbox has no addresses yet. This phase is written to disk only together with another change.
    Creating,
    /// The sandbox has its addresses, and its interfaces are made or being made. Its command has not started.
    Ready,
    /// The sandbox's command runs. An attached sandbox (`None`) has its addresses, and its interfaces are made or being made.
    Running(Option<StoredProcess>),
    /// The sandbox is being taken down, and its endpoints are being released.
    Removing,
}

/// One endpoint of a sandbox.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Link {
    pub(crate) endpoint: EndpointId,
    /// `None` until the endpoint has its addresses. After a restart such an endpoint is released, in case it exists.
    pub(crate) network: Option<NetworkId>,
    /// The network's name or id, as the caller gave it.
    pub(crate) reference: String,
    pub(crate) ifname: String,
    #[serde(default)]
    pub(crate) aliases: Vec<DnsName>,
    /// The requested address; `None`: any.
    pub(crate) ip: Option<IpAddr>,
    /// A requested address of the other IP version.
    #[serde(default)]
    pub(crate) second_ip: Option<IpAddr>,
    pub(crate) mac: Option<MacAddr>,
    /// Ports that every node passes on to this endpoint. Set only on the network `ingress`.
    #[serde(default)]
    pub(crate) ports: Vec<PublishedPort>,
    /// True for the endpoint on `ingress` of a task with HTTP routes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_route_target: bool,
    /// The addresses of an endpoint on a network of this host. Managers do not know such endpoints.
    #[serde(default)]
    pub(crate) given: Option<LocalAddresses>,
    /// Set for endpoints of an engine's containers.
    #[serde(default, rename = "loan")]
    pub(crate) engine: Option<EngineEndpoint>,
    /// The name of the container runtime's network configuration that asked for this endpoint; empty: none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) configuration: String,
    /// True if the endpoint belongs to a task of a service. Managers release it when the task has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_of_task: bool,
    /// True if the endpoint's port has an end in the host's namespace.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) exposed: bool,
}

/// The engine's id of an endpoint, and where the endpoint's interface is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EngineEndpoint {
    /// The engine's id of the endpoint; empty until the engine has sent it.
    #[serde(rename = "endpoint")]
    pub(crate) id: String,
    pub(crate) stage: Stage,
    /// Set if the node takes no new endpoints, so that only a container that has run before may use this one. The text is the managers'
    /// refusal, which a new container gets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) refused_if_new: Option<String>,
}

/// Where an endpoint's interface is. For a container: Promised → Lent → Held → Returned → removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The endpoint has its addresses. The interface does not exist yet.
    Promised,
    /// The interface is in the daemon's namespace, and the engine is about to move it into the container.
    Lent,
    /// The interface is in its sandbox, and the reconciler maintains it there.
    Held,
    /// The engine is about to move the interface out of the container.
    Returned,
}

impl Link {
    /// True if it is on `ingress`, where it only receives connections from routers.
    pub(crate) fn is_ingress_target(&self) -> bool {
        !self.ports.is_empty() || self.is_route_target
    }

    /// The network as a request to a manager, or a command, names it. An id prefix is expanded to the full id, because earlier releases
    /// accepted prefixes that are too short today.
    pub(crate) fn wanted_network(&self) -> String {
        match self.network {
            Some(id) if id.as_str().starts_with(&self.reference) => id.to_string(),
            _ => self.reference.clone(),
        }
    }

    /// Where the interface is; always `Held` for sandboxes that no engine manages.
    pub(crate) fn stage(&self) -> Stage {
        self.engine.as_ref().map_or(Stage::Held, |engine| engine.stage)
    }

    /// The endpoint's id, if managers know the endpoint or may know it.
    pub(crate) fn cluster_endpoint(&self) -> Option<EndpointId> {
        self.given.is_none().then_some(self.endpoint)
    }

    /// The endpoint's addresses, as far as this host knows them.
    pub(crate) fn addresses<'a>(&'a self, assigned: &'a NodeAssignment) -> &'a [IpNet] {
        if let Some(given) = &self.given {
            return &given.addresses;
        }
        let endpoint = assigned.endpoints.get(&self.endpoint);
        endpoint.map(|endpoint| endpoint.addresses.as_slice()).unwrap_or_default()
    }
}

impl Phase {
    /// True if its interfaces should exist in the kernel.
    pub(crate) fn is_desired(self) -> bool {
        match self {
            Self::Creating | Self::Ready | Self::Running(_) => true,
            Self::Removing => false,
        }
    }

    /// True if `ps` shows it without `-a`.
    pub(crate) fn is_settled(self) -> bool {
        match self {
            Self::Ready | Self::Running(_) => true,
            Self::Creating | Self::Removing => false,
        }
    }
}

impl Sandbox {
    /// The process whose exit ends the sandbox.
    pub(crate) fn process(&self) -> Option<ProcessId> {
        let process = match (&self.origin, &self.phase) {
            (Origin::Process(attached), _) => *attached,
            (Origin::Run | Origin::Host, Phase::Running(Some(command))) => *command,
            (Origin::Run | Origin::Host | Origin::Path(_) | Origin::Handle, _)
            | (Origin::Tap | Origin::Engine(_) | Origin::Router, _) => return None,
        };
        Some(ProcessId { pid: process.pid, start_ticks: process.start_ticks })
    }

    /// True if programs run in a namespace that belongs to this sandbox alone, so that they can be checked.
    pub(crate) fn has_programs_inside(&self) -> bool {
        let is_own = match self.origin {
            Origin::Run | Origin::Path(_) | Origin::Process(_) | Origin::Handle | Origin::Engine(_) => true,
            Origin::Host | Origin::Tap | Origin::Router => false,
        };
        is_own && matches!(self.phase, Phase::Running(_))
    }

    /// The networks on which the sandbox sends and whose names it can look up. On `ingress` it only receives connections.
    pub(crate) fn networks(&self) -> Vec<NetworkId> {
        self.links.iter().filter(|link| !link.is_ingress_target()).filter_map(|link| link.network).collect()
    }

    /// True if it can be reached through a port of this host.
    pub(crate) fn publishes(&self) -> bool {
        !self.ports.is_empty() || self.links.iter().any(|link| !link.ports.is_empty())
    }

    /// Refuses to change a container's networks. If both its engine and swarmd did that, each would undo the other's changes.
    pub(crate) fn refuse_if_managed_by_engine(&self) -> Result<(), WorkerError> {
        if !self.origin.is_managed_by_engine() {
            return Ok(());
        }
        Err(WorkerError::Precondition(format!(
            "\"{}\" is a Docker container; manage it with `docker network connect`, `docker network disconnect` or `docker rm`",
            self.name
        )))
    }

    pub(crate) fn link(&self, endpoint: EndpointId) -> Option<&Link> {
        self.links.iter().find(|link| link.endpoint == endpoint)
    }

    /// The port of one of its links on the bridge of the cluster's network.
    pub(crate) fn port_name(&self, link: &Link) -> PortName {
        self.origin.kind().port_name(link.endpoint, link.exposed)
    }
}

impl From<ProcessId> for StoredProcess {
    fn from(id: ProcessId) -> Self {
        Self { pid: id.pid, start_ticks: id.start_ticks }
    }
}
