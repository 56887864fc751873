//! Finds what depends on a single host.

use swarm_health::host_loss::{HostLossFacts, Recovery, ServiceOnOneHost};
use swarm_health::sites::SiteFacts;
use swarm_model::{Service, Task, is_derived_job};
use swarm_planner::{Tie, holding_tie, is_task_lost, mismatch, unavailability, would_wait_for_local_data};
use swarm_state::State;

pub fn host_loss_notes(state: &State, sites: Option<&SiteFacts>, now_ms: u64) -> Vec<String> {
    let only_manager = only(state.managers().into_iter());
    let only_edge_node = sites.and_then(|sites| only(sites.edges.iter()));
    let facts = HostLossFacts {
        nodes: state.nodes().len(),
        only_manager: only_manager.map(|manager| state.hostname(manager.node)),
        only_edge_node: only_edge_node.map(|edge| edge.node.hostname.clone()),
        single_addresses: sites.map(SiteFacts::single_addresses).unwrap_or_default(),
        services: state.services().filter_map(|service| on_one_host(state, service, now_ms)).collect(),
    };
    facts.notes()
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

fn on_one_host(state: &State, service: &Service, now_ms: u64) -> Option<ServiceOnOneHost> {
    if service.spec.mode.is_job() || is_derived_job(&service.spec.labels) {
        return None;
    }
    let serves = |task: &&Task| task.wanted && task.is_running() && !is_task_lost(state, task, now_ms);
    let tasks: Vec<&Task> = state.tasks_of(&service.id).filter(serves).collect();
    let host = tasks.first()?.node;
    if tasks.iter().any(|task| task.node != host) {
        return None;
    }
    let has_volume = |task: &&Task| !service.volumes_of(task.version, task.slot).is_empty();
    let mut others = state.nodes().filter(|node| node.id != host && unavailability(node).is_none());
    let held_by = holding_tie(state, service, tasks.first()?);
    let recovery =
        if held_by == Some(Tie::Volume) || (!service.spec.leaves_volumes && tasks.iter().all(has_volume)) {
            Recovery::WaitsForVolume
        } else if held_by == Some(Tie::EssentialFiles)
            || tasks.iter().all(|task| would_wait_for_local_data(service, task))
        {
            Recovery::WaitsForLocalData
        } else if held_by != Some(Tie::Constraints)
            && others.any(|node| mismatch(state, &service.spec, node).is_none())
        {
            Recovery::Rescheduled
        } else {
            Recovery::NoOtherNode
        };
    Some(ServiceOnOneHost { name: service.spec.name.to_string(), host: state.hostname(host), recovery })
}
