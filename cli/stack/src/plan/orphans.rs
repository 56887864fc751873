//! Finds the services that are no longer in the files, and decides when `--prune` removes them.
//!
//! They keep serving until the deploy has succeeded. The exception is a service whose published port or writable mount another
//! one takes over, as after a rename. It is removed right before that service starts.

use super::claims::{Claim, exclusive, ports_and_routes, proxy_conflicts};
use super::graph::required;
use super::outline::group_rollback;
use super::{Action, Deployed, DeployedService, Removal, Step, data};
use crate::{Stack, StackService};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{StepWait, Until, is_derived_job};
use swarm_services::{NewWriter, PredecessorKind};
use swarm_spec::{Mount, ServiceSpec};

/// The services of the stack that are not in the files, by name. Those of inactive profiles are in the files.
pub fn find<'d>(
    name: &str,
    stack: &Stack,
    deployed: &'d Deployed,
) -> BTreeMap<&'d String, &'d DeployedService> {
    let in_files: BTreeSet<&String> =
        stack.services.iter().map(|service| &service.name).chain(&stack.inactive_services).collect();
    let own = deployed
        .services
        .iter()
        .filter(|(_, service)| service.stack() == Some(name) && !is_derived_job(&service.spec.labels));
    own.filter(|(name, _)| !in_files.contains(name)).collect()
}

/// Maps each service that needs a port or route of an orphan to one such orphan.
pub fn blocking(orphans: &[String], stack: &Stack, deployed: &Deployed) -> BTreeMap<String, String> {
    let mut holders = BTreeMap::new();
    for (name, orphan) in orphans.iter().filter_map(|name| deployed.services.get_key_value(name)) {
        holders.extend(ports_and_routes(&orphan.spec).into_iter().map(|claim| (claim, name)));
    }
    let mut blocked = BTreeMap::new();
    for StackService { name, spec, .. } in &stack.services {
        let mut needed = ports_and_routes(spec).into_iter().chain(proxy_conflicts(spec, deployed));
        if let Some(holder) = needed.find_map(|claim| holders.get(&claim).copied()) {
            blocked.insert(name.clone(), String::clone(holder));
        }
    }
    blocked
}

fn devices(spec: &ServiceSpec) -> impl Iterator<Item = Claim> {
    let is_device =
        |mount: &&Mount| !mount.read_only && !mount.source.is_empty() && mount.data_kind().is_none();
    spec.task.container.mounts.iter().filter(is_device).map(|mount| Claim::Mount(mount.source.clone()))
}

fn claims(spec: &ServiceSpec, deployed: &Deployed) -> BTreeSet<Claim> {
    exclusive(spec, deployed).into_iter().chain(devices(spec)).collect()
}

fn claims_in_use(known: &DeployedService) -> BTreeSet<Claim> {
    ports_and_routes(&known.spec)
        .into_iter()
        .chain(known.started_spec().into_iter().flat_map(devices))
        .collect()
}

pub struct Pruned<'d> {
    /// The pruned services that have no removal step yet.
    remaining: BTreeMap<&'d String, &'d DeployedService>,
    holders: BTreeMap<Claim, Vec<&'d String>>,
    writers: &'d [NewWriter],
}

impl<'d> Pruned<'d> {
    pub fn new(services: BTreeMap<&'d String, &'d DeployedService>, writers: &'d [NewWriter]) -> Self {
        let mut holders: BTreeMap<Claim, Vec<&String>> = BTreeMap::new();
        for (name, service) in &services {
            claims_in_use(service).into_iter().for_each(|claim| holders.entry(claim).or_default().push(name));
        }
        Self { remaining: services, holders, writers }
    }

    /// Returns the removals that must precede the service's step, and makes that step depend on them. They wait for the same services as
    /// the step, so nothing is removed for a service that will not be deployed.
    pub fn make_way_for(
        &mut self,
        service: &StackService,
        deployed: &Deployed,
        after: &mut Vec<StepWait>,
    ) -> Vec<Step> {
        let had = deployed.services.get(&service.name).map(claims_in_use).unwrap_or_default();
        let wanted = claims(&service.spec, deployed);
        let needed = wanted.difference(&had).cloned().chain(proxy_conflicts(&service.spec, deployed));
        let holders = needed.filter_map(|claim| self.holders.get(&claim)).flatten();
        let writers = data::predecessors(self.writers, &service.name, PredecessorKind::Pruned);
        let holders: BTreeSet<&String> = holders.copied().chain(writers.map(|(name, _)| name)).collect();
        let mut steps = Vec::new();
        for name in &holders {
            if let Some(holder) = self.remaining.remove_entry(name) {
                let rollback = group_rollback(&holder.1.spec);
                steps.push(Step { after: after.clone(), rollback, ..removal(holder) });
            }
        }
        after.extend(holders.into_iter().map(|name| required(name, Until::Finished)));
        steps
    }

    pub fn into_steps(self) -> Vec<Step> {
        self.remaining.into_iter().map(removal).collect()
    }
}

fn removal((name, service): (&String, &DeployedService)) -> Step {
    Step::new(name, None, Action::RemoveService { id: service.id.clone(), reason: Removal::Pruned })
}
