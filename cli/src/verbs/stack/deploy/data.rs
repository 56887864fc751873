//! Reads where the services of a stack have their data.

use crate::client::Client;
use crate::error::CliError;
use crate::verbs::service::stopping::{Nodes, is_active};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::SLOTS_LEVEL;
use swarm_proto::v1::{self, VolumeStatus};
use swarm_spec::{ServiceSpec, TaskTemplate};
use swarm_stack::Stack;
use swarm_stack::plan::{Deployed, DeployedTask, services_to_inspect};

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
    let volumes = client.volumes().await?;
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
