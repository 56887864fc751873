//! Serves the Docker API. `swarm-docker-api` handles the requests; this module connects it to the daemon.

pub mod read_only;
mod socket;

use crate::args::Config;
use crate::daemon::Daemon;
use crate::local_api::{CallTasks, socket::retry};
use std::sync::Arc;
use swarm_docker_api::{DockerApiConfig, LocalCalls, TaskAudit, serve};
use swarm_proto::v1::StreamOpen;
use swarm_worker::{PLUGIN_SOCKET, move_plugin_link};
use tokio::net::UnixListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Request;

pub struct DockerApi {
    /// `None` if the socket could not be opened yet.
    listener: Option<UnixListener>,
    config: DockerApiConfig,
}

impl DockerApi {
    /// Opens the socket, or leaves that to `start`. `None` if it is turned off.
    pub fn open(config: &Config) -> Option<Self> {
        let socket = config.docker_api_socket.clone()?;
        // An earlier release served the plugin where this socket is.
        if let Some(docker) = &config.docker {
            move_plugin_link(docker, &config.run_dir);
        }
        let listener = socket::open(&socket).ok();
        let engine = config.docker.as_ref().map(|docker| docker.socket.clone());
        let plugin = config.run_dir.join(PLUGIN_SOCKET);
        Some(Self { listener, config: DockerApiConfig { socket, engine, plugin } })
    }

    pub fn start(self, daemon: Arc<Daemon>, calls: CallTasks, stop: CancellationToken) -> ServedApi {
        let audit: TaskAudit =
            Arc::new(move |request: &Request<StreamOpen>| audit_own_task(&daemon, request));
        let path = self.config.socket.clone();
        let serving = tokio::spawn(async move {
            let opened = async {
                match self.listener {
                    Some(listener) => listener,
                    None => retry("Docker clients", || socket::open(&path)).await,
                }
            };
            let Some(listener) = stop.run_until_cancelled(opened).await else { return };
            tracing::info!(socket = %path.display(), "serving the Docker API");
            // Nothing waits for this, because a container's file system may hang.
            tokio::task::spawn_blocking(move || socket::remount(&[path]));
            serve(listener, self.config, LocalCalls::new(calls), audit, stop).await;
        });
        ServedApi { serving }
    }
}

fn audit_own_task(daemon: &Daemon, request: &Request<StreamOpen>) -> Option<Box<dyn Send>> {
    let server = daemon.running().ok()?.manager_server()?;
    Some(server.manager.audit_own_task(request))
}

pub struct ServedApi {
    serving: JoinHandle<()>,
}

impl ServedApi {
    /// Call this after `stop` was canceled.
    pub async fn finish(self, within: std::time::Duration) {
        let _ = tokio::time::timeout(within, self.serving).await;
    }
}
