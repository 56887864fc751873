//! Plans the steps for services: at most one update for each, unless it has to release a port or route early.

use super::changes::{Change, exact_changes, has_other_container, spec_changes, with_existing_values};
use super::claims::{Claim, ports_and_routes};
use super::order::Turn;
use super::orphans::Pruned;
use super::outline::group_rollback;
use super::prerequisites::depends_on;
use super::{Action, Comparison, Deployed, DeployedService, Removal, Step};
use crate::{Problem, Stack, StackService, route_labels};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{SecretOrConfigKind, StepWait};
use swarm_services::NewWriter;
use swarm_spec::ServiceSpec;

pub fn steps(
    turns: Vec<Turn<'_>>,
    stack: &Stack,
    deployed: &Deployed,
    pruned: &mut Pruned<'_>,
    writers: &[NewWriter],
) -> Result<Vec<Step>, Vec<Problem>> {
    let mut steps = Vec::new();
    // The specs of the services that have released ports or routes.
    let mut released: BTreeMap<&str, ServiceSpec> = BTreeMap::new();
    for turn in turns {
        match turn {
            Turn::Release { service, known, claims, after } => {
                let goes_back = stack.restores.is_some() && deployed.can_redeploy() && may_not_start(known);
                if goes_back {
                    check_early_rollback(service, known, writers)?;
                }
                let (spec, changes) = release(known, claims, goes_back.then_some(&service.spec));
                released.insert(&service.name, spec.clone());
                let id = known.id.clone();
                let action = Action::UpdateService { id, spec: spec.into(), changes, is_redeploy: goes_back };
                steps.push(step(service, after, action));
            }
            Turn::Deploy { service, mut after } => {
                steps.extend(pruned.make_way_for(service, deployed, &mut after));
                let create = || Action::CreateService(service.spec.clone().into());
                let Some(known) = deployed.services.get(&service.name) else {
                    steps.push(last_step(stack, service, after, create()));
                    continue;
                };
                if changes_mode(&known.spec, &service.spec) {
                    let reason =
                        Removal::ModeChanged { from: known.spec.mode.name(), to: service.spec.mode.name() };
                    steps.push(step(service, after, Action::RemoveService { id: known.id.clone(), reason }));
                    steps.push(last_step(stack, service, Vec::new(), create()));
                } else {
                    let before = released.get(service.name.as_str()).unwrap_or(&known.spec);
                    let action = update(stack, service, known, before, deployed);
                    steps.push(last_step(stack, service, after, action));
                }
            }
        }
    }
    Ok(steps)
}

/// A broken version cannot restart to release its ports, and the former one cannot start early without its data or in another mode.
fn check_early_rollback(
    service: &StackService,
    known: &DeployedService,
    writers: &[NewWriter],
) -> Result<(), Vec<Problem>> {
    let need = if changes_mode(&known.spec, &service.spec) {
        "change its mode"
    } else if takes_data(service, writers) {
        "take data back"
    } else {
        return Ok(());
    };
    let text = format!(
        "service \"{}\" is failing, and cannot both release a port or route and {need} in one rollback; remove it with \
         `swarmctl service rm {}`, which keeps its named volumes, and roll back again",
        service.name, known.id
    );
    Err(vec![Problem::new(service.at, text)])
}

fn takes_data(service: &StackService, writers: &[NewWriter]) -> bool {
    writers.iter().any(|writer| writer.service == service.name && !writer.predecessors.is_empty())
}

fn may_not_start(known: &DeployedService) -> bool {
    known.has_not_come_up || known.is_rollout_paused || known.has_given_up
}

/// The taker waits for this update, so a rollback that leaves a broken version gives its `target` at once.
fn release(
    known: &DeployedService,
    claims: BTreeSet<Claim>,
    target: Option<&ServiceSpec>,
) -> (ServiceSpec, Vec<Change>) {
    let current = without(&known.spec, &claims);
    let mut changes = releases(claims);
    let effects = spec_changes(&known.spec, &current).into_iter();
    changes.extend(effects.filter(|change| matches!(change, Change::TargetPorts { .. })));
    let Some(target) = target else { return (current, changes) };
    let spec = without(target, &(&ports_and_routes(target) - &ports_and_routes(&current)));
    changes.extend(exact_changes(&current, &spec));
    (spec, changes)
}

