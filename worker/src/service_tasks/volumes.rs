//! Tells a manager which of some volumes exist in this node's engine, and which containers other than its tasks use them.

use crate::context::WorkerContext;
use swarm_engine::api::{ContainerSummary, EngineVolume};
use swarm_engine::transport::DockerError;
use swarm_proto::v1;
use swarm_services::{NODE_LABEL, TASK_NAME_LABEL, role_by_name};
use tonic::Status;

pub(crate) async fn find_volumes(
    host: &WorkerContext,
    request: v1::FindVolumes,
) -> Result<v1::FoundVolumes, Status> {
    let engine = host.task_board.engine_client();
    let docker = engine.ok_or_else(|| Status::unavailable("no Docker engine is running on this node"))?;
    let unavailable = |e: DockerError| Status::unavailable(e.to_string());
    let is_foreign =
        |container: &ContainerSummary| node_of_task(container) != Some(host.config.node.as_str());
    let mut found = v1::FoundVolumes::default();
    for name in request.names {
        if let Some(EngineVolume { driver, options, .. }) =
            docker.inspect_volume(&name).await.map_err(unavailable)?
        {
            let mut users = docker.volume_users(&[&name]).await.map_err(unavailable)?;
            users.retain(|user| user.is_active() && is_foreign(user));
            let leftovers = users.iter().filter(|user| node_of_task(user).is_some());
            found.leftovers.extend(leftovers.map(|user| user.name().to_owned()));
            users.retain(|user| user.mounts.iter().any(|mount| mount.name == name && mount.is_writable));
            found.volumes.push(v1::EngineVolume {
                name: name.clone(),
                driver,
                options: options.into_iter().collect(),
                writers: users.iter().map(|user| user.name().to_owned()).collect(),
            });
            found.names.push(name);
        }
    }
    found.leftovers.sort();
    found.leftovers.dedup();
    Ok(found)
}

/// A host that has lost its state directory keeps running the containers of its former node id. Their record is lost too, so only the
/// name tells them from a user's container that has inherited the labels.
fn node_of_task(container: &ContainerSummary) -> Option<&str> {
    role_by_name(container.name(), container.labels.get(TASK_NAME_LABEL)?)?;
    container.labels.get(NODE_LABEL).map(String::as_str)
}
