//! Reads where the services of a stack have their data, and holds back a new writer until the previous ones have exited.

use crate::client::Client;
use crate::error::CliError;
use crate::render::gates::awaits_promotion;
use crate::verbs::service::stopping::{
    DownNodes, Leftovers, Nodes, grace_period, is_active, wait_until_exited,
};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::SLOTS_LEVEL;
use swarm_proto::v1::{self, VolumeStatus};
use swarm_spec::{ServiceSpec, TaskTemplate};
use swarm_stack::Stack;
use swarm_stack::plan::{
    Action, Deployed, DeployedTask, NewWriter, Plan, PredecessorKind, services_to_inspect,
};

/// Adds the tasks and the nodes of volumes, if the plan needs them.
pub async fn read(
    client: &Client,
    name: &str,
    stack: &Stack,
    deployed: &mut Deployed,
) -> Result<(), CliError> {
    let services = services_to_inspect(name, stack, deployed);
    if services.is_empty() {
        return Ok(());
    }
    let nodes = Nodes::read(client).await?;
    for (_, known) in deployed.services.iter_mut().filter(|(name, _)| services.contains(name)) {
        let listed = client.tasks_with_templates(&known.id).await?;
        known.running_specs = running_specs(&known.spec, &listed);
        known.tasks = latest_tasks(&listed.tasks).map(|task| deployed_task(task, &nodes)).collect();
    }
    if deployed.feature_level < SLOTS_LEVEL {
        return Ok(());
    }
    let list = |request| async move { client.control().list_volumes(request).await };
    let volumes = client.read(v1::ListVolumesRequest::default(), list).await?.volumes;
    for volume in volumes.into_iter().filter(|volume| volume.status() != VolumeStatus::Outdated) {
        if let Some(hiding) = volume.hidden_by {
            deployed.note_anonymous_volume(&volume.service, &volume.hostname, hiding.into());
        }
        deployed.volume_hosts.entry(volume.name).or_default().insert(volume.hostname);
    }
    Ok(())
}

fn running_specs(current: &ServiceSpec, listed: &v1::ListTasksResponse) -> Vec<ServiceSpec> {
    let versions: BTreeSet<u64> = listed
        .tasks
        .iter()
        .filter(|task| is_active(task) && !task.is_held)
        .map(|task| task.version)
        .collect();
    let running = listed.templates.iter().filter(|template| versions.contains(&template.version));
    let parsed = running.filter_map(|template| TaskTemplate::parse(&template.document).ok());
    parsed.map(|task| ServiceSpec { task, ..current.clone() }).collect()
}

/// The tasks that have not exited, and the last one of each slot.
fn latest_tasks(tasks: &[v1::Task]) -> impl Iterator<Item = &v1::Task> {
    let placed = tasks.iter().filter(|task| !task.node.is_empty());
    let mut newest_ms: BTreeMap<u32, u64> = BTreeMap::new();
    for task in placed.clone() {
        let newest = newest_ms.entry(task.slot).or_default();
        *newest = task.created_ms.max(*newest);
    }
    placed.filter(move |task| {
        task.wanted || is_active(task) || newest_ms.get(&task.slot) == Some(&task.created_ms)
    })
}

fn deployed_task(task: &v1::Task, nodes: &Nodes) -> DeployedTask {
    let volumes = task.status.iter().flat_map(|status| &status.anonymous_volumes);
    DeployedTask {
        hostname: nodes.hostname(&task.node),
        is_live: task.wanted && is_active(task),
        is_unreachable: is_active(task) && !nodes.can_report(&task.node),
        anonymous_volumes: volumes.cloned().map(Into::into).collect(),
    }
}

/// Call this once the predecessors are removed or updated. The cluster forgets the mounts of a removed service, so all of the stack's
/// count, including those that an interrupted deploy has removed.
pub async fn wait_for_predecessors(client: &Client, plan: &Plan, writer: &NewWriter) -> Result<(), CliError> {
    let may_be_shared = writer.storage.may_be_shared();
    // On a local volume, the scheduler itself waits for the tasks of removed services.
    if writer.predecessors.is_empty() && !may_be_shared {
        return Ok(());
    }
    let services = client.services("").await?;
    let mut holders = BTreeMap::new();
    for other in writer.predecessors.iter().filter(|other| other.kind != PredecessorKind::Inactive) {
        let Some(service) = services.iter().find(|service| service.name == other.service) else { continue };
        if other.kind == PredecessorKind::Updated && awaits_promotion(service) {
            let cause = format!(
                "service \"{}\" cannot take over {} while the stable tasks of service \"{}\" use it",
                writer.service, writer.storage, service.name
            );
            return Err(CliError::Failed(cause).with_help("promote the canaries, then deploy again"));
        }
        holders.insert(&service.id, service);
    }
    let leftovers = Leftovers::new(&plan.stack, &services);
    // A service that is created again under its name is no different from one that fails over.
    let is_removed = |task: &v1::Task| leftovers.contains(task) && task.service_name != writer.service;
    let is_outgoing =
        |task: &v1::Task| holders.get(&task.service).is_some_and(|holder| is_replaced(task, holder));
    let down = |task: &v1::Task| if_node_is_down(plan, writer, &task.service_name);
    let grace = holders.values().map(|service| grace_period(service)).max().unwrap_or_default();
    wait_until_exited(client, grace, |task| (is_removed(task) || is_outgoing(task)).then(|| down(task))).await
}

/// A service that the plan creates again, as after `stack rm`, was not renamed to the writer.
fn if_node_is_down(plan: &Plan, writer: &NewWriter, service: &str) -> DownNodes {
    let is_predecessor = writer.predecessors.iter().any(|other| other.service == service);
    let has_unknown_mounts = !plan
        .steps
        .iter()
        .any(|step| step.name == service && matches!(step.action, Action::CreateService(_)));
    if writer.storage.may_be_shared() && (is_predecessor || has_unknown_mounts) {
        DownNodes::Fail
    } else {
        DownNodes::Warn
    }
}

/// The run of a scheduled job continues through an update.
fn is_replaced(task: &v1::Task, service: &v1::Service) -> bool {
    is_active(task) && (!task.wanted || (service.schedule().is_some() && task.version != service.version))
}
