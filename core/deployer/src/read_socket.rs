//! Decides whose labels a client of the read-only socket gets.
//!
//! A proxy takes its routes from labels. So it gets the labels of a deployer's service or network only if it shares a network with it,
//! which takes an admin's consent.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{NetworkId, NodeId, Revision, ServiceId, StoredSpec, Task, TaskId, has_read_socket};
use swarm_state::State;

pub struct SocketView<'s> {
    state: &'s State,
    deployer_stacks: BTreeSet<&'s str>,
    /// The networks of each task that may be the client. Never empty.
    clients: Vec<BTreeSet<NetworkId>>,
}

impl<'s> SocketView<'s> {
    /// `None` if no task on the node has the socket. Without `client`, the view has only what every such task may see.
    pub fn new(state: &'s State, node: NodeId, client: Option<TaskId>) -> Option<Self> {
        // A task that is being replaced counts until it has exited, because it may still serve connections.
        let readers: Vec<&StoredSpec> = state
            .tasks_on(&node)
            .filter(|task| !task.status.state.is_final())
            .filter_map(|task| spec_of(state, task))
            .filter(|spec| has_read_socket(&spec.labels))
            .collect();
        if readers.is_empty() {
            return None;
        }
        let clients = match client {
            Some(id) => {
                let task = state.task(&id).filter(|task| task.node == node);
                let spec = task.and_then(|task| spec_of(state, task));
                alloc::vec![spec.map(|spec| networks_of(state, spec)).unwrap_or_default()]
            }
            None => readers.into_iter().map(|spec| networks_of(state, spec)).collect(),
        };
        Some(Self::of_clients(state, clients))
    }

    pub(crate) fn of_clients(state: &'s State, clients: Vec<BTreeSet<NetworkId>>) -> Self {
        Self { state, deployer_stacks: state.deployer_stacks(), clients }
    }

    /// Covers the labels of the service and its containers. False if the service no longer exists.
    pub fn shows_service_labels(&self, id: &ServiceId, version: Revision) -> bool {
        let Some(service) = self.state.service(id) else { return false };
        let networks = service.spec_of(version).map_or(&service.spec.networks, |spec| &spec.networks);
        let shares_network = |client: &BTreeSet<NetworkId>| {
            networks.iter().any(|attachment| client.contains(&attachment.network))
        };
        !self.is_deployer_stack(service.stack.as_deref()) || self.clients.iter().all(shares_network)
    }

    /// False if the network no longer exists.
    pub fn shows_network_labels(&self, id: &NetworkId) -> bool {
        let Some(network) = self.state.network(id) else { return false };
        !self.is_deployer_stack(network.stack.as_deref())
            || self.clients.iter().all(|client| client.contains(id))
    }

    fn is_deployer_stack(&self, stack: Option<&str>) -> bool {
        stack.is_some_and(|stack| self.deployer_stacks.contains(stack))
    }
}

fn spec_of<'s>(state: &'s State, task: &Task) -> Option<&'s StoredSpec> {
    state.service(&task.service)?.spec_of(task.version).map(|spec| &**spec)
}

/// Omits `ingress`, because every service with a port in the routing mesh is on it.
fn networks_of(state: &State, spec: &StoredSpec) -> BTreeSet<NetworkId> {
    let ingress = state.ingress().map(|network| network.id);
    spec.networks.iter().map(|attachment| attachment.network).filter(|id| Some(*id) != ingress).collect()
}
