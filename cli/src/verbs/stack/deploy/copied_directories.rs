//! Finds the new bind mounts whose files somebody has put on every node. Nodes must not create those, so their tasks can fail over.

use super::node_paths::NodePaths;
use crate::client::Client;
use crate::error::CliError;
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use swarm_spec::Mount;
use swarm_stack::{Stack, StackService};

/// Later deploys keep what this one decides. By then, the files could be those that the service's tasks have written.
pub async fn require(client: &Client, cluster: &Cluster, stack: &mut Stack) -> Result<(), CliError> {
    let mut candidates = Vec::new();
    for service in &mut stack.services {
        let paths = new_paths(service, cluster)?;
        candidates.extend((!paths.is_empty()).then_some((service, paths)));
    }
    if candidates.is_empty() {
        return Ok(());
    }
    let nodes =
        NodePaths::ask(client, candidates.iter().flat_map(|(_, paths)| paths.clone()).collect()).await?;
    for (service, mut paths) in candidates {
        paths.retain(|path| nodes.is_on_every_node(service, path));
        for mount in &mut service.spec.task.container.mounts {
            mount.bind.create_mountpoint &= !paths.contains(&mount.source);
        }
    }
    Ok(())
}

fn new_paths(service: &StackService, cluster: &Cluster) -> Result<Vec<String>, CliError> {
    let deployed = cluster.services.get(&service.name).map(spec_of).transpose()?.unwrap_or_default();
    let is_new = |mount: &&Mount| deployed.task.container.mounts.iter().all(|old| old.source != mount.source);
    let can_move = service.spec.mode.replicated.is_some();
    let mounts = service.spec.task.container.mounts.iter();
    let created = mounts.filter(|mount| can_move && mount.bind.create_mountpoint && mount.may_keep_data());
    Ok(created.filter(is_new).map(|mount| mount.source.clone()).collect())
}
