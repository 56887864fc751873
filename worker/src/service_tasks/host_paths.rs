//! Tells clients and the leader what a bind mount would find on this node.

use super::data::probe::HostPath;
use crate::context::WorkerContext;
use std::path::{Path, PathBuf};
use swarm_proto::v1;
use tokio::task::spawn_blocking;
use tonic::Status;

pub(crate) async fn find_paths(
    host: &WorkerContext,
    request: v1::FindPaths,
) -> Result<v1::FoundPaths, Status> {
    // The cluster gets no bind mounts here, so it learns nothing about this host's files.
    if !host.task_board.allows_host_access() {
        return Ok(v1::FoundPaths { present: Vec::new(), absent: request.paths });
    }
    let of_engine =
        host.task_board.engine_client().and_then(|docker| docker.engine_path(Path::new("/")).ok());
    let root = of_engine.unwrap_or_else(|| PathBuf::from("/"));
    spawn_blocking(move || look_for(&root, request.paths)).await.map_err(|e| Status::internal(e.to_string()))
}

pub(crate) async fn find_copies(
    host: &WorkerContext,
    request: v1::FindCopies,
) -> Result<v1::FoundCopies, Status> {
    let mut found = v1::FoundCopies::default();
    if !host.task_board.allows_host_access() {
        return Ok(found);
    }
    let docker =
        host.task_board.engine_client().ok_or_else(|| Status::unavailable("this node has no engine"))?;
    for path in request.paths {
        // The lock outlasts the request, so a share that hangs takes only one thread.
        let lock = host.task_board.volume_locks.lock(&format!("copy/{path}")).await;
        let directory =
            HostPath::of_engine(&docker, &path).map_err(|e| Status::unavailable(e.to_string()))?;
        let reading = directory.blocking(move |directory| (fingerprint(directory), lock));
        let (fingerprint, _lock) = reading.await.map_err(|e| Status::internal(e.to_string()))?;
        found.fingerprints.extend(fingerprint.map(|fingerprint| (path, fingerprint)));
    }
    Ok(found)
}

fn fingerprint(directory: &HostPath) -> Option<u64> {
    directory.fingerprint(directory.outline().ok()??).ok()?
}

fn look_for(root: &Path, paths: Vec<String>) -> v1::FoundPaths {
    let mut found = v1::FoundPaths::default();
    for path in paths {
        match HostPath::new(root.into(), &path).exists() {
            Some(true) => found.present.push(path),
            Some(false) => found.absent.push(path),
            None => {}
        }
    }
    found
}
