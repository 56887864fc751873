//! Tells a manager which of some volumes exist in this node's engine.

use crate::context::WorkerContext;
use swarm_proto::v1;
use tonic::Status;

pub(crate) async fn find_volumes(
    host: &WorkerContext,
    asked: v1::FindVolumes,
) -> Result<v1::FoundVolumes, Status> {
    let engine = host.task_board.engine_client();
    let docker = engine.ok_or_else(|| Status::unavailable("no Docker engine runs on this node"))?;
    let mut names = Vec::new();
    for name in asked.names {
        if docker.has_volume(&name).await.map_err(|e| Status::unavailable(e.to_string()))? {
            names.push(name);
        }
    }
    Ok(v1::FoundVolumes { names })
}