pub fn without(spec: &ServiceSpec, claims: &BTreeSet<Claim>) -> ServiceSpec {
    let is_kept = |claim: Option<Claim>| claim.is_none_or(|claim| !claims.contains(&claim));
    let mut spec = spec.clone();
    spec.endpoint.ports.retain(|port| is_kept(Claim::of_port(port)));
    spec.labels.retain(|label, value| {
        is_kept(route_labels::of_label(label, value).map(|route| Claim::Route(route.name())))
    });
    spec
}

fn releases(claims: BTreeSet<Claim>) -> Vec<Change> {
    let (mut ports, mut names) = (Vec::new(), Vec::new());
    for claim in claims {
        match claim {
            Claim::Port { published, .. } => ports.push(published),
            Claim::Route(name) => names.push(name),
            Claim::Mount(_) => {}
        }
    }
    let ports = (!ports.is_empty()).then_some(Change::ReleasedPorts(ports));
    ports.into_iter().chain((!names.is_empty()).then_some(Change::ReleasedRoutes(names))).collect()
}

fn step(service: &StackService, after: Vec<StepWait>, action: Action) -> Step {
    Step { after, ..Step::new(&service.name, Some(service.at), action) }
}

fn last_step(stack: &Stack, service: &StackService, after: Vec<StepWait>, action: Action) -> Step {
    Step {
        rollback: group_rollback(&service.spec),
        depends_on: depends_on(service, stack),
        ..step(service, after, action)
    }
}

fn update(
    stack: &Stack,
    service: &StackService,
    known: &DeployedService,
    before: &ServiceSpec,
    deployed: &Deployed,
) -> Action {
    let mut in_effect = before.clone();
    if known.is_unrouted && service.has_routes() {
        route_labels::take_from(&mut in_effect.labels);
    }
    let is_rollback = stack.restores.is_some();
    let wanted = service.spec.clone();
    let mut spec = Box::new(if is_rollback { wanted } else { with_existing_values(wanted, before) });
    // A renewal discards data, so a deploy resumes a failed one only on request.
    if known.has_unfinished_update
        && (known.is_rollout_paused || known.has_failed_hook)
        && let Some(stable) = &known.previous
    {
        let requested = service.spec.task.container.renewal();
        let completed = stable.task.container.renewal().min(before.task.container.renewal());
        spec.task.container.set_renewal(requested.max(completed));
    }
    let mut changes = exact_changes(&in_effect, &spec);
    if deployed.can_redeploy() {
        for (kind, name) in files_of(&service.spec) {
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
    if changes.is_empty() && is_rollback && spec.mode.is_job() {
        return Action::KeepService;
    }
    // Every redeploy of the same container runs a failed hook again.
    if !is_rollback && known.has_failed_hook && !has_other_container(before, &spec, &changes) {
        changes.push(Change::RetryHook);
    }
    if changes.is_empty() {
        if known.is_start_held {
            changes.push(Change::Start);
        } else if known.is_rollout_paused {
            changes.push(Change::RetryRollout);
        } else if known.is_backing_off || (known.has_given_up && deployed.can_redeploy()) {
            changes.push(Change::RetryTasks);
        } else {
            return Action::KeepService;
        }
    }
    // The existing tasks would keep their backoff, so the update forces new ones.
    if known.is_backing_off && changes == [Change::RetryTasks] {
        spec.task.force_update = spec.task.force_update.wrapping_add(1);
    }
    Action::UpdateService { id: known.id.clone(), spec, changes, is_redeploy: deployed.can_redeploy() }
}

/// The secrets and configs that the spec uses, by name.
pub fn files_of(spec: &ServiceSpec) -> BTreeSet<(SecretOrConfigKind, &String)> {
    let container = &spec.task.container;
    let secrets = container.secrets.iter().map(|secret| (SecretOrConfigKind::Secret, &secret.name));
    secrets.chain(container.configs.iter().map(|config| (SecretOrConfigKind::Config, &config.name))).collect()
}

pub fn changes_mode(before: &ServiceSpec, now: &ServiceSpec) -> bool {
    before.mode.resolve().zip(now.mode.resolve()).is_some_and(|(before, now)| before.is_other_kind(now))
}
