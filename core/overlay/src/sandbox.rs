//! The sandboxes of this host with their endpoints.

use crate::names::{NetnsPath, PortName};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use swarm_model::{Endpoint, EndpointId, NetworkId, NodeId, Publication, SandboxId};

/// The kind of a sandbox, as far as it matters for its interfaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SandboxKind {
    Plain,
    /// A container. Its engine provides external access, so it gets no port on the gateway bridge.
    Container,
    /// A virtual machine. Its interfaces are taps in the daemon's own namespace, which `netns` then names. Several
    /// machines share that namespace.
    VirtualMachine,
    /// The node's router. Through it, connections to published ports reach endpoints on other nodes.
    Router,
}

impl SandboxKind {
    /// The name of an endpoint's port on its network's bridge.
    pub fn port_name(self, endpoint: EndpointId, is_exposed: bool) -> PortName {
        match (self == Self::VirtualMachine, is_exposed) {
            (true, _) => PortName::of_tap(endpoint),
            (false, true) => PortName::of_exposed(endpoint),
            (false, false) => PortName::of_endpoint(endpoint),
        }
    }
}

/// One sandbox, as the worker knows it beyond the assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalSandbox {
    pub id: SandboxId,
    /// Path of the nsfs file of its network namespace. Except for virtual machines, each sandbox has a namespace of
    /// its own.
    pub netns: NetnsPath,
    /// The interface name of each endpoint. An endpoint gets a port only if it is listed here and assigned to this
    /// node.
    pub interfaces: BTreeMap<EndpointId, Arc<str>>,
    /// Endpoints whose interface is currently lent to a container engine ([`Inside::lent`](crate::Inside::lent)).
    pub lent: BTreeSet<EndpointId>,
    /// Endpoints whose port has an end in the host's namespace, where other programs can configure it, for example to
    /// limit its bandwidth.
    pub exposed: BTreeSet<EndpointId>,
    pub kind: SandboxKind,
    /// Its address on the gateway bridge, chosen by [`gateway::choose`](crate::gateway::choose) when the sandbox was
    /// created. The worker stores it, so that it survives a restart. If it is `None` or outside the gateway's subnet,
    /// `derive` chooses one.
    pub gateway: Option<Ipv4Addr>,
    /// Ports that it publishes on this host alone.
    pub ports: Vec<Publication>,
}

impl LocalSandbox {
    /// A sandbox on no network and without published ports.
    pub fn new(id: SandboxId, netns: NetnsPath) -> Self {
        Self {
            id,
            netns,
            interfaces: BTreeMap::new(),
            lent: BTreeSet::new(),
            exposed: BTreeSet::new(),
            kind: SandboxKind::Plain,
            gateway: None,
            ports: Vec::new(),
        }
    }
}

/// An endpoint of this node, and its sandbox.
pub(crate) struct Local<'a> {
    pub(crate) endpoint: &'a Endpoint,
    pub(crate) sandbox: &'a Arc<LocalSandbox>,
}

impl Local<'_> {
    pub(crate) fn is_machine(&self) -> bool {
        self.sandbox.kind == SandboxKind::VirtualMachine
    }

    pub(crate) fn port_name(&self) -> PortName {
        let id = self.endpoint.id;
        self.sandbox.kind.port_name(id, self.sandbox.exposed.contains(&id))
    }
}

pub(crate) fn local_endpoints<'a>(
    endpoints: &'a BTreeMap<EndpointId, Endpoint>,
    sandboxes: &'a [Arc<LocalSandbox>],
    node: NodeId,
) -> BTreeMap<NetworkId, Vec<Local<'a>>> {
    let mut local: BTreeMap<NetworkId, Vec<Local<'a>>> = BTreeMap::new();
    for sandbox in sandboxes {
        for id in sandbox.interfaces.keys() {
            if let Some(endpoint) = endpoints.get(id).filter(|e| e.node == node) {
                local.entry(endpoint.network).or_default().push(Local { endpoint, sandbox });
            }
        }
    }
    local
}
