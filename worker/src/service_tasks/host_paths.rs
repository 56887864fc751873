//! Tells a client which paths a bind mount would find on this node.

use super::data::probe::{FoundPath, look_at_path};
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
        return Ok(v1::FoundPaths { absent: request.paths, ..Default::default() });
    }
    let of_engine =
        host.task_board.engine_client().and_then(|docker| docker.engine_path(Path::new("/")).ok());
    let root = of_engine.unwrap_or_else(|| PathBuf::from("/"));
    spawn_blocking(move || look_for(&root, request.paths)).await.map_err(|e| Status::internal(e.to_string()))
}

fn look_for(root: &Path, paths: Vec<String>) -> v1::FoundPaths {
    let mut found = v1::FoundPaths::default();
    for path in paths {
        match look_at_path(root, &path) {
            Some(FoundPath::Missing) => found.absent.push(path),
            Some(FoundPath::File | FoundPath::EmptyDirectory) => found.present.push(path),
            Some(FoundPath::WithFiles { .. }) => {
                found.with_files.push(path.clone());
                found.present.push(path);
            }
            None => {}
        }
    }
    found
}
