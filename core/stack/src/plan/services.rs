//! Plans the steps for services: at most one update for each, unless it has to release a port early.

use super::changes::{Change, spec_changes, with_existing_values};
use super::order::{Turn, fixed_port, turns};
use super::orphans::Pruned;
use super::{Action, Comparison, Deployed, DeployedService, Removal, Step, Wait};
use crate::{Stack, StackService};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::SecretOrConfigKind;
use swarm_spec::{Port, ServiceSpec};

pub fn steps(stack: &Stack, deployed: &Deployed, pruned: &mut Pruned<'_>) -> Vec<Step> {
    let mut steps = Vec::new();
    // The specs of the services that have released ports.
    let mut released: BTreeMap<&str, ServiceSpec> = BTreeMap::new();
    for turn in turns(stack, deployed) {
        match turn {
            Turn::ReleasePorts { service, known, ports, after } => {
                let mut spec = known.spec.clone();
                let is_released = |port: &Port| fixed_port(port).is_some_and(|fixed| ports.contains(&fixed));
                spec.endpoint.ports.retain(|port| !is_released(port));
                released.insert(&service.name, spec.clone());
                let changes = vec![Change::ReleasedPorts(ports.iter().map(|(number, _)| *number).collect())];
                let (id, spec) = (known.id.clone(), spec.into());
                steps.push(step(
                    service,
                    after,
                    Action::UpdateService { id, spec, changes, is_redeploy: false },
                ));
            }
            Turn::Deploy { service, mut after } => {
                steps.extend(pruned.make_way_for(service, deployed.services.get(&service.name), &mut after));
                let create = || Action::CreateService(service.spec.clone().into());
                let Some(known) = deployed.services.get(&service.name) else {
                    steps.push(step(service, after, create()));
                    continue;
                };
                if changes_mode(&known.spec, &service.spec) {
                    let reason =
                        Removal::ModeChanged { from: known.spec.mode.name(), to: service.spec.mode.name() };
                    steps.push(step(service, after, Action::RemoveService { id: known.id.clone(), reason }));
                    steps.push(step(service, Vec::new(), create()));
                } else {
                    let before = released.get(service.name.as_str()).unwrap_or(&known.spec);
                    steps.push(step(service, after, update(service, known, before, deployed)));
                }
            }
        }
    }
    steps
}

fn step(service: &StackService, after: Vec<Wait>, action: Action) -> Step {
    Step { after, ..Step::new(&service.name, Some(service.at), action) }
}

fn update(
    service: &StackService,
    known: &DeployedService,
    before: &ServiceSpec,
    deployed: &Deployed,
) -> Action {
    let mut changes = spec_changes(before, &service.spec);
    if deployed.can_redeploy() {
        for (kind, name) in files(&service.spec) {
            let Some(file) = deployed.files.get(&(kind, name.clone())) else { continue };
            let has_new_data = file.data != Comparison::Same || known.outdated_files.contains(&file.id);
            if has_new_data && known.uses(kind, &file.id) {
                changes.push(Change::SecretOrConfigData(kind, name.clone()));
            }
        }
    }
    if known.registry_login != Comparison::Same {
        changes.push(Change::RegistryLogin);
    }
    if changes.is_empty() {
        if known.is_rollout_paused {
            changes.push(Change::RetryRollout);
        } else if known.is_backing_off || (known.has_given_up && deployed.can_redeploy()) {
            changes.push(Change::RetryTasks);
        } else {
            return Action::KeepService;
        }
    }
    let mut spec = Box::new(with_existing_values(service.spec.clone(), before));
    // The existing tasks would keep their backoff, so the update forces new ones.
    if known.is_backing_off && changes == [Change::RetryTasks] {
        spec.task.force_update = spec.task.force_update.wrapping_add(1);
    }
    Action::UpdateService { id: known.id.clone(), spec, changes, is_redeploy: deployed.can_redeploy() }
}

/// The secrets and configs that the spec uses, by name.
fn files(spec: &ServiceSpec) -> BTreeSet<(SecretOrConfigKind, &String)> {
    let container = &spec.task.container;
    let secrets = container.secrets.iter().map(|secret| (SecretOrConfigKind::Secret, &secret.name));
    secrets.chain(container.configs.iter().map(|config| (SecretOrConfigKind::Config, &config.name))).collect()
}

pub fn changes_mode(before: &ServiceSpec, now: &ServiceSpec) -> bool {
    before.mode.resolve().zip(now.mode.resolve()).is_some_and(|(before, now)| before.is_other_kind(now))
}
