//! Reads the output of tasks for managers whose release has no streams.

use crate::context::WorkerContext;
use std::time::Duration;
use swarm_engine::transport::DockerError;
use swarm_proto::v1;
use tokio::time::timeout;
use tonic::Status;

/// Reading stops once an answer has this many bytes.
const MAX_BYTES: usize = 512 * 1024;

/// Returns the container's output. It is cut off at [`MAX_BYTES`], or when reading takes longer than `within`.
pub(crate) async fn read_log(
    host: &WorkerContext,
    request: &v1::ReadLog,
    within: Duration,
) -> Result<v1::LogPiece, Status> {
    let engine = host.task_board.engine_client();
    let docker = engine.ok_or_else(|| Status::unavailable("no Docker engine is running on this node"))?;
    let to_status = |e: DockerError| match e {
        DockerError::Refused { status: 404, message } => Status::not_found(message),
        e => Status::unavailable(e.to_string()),
    };
    let found = docker.inspect_container(&request.container).await.map_err(to_status)?;
    // The cluster may read only the output of this node's tasks, not that of other containers on the host.
    if host.task_board.containers.task_of(&found.id).is_none() {
        return Err(Status::not_found(format!(
            "no task of this node has the container {}",
            request.container
        )));
    }
    let mut piece = v1::LogPiece { is_running: found.state.running, ..v1::LogPiece::default() };
    let reading = async {
        let mut stream = docker.read_log(&found.id, &request.query).await?;
        while let Some(chunk) = stream.next().await? {
            piece.data.extend_from_slice(&chunk);
            if piece.data.len() >= MAX_BYTES {
                piece.is_cut = true;
                break;
            }
        }
        Ok(())
    };
    // After a timeout, return the output read so far. Only its last entry may be incomplete.
    match timeout(within, reading).await {
        Ok(read) => read.map_err(to_status)?,
        Err(_) => piece.is_cut = true,
    }
    Ok(piece)
}
