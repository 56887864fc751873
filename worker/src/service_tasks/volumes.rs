//! Tells a manager which of some volumes exist in this node's engine, and whether tasks of a former node still use them.

use super::supervisor::NODE_LABEL;
use crate::context::WorkerContext;
use swarm_engine::api::{ContainerSummary, EngineVolume};
use swarm_engine::transport::DockerError;
use swarm_proto::v1;
use tonic::Status;

pub(crate) async fn find_volumes(
    host: &WorkerContext,
    request: v1::FindVolumes,
) -> Result<v1::FoundVolumes, Status> {
    let engine = host.task_board.engine_client();
    let docker = engine.ok_or_else(|| Status::unavailable("no Docker engine is running on this node"))?;
    let unavailable = |e: DockerError| Status::unavailable(e.to_string());
    // A host that has lost its state directory keeps running the containers of its former node id.
    let is_leftover = |container: &ContainerSummary| {
        matches!(container.state.as_str(), "running" | "paused" | "restarting")
            && container.labels.get(NODE_LABEL).is_some_and(|node| node != host.config.node.as_str())
    };
    let mut found = v1::FoundVolumes::default();
    for name in request.names {
        if let Some(EngineVolume { driver, options }) =
            docker.inspect_volume(&name).await.map_err(unavailable)?
        {
            let users = docker.all_containers("volume", &[&name]).await.map_err(unavailable)?;
            let names =
                users.into_iter().filter(is_leftover).filter_map(|user| user.names.into_iter().next());
            found.leftovers.extend(names.map(|name| name.trim_start_matches('/').to_owned()));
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
