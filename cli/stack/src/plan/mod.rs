//! Computes the steps that make the cluster match a stack.
//!
//! `stack deploy` has a manager validate these steps, prints them, and commits them as a release. It decides nothing else, so the
//! output and the changes cannot disagree. Steps run concurrently, so every order that matters is a wait. A plan depends only on the
//! stack and the cluster's present state, so the plan during or after an unfinished release is the remainder of the first one.

mod certificates;
mod changes;
mod claims;
mod conflicts;
mod data;
mod deployed;
mod describe;
mod gates;
mod graph;
mod groups;
mod holds;
mod logins;
mod order;
mod orphans;
mod outline;
mod prepare;
mod prerequisites;
mod public_ports;
mod rollout;
mod route_transfers;
mod services;
mod transfers;
mod unused;
mod warnings;

pub use changes::{Change, spec_changes};
pub(crate) use changes::{comparable, exact_changes};
pub use conflicts::object_conflicts;
pub use data::services_to_inspect;
pub use deployed::{
    Comparison, Deployed, DeployedSecretOrConfig, DeployedService, DeployedTask, DeployedVolume,
};
pub use logins::{has_stricter_login, opened_route};
pub use outline::PlannedStep;
pub use public_ports::{PublicPorts, newly_public_ports};
pub(crate) use services::files_of;
pub use swarm_services::{NewWriter, PredecessorKind, hook_output_warnings};
pub use unused::{ObjectKind, UnusedObject};

use crate::{At, Contents, Problem, Stack, StackSecretOrConfig};
use orphans::Pruned;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{GroupRollback, NetworkSpec, SecretOrConfigKind, StepWait};
use swarm_spec::ServiceSpec;

#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    /// The stack's name.
    pub stack: String,
    /// As in [`Stack`].
    pub restores: Option<u32>,
    pub steps: Vec<Step>,
    /// Removes the pruned services that block no other service. Runs last, and only if nothing has failed.
    pub cleanup: Vec<Step>,
    /// The services that get a route while another one still serves it.
    pub route_takers: BTreeSet<String>,
    /// Services of the stack that are no longer in the files, and stay because the deploy does not prune.
    pub orphans: Vec<String>,
    /// For each service that needs a port or route of an orphan, the name of that orphan.
    pub blocking_orphans: BTreeMap<String, String>,
    /// Deployed services whose profiles are not active. They are neither updated nor pruned, as in Compose.
    pub inactive: Vec<String>,
    /// The networks, secrets and configs that pruning leaves behind. Empty if the deploy does not prune.
    pub unused: Vec<UnusedObject>,
    /// Before the step of such a service, the old tasks of its predecessors must have exited.
    pub new_writers: Vec<NewWriter>,
    /// Settings that the steps cannot apply, and data that they leave behind.
    pub warnings: Vec<Problem>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// The object's name in the cluster.
    pub name: String,
    /// `None` if the object is not in the files.
    pub at: Option<At>,
    pub after: Vec<StepWait>,
    pub action: Action,
    part: Part,
    group: Option<u32>,
    rollback: GroupRollback,
    /// As in [`swarm_model::ReleaseStep`]. Only on the last step of a service.
    takes_from: Vec<String>,
    /// The `depends_on` of the files, by full names. Only on the last step of a service.
    depends_on: Vec<StepWait>,
}

/// Tells the steps of a prepared service apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The action describes the whole change.
    Main,
    /// Only pulls the image and runs the hook.
    Prepare,
    /// Starts the service that its preparation has created.
    FirstStart,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    CreateNetwork(Box<NetworkSpec>),
    CreateFile {
        kind: SecretOrConfigKind,
        contents: Contents,
    },
    UpdateFile {
        kind: SecretOrConfigKind,
        id: String,
        contents: Contents,
        data: Comparison,
        /// The IDs of services that get the new data in their own step, instead of now.
        deferred: Vec<String>,
    },
    /// The service's successors wait until its containers have exited, because they reuse its ports and volumes.
    RemoveService {
        id: String,
        reason: Removal,
    },
    CreateService(Box<ServiceSpec>),
    UpdateService {
        /// The service's name, if an earlier step creates it.
        id: String,
        spec: Box<ServiceSpec>,
        changes: Vec<Change>,
        /// Also takes the current data of secrets and configs, and retries failed tasks.
        is_redeploy: bool,
    },
    /// The service already matches the files. Services that depend on it still wait for its own dependencies.
    KeepService,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    Pruned,
    /// The next step creates it again, as a job, because the mode of a service cannot change.
    ModeChanged {
        from: &'static str,
        to: &'static str,
    },
}

