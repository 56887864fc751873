//! Forecasts what the cluster would lose with a node, besides its named volumes. A drain is undone later, so its forecast overlooks
//! global services, idle jobs and routes.

use crate::obstacle::{mismatch, unavailability};
use crate::rehearsal::Rehearsal;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{KEPT_TASKS_LEVEL, Node, NodeState, Role, Service, is_derived_job};
use swarm_services::data_left_behind;
use swarm_state::State;

/// Sentences for operators. `random` as in [`plan`](crate::plan).
pub fn removal_losses(
    state: &State,
    node: &Node,
    now_ms: u64,
    random: &mut dyn FnMut() -> [u8; 16],
) -> BTreeSet<String> {
    let mut losses = lost_data(state, node);
    let (pinned, others): (Vec<_>, Vec<_>) =
        state.services().partition(|service| runs_only_on(state, service, node));
    losses.extend(
        pinned.iter().map(|service| format!("no other available node can run {}", service.spec.name)),
    );
    if node.status.state != NodeState::Ready {
        return losses;
    }
    losses.extend(Rehearsal::of_departure(state, node, now_ms, random).shortages(&others));
    if state.feature_level() < KEPT_TASKS_LEVEL {
        losses.insert(
            "its drain may stop services until all managers are upgraded (`swarmctl host upgrade`)".into(),
        );
    }
    let edges = state.edge_nodes().filter(|edge| edge.status.state == NodeState::Ready);
    if state.edge().is_some() && edges.map(|edge| edge.id).eq([node.id]) {
        losses.insert("it is the last edge node, so every site would go down".into());
    }
    if state
        .endpoints_of(&node.id)
        .any(|endpoint| !endpoint.is_router() && state.task_with(endpoint).is_none())
    {
        losses.insert(
            "its standalone containers would lose the cluster's networks, and its sandboxes would stop"
                .into(),
        );
    }
    losses
}

/// Whether a promotion would stop a task or the sites here, or leave a service without a node or without its data.
pub fn must_stay_worker(state: &State, node: &Node) -> bool {
    let promoted = Node { role: Role::Manager, ..node.clone() };
    if state.edge().is_some() && state.is_edge_node(node) && !state.is_edge_node(&promoted) {
        return true;
    }
    let needs_worker = |service: &&Service| {
        mismatch(state, &service.spec, node).is_none() && mismatch(state, &service.spec, &promoted).is_some()
    };
    let runs_here =
        |service: &Service| state.tasks_on(&node.id).any(|task| task.service == service.id && task.wanted);
    let mut affected = state.services().filter(needs_worker);
    affected.any(|service| {
        runs_here(service) || !service.spec.local_volumes.is_empty() || runs_only_on(state, service, node)
    })
}

fn runs_only_on(state: &State, service: &Service, node: &Node) -> bool {
    let fits = |node: &Node| node.engine.is_some() && mismatch(state, &service.spec, node).is_none();
    let mut others = state.nodes().filter(|other| other.id != node.id && unavailability(other).is_none());
    !is_derived_job(&service.spec.labels) && fits(node) && !others.any(fits)
}

fn lost_data(state: &State, node: &Node) -> BTreeSet<String> {
    let mut lost = BTreeSet::new();
    for task in state.tasks_on(&node.id) {
        let Some(service) = state.service(&task.service) else { continue };
        if !task.status.state.is_final()
            || (service.spec.mode.is_job() && !is_derived_job(&service.spec.labels))
        {
            let name = &service.spec.name;
            lost.extend(
                data_left_behind(service, task)
                    .iter()
                    .map(|data| format!("{name} has data that does not move with it: {data}")),
            );
        }
    }
    lost
}
