//! Splits the step of a service in two: the first pulls the image and runs the hook, and the second lets the tasks start.
//!
//! A service is prepared while those that it replaces still serve. After a rename, its hook may then use their volume, as in any update.

use super::claims::{Claim, ports_and_routes};
use super::graph::Graph;
use super::rollout::Rollout;
use super::route_transfers::RouteTransfer;
use super::services::without;
use super::{Action, Change, Deployed, Part, Step};
use crate::route_labels;
use std::collections::BTreeSet;
use swarm_model::{RELEASE_RUNS_LEVEL, Until};
use swarm_spec::{DataKind, ServiceSpec};

/// Does nothing if the start of the service cannot be held.
pub fn split(
    graph: &mut Graph,
    rollout: &Rollout<'_>,
    deployed: &Deployed,
    route_transfers: &[RouteTransfer<'_>],
) {
    if deployed.feature_level < RELEASE_RUNS_LEVEL || rollout.spec.mode.is_job() || !rollout.has_replicas() {
        return;
    }
    let name = &rollout.service.name;
    let holders = graph.holders_for(rollout.id).chain(graph.removals_for(rollout.id));
    let predecessors =
        Vec::from_iter(holders.filter_map(|(_, step)| Some(&deployed.services.get(&step.name)?.spec)));
    let keeps_ports = !graph.has_release(name);
    if let Some(prepared) = prepared_spec(rollout, &predecessors, keeps_ports)
        && let Some((id, step)) = graph.last_step(name)
        && let Some((prepare, start)) = halves(step, with_given_routes(prepared, route_transfers))
    {
        let needed = needed_to_prepare(step, rollout);
        graph.split(id, prepare, start, &needed);
    }
}

/// The services that give up storage, and those that a hook depends on. A pull needs no other service.
fn needed_to_prepare(step: &Step, rollout: &Rollout<'_>) -> BTreeSet<String> {
    let writers = step.after.iter().filter(|wait| wait.until == Until::Finished);
    let dependencies = step.depends_on.iter().filter(|_| rollout.has_hook());
    writers.chain(dependencies).map(|wait| wait.service.clone()).collect()
}

/// True if the service can be prepared before one that remains gives up a port or route for it.
pub fn shortens_gap(graph: &Graph, rollout: &Rollout<'_>, route_transfers: &[RouteTransfer<'_>]) -> bool {
    let name = &rollout.service.name;
    let taker = graph.last_step(name).filter(|(_, step)| !step.takes_from.is_empty());
    let Some((id, step)) = taker.filter(|_| !graph.has_release(name)) else { return false };
    let needed = needed_to_prepare(step, rollout);
    let making_way = graph.making_way_for(id);
    let may_swap_routes = route_transfers.iter().any(|transfer| transfer.holder == name);
    graph
        .holders_for(id)
        .any(|(id, holder)| !needed.contains(&holder.name) && (may_swap_routes || making_way.contains(&id)))
}

/// The old tasks serve these until the service starts.
fn with_given_routes(mut spec: ServiceSpec, route_transfers: &[RouteTransfer<'_>]) -> ServiceSpec {
    for transfer in route_transfers.iter().filter(|transfer| *transfer.holder == spec.name) {
        route_labels::add_to(&mut spec.labels, &transfer.route);
    }
    spec
}

/// `None` if no task can be held next to those of the predecessors.
fn prepared_spec(
    rollout: &Rollout<'_>,
    predecessors: &[&ServiceSpec],
    keeps_ports: bool,
) -> Option<ServiceSpec> {
    if predecessors.is_empty() {
        return Some(rollout.spec.clone());
    }
    let before = rollout.known.map(|known| &known.spec);
    let mut new_claims = &ports_and_routes(&rollout.spec) - &before.map(ports_and_routes).unwrap_or_default();
    // It queues for the routes of its predecessors, so that requests wait for it once they are gone.
    let inherited = BTreeSet::from_iter(predecessors.iter().copied().flat_map(ports_and_routes));
    new_claims.retain(|claim| !(matches!(claim, Claim::Route(_)) && inherited.contains(claim)));
    let mut spec = without(&rollout.spec, &new_claims);
    if let Some(before) = before.filter(|_| keeps_ports) {
        spec.endpoint = before.endpoint.clone();
    }
    spec.task.resources.reservations.nano_cpus = 0;
    spec.task.resources.reservations.memory_bytes = 0;
    // A shared alias would send some clients to a service without tasks.
    for network in &mut spec.task.networks {
        let has = |spec: &ServiceSpec, alias: &String| has_alias(spec, &network.target, alias);
        network.aliases.retain(|alias| {
            before.is_some_and(|own| has(own, alias)) || !predecessors.iter().any(|old| has(old, alias))
        });
    }
    let fits = !needs_devices(&spec) && !predecessors.iter().any(|old| adds_volume_slots(&spec, old));
    (fits && rollout.is_new_container(&spec)).then_some(spec)
}

/// While the predecessor exists, further replicas would be tied to its local volumes instead of getting their own.
fn adds_volume_slots(spec: &ServiceSpec, old: &ServiceSpec) -> bool {
    let replicas =
        |spec: &ServiceSpec| spec.mode.replicated.as_ref().and_then(|mode| mode.replicas).unwrap_or(1);
    replicas(spec) > replicas(old)
        && spec.task.container.mounts.iter().any(|mount| mount.data_kind() == Some(DataKind::LocalVolume))
}

fn has_alias(spec: &ServiceSpec, network: &str, alias: &String) -> bool {
    let mut attachments = spec.task.networks.iter().filter(|attachment| attachment.target == network);
    attachments.any(|attachment| spec.name == *alias || attachment.aliases.contains(alias))
}

fn needs_devices(ServiceSpec { task, .. }: &ServiceSpec) -> bool {
    !task.resources.reservations.generic.is_empty()
        || !task.container.devices.is_empty()
        || !task.container.device_requests.is_empty()
}

fn halves(step: &Step, prepared: ServiceSpec) -> Option<(Step, Step)> {
    let mut prepare =
        Step { part: Part::Prepare, depends_on: Vec::new(), takes_from: Vec::new(), ..step.clone() };
    let (Action::CreateService(spec) | Action::UpdateService { spec, .. }) = &mut prepare.action else {
        return None;
    };
    let spec = std::mem::replace(spec, prepared.into());
    let mut start = step.clone();
    if matches!(step.action, Action::CreateService(_)) {
        start.part = Part::FirstStart;
        start.action = Action::UpdateService {
            id: step.name.clone(),
            spec,
            changes: vec![Change::Start],
            is_redeploy: true,
        };
    }
    Some((prepare, start))
}
