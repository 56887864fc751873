//! Splits the step of a service in two: the first pulls the image and runs the hook, and the second lets the tasks start.
//!
//! A renamed service is prepared while its predecessor still serves. Its hook may then use their volume, as in any update.

use super::claims::{Claim, ports_and_routes};
use super::graph::Graph;
use super::rollout::Rollout;
use super::route_moves::RouteMove;
use super::services::without;
use super::{Action, Change, Deployed, Part, Step};
use crate::route_labels;
use std::collections::BTreeSet;
use swarm_model::RELEASE_RUNS_LEVEL;
use swarm_spec::{DataKind, ServiceSpec};

/// Does nothing if the start of the service cannot be held.
pub fn split(graph: &mut Graph, rollout: &Rollout<'_>, deployed: &Deployed, moves: &[RouteMove<'_>]) {
    if deployed.feature_level < RELEASE_RUNS_LEVEL || rollout.spec.mode.is_job() || !rollout.has_replicas() {
        return;
    }
    let removed = graph.removals_for(rollout.id).filter_map(|(_, step)| deployed.services.get(&step.name));
    let predecessors = Vec::from_iter(removed.map(|known| &known.spec));
    if let Some(prepared) = prepared_spec(rollout, &predecessors)
        && let Some((id, step)) = graph.last_step(&rollout.service.name)
        && let Some((prepare, start)) = halves(step, with_given_routes(prepared, moves))
    {
        graph.split(id, prepare, start);
    }
}

/// The old tasks serve these until the service starts.
fn with_given_routes(mut spec: ServiceSpec, moves: &[RouteMove<'_>]) -> ServiceSpec {
    for moved in moves.iter().filter(|moved| *moved.holder == spec.name) {
        route_labels::add_to(&mut spec.labels, &moved.route);
    }
    spec
}

/// `None` if no task can be held next to those of the predecessors.
fn prepared_spec(rollout: &Rollout<'_>, predecessors: &[&ServiceSpec]) -> Option<ServiceSpec> {
    if predecessors.is_empty() {
        return Some(rollout.spec.clone());
    }
    let before = rollout.known.map(|known| &known.spec);
    let mut new_claims = &ports_and_routes(&rollout.spec) - &before.map(ports_and_routes).unwrap_or_default();
    // It queues for the routes of its predecessors, so that requests wait for it once they are gone.
    let inherited = BTreeSet::from_iter(predecessors.iter().copied().flat_map(ports_and_routes));
    new_claims.retain(|claim| !(matches!(claim, Claim::Route(_)) && inherited.contains(claim)));
    let mut spec = without(&rollout.spec, &new_claims);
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
    let mut prepare = Step { part: Part::Prepare, depends_on: Vec::new(), ..step.clone() };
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
