//! Has [`compare_data`] compare a stack with the cluster. `messages` turns its findings into conflicts and warnings.

mod messages;

pub use messages::{conflicts, cycle, warnings};

use super::{Deployed, DeployedService, orphans};
use crate::{Stack, StackService};
use swarm_services::{
    DataChanges, NewWriter, PredecessorKind, ServiceFate, ServiceTransition, Storage, compare_data,
};

pub fn compare(name: &str, stack: &Stack, deployed: &Deployed, prune: bool) -> DataChanges {
    let services = fates(name, stack, deployed, prune).into_iter();
    compare_data(&Vec::from_iter(
        services.map(|(name, fate)| transition(name, deployed.services.get(name), fate)),
    ))
}

/// The services whose tasks the plan needs in [`DeployedService::tasks`]. Empty if the deploy cannot affect any data.
pub fn services_to_inspect(name: &str, stack: &Stack, deployed: &Deployed) -> Vec<String> {
    let keeps_all = stack.services.iter().all(|service| keeps_mounts(service, deployed));
    if keeps_all && orphans::find(name, stack, deployed).is_empty() {
        return Vec::new();
    }
    let names = fates(name, stack, deployed, false).into_iter().map(|(name, _)| name);
    names.filter(|name| deployed.services.contains_key(*name)).cloned().collect()
}

/// The services of this kind that must stop before `service` starts, each with the finding that says so.
pub fn predecessors<'w>(
    writers: &'w [NewWriter],
    service: &str,
    kind: PredecessorKind,
) -> impl Iterator<Item = (&'w String, &'w NewWriter)> {
    let own = writers.iter().filter(move |writer| writer.service == service);
    let pairs = own.flat_map(|writer| writer.predecessors.iter().map(move |other| (other, writer)));
    pairs.filter(move |(other, _)| other.kind == kind).map(|(other, writer)| (&other.service, writer))
}

fn keeps_mounts(service: &StackService, deployed: &Deployed) -> bool {
    let new = &service.spec;
    let Some(DeployedService { spec: old, is_start_held, .. }) = deployed.services.get(&service.name) else {
        return new.task.container.mounts.is_empty();
    };
    let [old_targets, new_targets] = [old, new]
        .map(|spec| spec.task.container.mounts.iter().map(|mount| (&mount.target, mount.data_kind())));
    !is_start_held
        && old.mode.resolve() == new.mode.resolve()
        && old_targets.eq(new_targets)
        && Storage::of(old) == Storage::of(new)
}

fn fates<'s>(
    name: &str,
    stack: &'s Stack,
    deployed: &'s Deployed,
    prune: bool,
) -> Vec<(&'s String, ServiceFate<'s>)> {
    let listed = stack.services.iter().map(|service| (&service.name, ServiceFate::Deployed(&service.spec)));
    let inactive = stack.inactive_services.iter().filter(|name| deployed.services.contains_key(*name));
    let fate = if prune { ServiceFate::Pruned } else { ServiceFate::Orphaned };
    let unlisted = orphans::find(name, stack, deployed).into_keys().map(|name| (name, fate));
    listed.chain(inactive.map(|name| (name, ServiceFate::Inactive))).chain(unlisted).collect()
}

fn transition<'s>(
    name: &'s str,
    known: Option<&'s DeployedService>,
    fate: ServiceFate<'s>,
) -> ServiceTransition<'s> {
    let known = known.filter(|known| known.has_started());
    let tasks = || known.into_iter().flat_map(|known| &known.tasks);
    let updating = known.filter(|known| known.has_unfinished_update || known.is_gated);
    let running = known.into_iter().flat_map(|known| &known.running_specs);
    ServiceTransition {
        name,
        before: known.and_then(DeployedService::started_spec),
        earlier: running.chain(updating.and_then(|known| known.previous.as_ref())).collect(),
        has_live_tasks: tasks().any(|task| task.is_live),
        anonymous_volumes: tasks().flat_map(|task| &task.anonymous_volumes).collect(),
        fate,
    }
}

#[cfg(test)]
mod random_edits;
#[cfg(test)]
mod tests;
