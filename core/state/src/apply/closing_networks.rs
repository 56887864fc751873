//! Closing networks: removed while tasks on them were still stopping.
//!
//! `docker stack rm` removes networks right after their services, and does not try again. So the removal succeeds, and is completed when the
//! last task has exited. Until then the network is not listed and takes no new users, but keeps its name, VNI and subnets.

use super::{Step, task_endpoints};
use crate::{CreateNetwork, Event, Refusal, Reply};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{CLOSING_NETWORKS_LEVEL, Endpoint, EndpointId, Network, NetworkId, overlaps};

/// Closes an open network if all its users are stopping tasks. Returns false, and changes nothing, otherwise.
pub fn close(step: &mut Step<'_>, id: NetworkId) -> bool {
    let state = &*step.state;
    let is_stopping = |endpoint: &Endpoint| state.task_with(endpoint).is_some_and(|task| !task.wanted);
    let can_close = state.feature_level() >= CLOSING_NETWORKS_LEVEL
        && !state.indices.predefined.contains(&id)
        && state.endpoints_on(&id).all(is_stopping);
    if can_close {
        step.state.tables.closing_networks.insert(id);
        step.events.push(Event::NetworkClosingChanged(id));
    }
    can_close
}

/// Removes the closing networks on which no task can still be running. Call this after each command.
pub fn remove_vacated(step: &mut Step<'_>) {
    let state = &*step.state;
    let is_vacated = |id: &NetworkId| state.endpoints_on(id).all(|endpoint| state.is_left_over(endpoint));
    for id in state.tables.closing_networks.iter().copied().filter(is_vacated).collect::<Vec<_>>() {
        let left_over: Vec<EndpointId> = step.state.endpoints_on(&id).map(|endpoint| endpoint.id).collect();
        left_over.into_iter().for_each(|endpoint| task_endpoints::release_endpoint(step, endpoint));
        step.state.remove_network(id, &mut step.events);
    }
}

/// Handles a request for a network that needs the name, the VNI or a subnet of a closing one. If it has the same spec, as when a
/// stack is deployed right after its removal, the network is opened again. `None` if no closing network is in the way.
pub fn reopen(step: &mut Step<'_>, create: &CreateNetwork) -> Option<Result<Reply, Refusal>> {
    let spec = &create.spec;
    let is_in_the_way = |closing: &&Arc<Network>| {
        *closing.name() == spec.name
            || Some(closing.vni) == spec.vni
            || spec
                .given_subnets()
                .any(|given| closing.subnets.iter().any(|held| overlaps(&given, &held.cidr)))
    };
    let tables = &mut step.state.tables;
    let mut candidates = tables.closing_networks.iter().filter_map(|id| tables.networks.get(id));
    let closing = Arc::clone(candidates.find(is_in_the_way)?);
    // Names are compared without regard to case, but engines need the exact one.
    if closing.spec != *spec || closing.name().as_str() != spec.name.as_str() || create.is_ingress {
        return Some(Err(Refusal::NetworkClosing(closing.name().clone())));
    }
    tables.closing_networks.remove(&closing.id);
    step.events.push(Event::NetworkClosingChanged(closing.id));
    Some(Ok(Reply::Network(closing)))
}
