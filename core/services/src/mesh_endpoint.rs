//! Decides whether swarmd connects a task to `ingress` itself, without the engine.
//!
//! The engine lists a container's hostname in `/etc/hosts` with its address on each network, in no fixed order. Programs that advertise
//! that address to their peers must not get the one on `ingress`, where no peer can reach them. So the engine is not told about `ingress`.

use swarm_model::{AssignedTask, Endpoint, Network, NodeAssignment};

/// The task's endpoint on `ingress`, or `None` if the engine has to connect it. The engine has to if the task has no other network, or
/// if the task has host ports and only internal networks: the engine publishes ports only through a network that is not internal.
pub fn mesh_endpoint<'a>(assigned: &'a NodeAssignment, task: &AssignedTask) -> Option<&'a Endpoint> {
    let endpoints = || task.endpoints.iter().filter_map(|id| assigned.endpoints.get(id));
    let mut networks = endpoints().filter_map(|endpoint| assigned.networks.get(&endpoint.network));
    let is_enough_for_engine = |network: &Network| {
        let blocks_host_ports = network.spec.internal && !task.host_ports.is_empty();
        !network.predefined && !blocks_host_ports
    };
    if !networks.any(is_enough_for_engine) {
        return None;
    }
    endpoints().find(|endpoint| endpoint.is_ingress_target())
}
