//! Connects the read-only Docker API socket to the worker, which requests the lists from a manager.

use super::socket;
use crate::daemon::Daemon;
use crate::local_api::socket::retry;
use std::path::Path;
use std::sync::Arc;
use swarm_docker_api::{Catalog, serve_read_only};
use swarm_worker::READ_SOCKET;
use tonic::Status;
use tower::util::BoxCloneSyncService;

/// Serves the socket until the future is dropped. The file is created at once, because the worker may start a container that mounts it.
pub fn serve(run_dir: &Path, daemon: Arc<Daemon>) -> impl Future<Output = ()> + use<> {
    let path = run_dir.join(READ_SOCKET);
    let opened = socket::open_read_only(&path);
    async move {
        let listener = match opened {
            Ok(listener) => listener,
            Err(_) => retry("containers with the label swarm.socket", || socket::open_read_only(&path)).await,
        };
        // Nothing waits for this, because a container's file system may hang.
        tokio::task::spawn_blocking(move || socket::remount(&[path]));
        serve_read_only(listener, move |pid| catalog_for(daemon.clone(), pid)).await;
    }
}

fn catalog_for(daemon: Arc<Daemon>, pid: Option<i32>) -> Catalog {
    let read = move |request| {
        let worker = daemon.worker();
        async move { worker?.read_catalog(request, pid).await.map_err(Status::from) }
    };
    Catalog(BoxCloneSyncService::new(tower::service_fn(read)))
}
