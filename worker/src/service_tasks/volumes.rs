//! Tells a manager which of some volumes exist in this node's engine, and whether tasks of a former node still use them.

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
    // A host that has lost its state directory keeps running the containers of its former node id. Their record is lost too, so only
    // the name tells them from a user's container that has inherited the labels.
    let is_leftover = |container: &ContainerSummary| {
        let task_name = container.labels.get(TASK_NAME_LABEL);
        matches!(container.state.as_str(), "running" | "paused" | "restarting")
            && container.labels.get(NODE_LABEL).is_some_and(|node| node != host.config.node.as_str())
            && task_name.is_some_and(|task_name| role_by_name(container.name(), task_name).is_some())
    };
    let mut found = v1::FoundVolumes::default();
    for name in request.names {
        if let Some(EngineVolume { driver, options, .. }) =
            docker.inspect_volume(&name).await.map_err(unavailable)?
        {
            let users = docker.all_containers("volume", &[&name]).await.map_err(unavailable)?;
            found.leftovers.extend(users.into_iter().filter(is_leftover).map(|user| user.name().to_owned()));
            found.volumes.push(v1::EngineVolume {
                name: name.clone(),
                driver,
                options: options.into_iter().collect(),
            });
            found.names.push(name);
        }
    }
    found.leftovers.sort();
    found.leftovers.dedup();
    Ok(found)
}