/// With `prune`, services that are no longer in the files are removed. The errors are the conflicts between the stack and the cluster.
pub fn plan(name: &str, stack: &Stack, deployed: &Deployed, prune: bool) -> Result<Plan, Vec<Problem>> {
    let mut conflicts = conflicts::find(name, stack, deployed);
    let data = data::compare(name, stack, deployed, prune);
    conflicts.extend(data::conflicts(&data, stack, deployed));
    if !conflicts.is_empty() {
        return Err(conflicts);
    }
    transfers::check_swaps(stack, deployed, &data.new_writers)?;
    let new_networks = stack.networks.iter().filter(|network| !deployed.networks.contains_key(&network.name));
    let networks = new_networks.filter_map(|network| {
        Some(Step::new(&network.name, Some(network.at), Action::CreateNetwork(network.spec.clone()?.into())))
    });
    let files = stack.files.iter().filter_map(|file| file_step(name, stack, file, deployed));
    let mut steps: Vec<Step> = networks.chain(files).collect();
    let unlisted = orphans::find(name, stack, deployed);
    let orphans = if prune { Vec::new() } else { unlisted.keys().copied().cloned().collect() };
    let removed = if prune { unlisted } else { BTreeMap::new() };
    let of_routes = route_transfers::find(name, stack, deployed);
    let route_takers =
        route_transfers::takers(&of_routes, stack, deployed, &removed.keys().copied().collect())?;
    let mut pruned = Pruned::new(removed, &data.new_writers);
    let turns = order::turns(prerequisites::sort(stack, &data.new_writers)?, deployed);
    let services = services::steps(turns, stack, deployed, &mut pruned, &data.new_writers)?;
    let (services, order_warnings) = holds::add(services, stack, deployed, &of_routes)?;
    steps.extend(services);
    let cleanup = pruned.into_steps();
    let unused = if prune { unused::find(name, stack, deployed, &steps) } else { Vec::new() };
    let inactive = stack
        .inactive_services
        .iter()
        .filter(|name| deployed.services.contains_key(*name))
        .cloned()
        .collect();
    Ok(Plan {
        stack: name.into(),
        restores: stack.restores,
        steps,
        cleanup,
        route_takers,
        blocking_orphans: orphans::blocking(&orphans, stack, deployed),
        orphans,
        inactive,
        unused,
        warnings: [
            warnings::find(name, stack, deployed),
            data::warnings(&data, stack, deployed),
            order_warnings,
            of_routes.iter().filter_map(route_transfers::RouteTransfer::warn_of_lost_login).collect(),
        ]
        .concat(),
        new_writers: data.new_writers,
    })
}

fn file_step(name: &str, stack: &Stack, file: &StackSecretOrConfig, deployed: &Deployed) -> Option<Step> {
    let (kind, contents) = (file.kind, file.contents.clone()?);
    let action = match deployed.files.get(&(kind, file.name.clone())) {
        None => Action::CreateFile { kind, contents },
        Some(known) if known.data == Comparison::Same && known.labels == contents.labels => return None,
        Some(known) => {
            // The stack's own services get the new data in their own step, so that each is updated once. Also deferred are those that
            // stop using the file, and those that this deploy leaves alone.
            let own = deployed.services.values().filter(|service| service.stack() == Some(name));
            let is_user = |service: &DeployedService| {
                service.uses(kind, &known.id) || certificates::drops_host(stack, service, file)
            };
            let users = own.filter(|service| deployed.can_redeploy() && is_user(service));
            let deferred = users.map(|service| service.id.clone()).collect();
            Action::UpdateFile { kind, id: known.id.clone(), contents, data: known.data, deferred }
        }
    };
    Some(Step::new(&file.name, Some(file.at), action))
}

impl Plan {
    /// True if a step changes a service, secret or config that exists.
    pub fn has_updates(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step.action, Action::UpdateFile { .. } | Action::UpdateService { .. }))
    }

    pub fn has_changes(&self) -> bool {
        self.all_steps().any(|step| step.action != Action::KeepService)
    }

    pub fn all_steps(&self) -> impl Iterator<Item = &Step> {
        self.steps.iter().chain(&self.cleanup)
    }
}

impl Step {
    /// True if the step only gives up ports or routes that another service takes over.
    pub fn is_release(&self) -> bool {
        let Action::UpdateService { changes, .. } = &self.action else { return false };
        matches!(changes.first(), Some(Change::ReleasedPorts(_) | Change::ReleasedRoutes(_)))
    }

    /// True if the step releases ports or routes, and keeps the service's program.
    pub fn only_releases(&self) -> bool {
        self.is_release() && matches!(self.action, Action::UpdateService { is_redeploy: false, .. })
    }

    fn is_removal(&self) -> bool {
        matches!(self.action, Action::RemoveService { .. })
    }

    fn is_of_new_service(&self) -> bool {
        self.part == Part::FirstStart || matches!(self.action, Action::CreateService(_))
    }

    fn new(name: &str, at: Option<At>, action: Action) -> Self {
        Self {
            name: name.into(),
            at,
            after: Vec::new(),
            action,
            part: Part::Main,
            group: None,
            rollback: GroupRollback::Never,
            takes_from: Vec::new(),
            depends_on: Vec::new(),
        }
    }
}

#[cfg(test)]
mod route_tests;
#[cfg(test)]
mod tests;
