//! Responds to the engine's plugin calls while the daemon is not running. The engine retries each call for 15 s if it cannot connect, and
//! makes such calls for every network when it starts, and for every endpoint of a container that stops.
//!
//! The daemon's standby does this on the daemon's own socket. If there is no such standby, as after a reboot with the daemon disabled,
//! systemd starts one that opens the socket itself.
//!
//! The standby rejects allocations, and acknowledges releases: the returning daemon finds out by itself which endpoints
//! the engine has removed. The daemon may only be restarting, so both kinds of calls wait during the first seconds. When the
//! daemon replaces the socket, the standby redirects them to their own URL, and the engine sends them again on a new connection. Closing
//! the connection would not work, because the engine then repeats a call without its body.

use super::call::{Call, CallError, parse_call};
use super::plugin::{MAX_BYTES, json_answer, refused};
use super::plugin_link;
use super::plugin_socket::{self, SocketFile};
use crate::config::PLUGIN_SOCKET;
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use futures::FutureExt;
use serde_json::json;
use std::future::IntoFuture;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use swarm_engine::failure::NOT_YET;
use tokio::net::UnixListener;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// In the state directory. Exists while the engine has cluster networks; `leave` removes it with the worker's other files.
const HAS_NETWORKS_FILE: &str = "worker/engine-networks";
const NOT_RUNNING: &str = "swarmd is not running on this host; start it";
/// Until this time after the daemon's exit, allocations wait for the daemon.
const ALLOCATION_HOLD: Duration = Duration::from_secs(10);
/// The same for releases. It is shorter, because an early response only delays the reuse of an address.
const RELEASE_HOLD: Duration = Duration::from_secs(3);
/// How often the standby checks whether it has been replaced.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long the last responses may take.
const EXIT_DEADLINE: Duration = Duration::from_secs(1);

/// The directories of the daemon for which the standby responds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standby {
    pub state_dir: PathBuf,
    pub run_dir: PathBuf,
    /// The engine's plugin directory.
    pub plugins: PathBuf,
}

impl Standby {
    /// True if the engine had cluster networks when the daemon last ran. Otherwise the engine never calls the plugin.
    fn is_needed(&self) -> bool {
        self.state_dir.join(HAS_NETWORKS_FILE).exists()
    }

    /// Serves the plugin until the daemon is back, the socket or its link is removed, or the standby is no longer needed. Returns at once
    /// if another process serves it.
    ///
    /// # Errors
    /// The socket or its link cannot be created.
    pub async fn serve(&self) -> io::Result<()> {
        let Some((listener, file)) = self.listen()? else { return Ok(()) };
        tracing::info!("responding to the Docker engine until swarmd runs again");
        let replaced = CancellationToken::new();
        tokio::try_join!(stand_in(listener, replaced.clone()), self.watch(file, replaced).map(Ok)).map(drop)
    }

    async fn watch(&self, file: SocketFile, replaced: CancellationToken) {
        let link = plugin_link::link_in(&self.plugins);
        while file.is_at(&link) && self.is_needed() {
            sleep(CHECK_INTERVAL).await;
        }
        replaced.cancel();
    }

    fn listen(&self) -> io::Result<Option<(UnixListener, SocketFile)>> {
        if !self.is_needed() {
            return Ok(None);
        }
        // After a reboot, the directory and the link are missing.
        fs::create_dir_all(&self.run_dir)?;
        let socket = self.run_dir.join(PLUGIN_SOCKET);
        let link = plugin_link::link_in(&self.plugins);
        let bound = plugin_socket::bind_if_unused(&socket, &link)?;
        // The daemon's standby may have the socket, but cannot create the link.
        if bound.is_some() || !link.exists() {
            plugin_link::create(&socket, &self.plugins).map_err(io::Error::other)?;
        }
        Ok(bound)
    }
}

/// Responds in the daemon's place until new connections no longer reach this listener.
pub(crate) async fn stand_in(listener: UnixListener, replaced: CancellationToken) -> io::Result<()> {
    let responder = Responder { started: Instant::now(), replaced: replaced.clone() };
    let routes = Router::new().fallback(respond).layer(DefaultBodyLimit::max(MAX_BYTES));
    let serving = axum::serve(listener, routes.with_state(responder))
        .with_graceful_shutdown(replaced.clone().cancelled_owned());
    tokio::select! {
        served = serving.into_future() => served,
        () = replaced.cancelled().then(|()| sleep(EXIT_DEADLINE)) => Ok(()),
    }
}

/// Stores whether the engine has cluster networks, for [`Standby::is_needed`].
pub(super) fn note_networks(state_dir: &Path, has_networks: bool) {
    let file = state_dir.join(HAS_NETWORKS_FILE);
    if file.exists() == has_networks {
        return;
    }
    let noted = if has_networks { fs::write(&file, "") } else { fs::remove_file(&file) };
    if let Err(e) = noted {
        tracing::warn!("could not update {}: {e}", file.display());
    }
}

#[derive(Clone)]
struct Responder {
    started: Instant,
    /// Canceled when new connections no longer reach the standby.
    replaced: CancellationToken,
}

async fn respond(State(responder): State<Responder>, uri: Uri, body: Bytes) -> Response {
    let (hold, response) = response_without_daemon(uri.path().trim_start_matches('/'), &body);
    let response = tokio::select! {
        biased;
        () = responder.replaced.cancelled() => Redirect::temporary(uri.path()).into_response(),
        () = sleep_until(responder.started + hold) => response,
    };
    // The engine must connect again for each call, so that it reaches the daemon as soon as that is back.
    ([(header::CONNECTION, "close")], response).into_response()
}

/// Until when after the daemon's exit a call waits for the daemon, and its response if the daemon does not return.
fn response_without_daemon(method: &str, body: &[u8]) -> (Duration, Response) {
    let (hold, value) = match parse_call(method, body) {
        Ok(Call::Answer(value)) => (Duration::ZERO, value),
        Ok(Call::ReleaseAddress { .. } | Call::Leave { .. } | Call::DeleteEndpoint { .. }) => {
            (RELEASE_HOLD, json!({}))
        }
        Ok(Call::RequestAddress { .. } | Call::CreateEndpoint { .. } | Call::Join { .. })
        | Err(CallError::MissingBody) => {
            (ALLOCATION_HOLD, refused(method, &format!("{NOT_YET}: {NOT_RUNNING}")))
        }
        Err(CallError::Invalid(why)) => (Duration::ZERO, refused(method, &why)),
        Err(CallError::UnknownMethod) => return (Duration::ZERO, StatusCode::NOT_FOUND.into_response()),
    };
    (hold, json_answer(&value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use swarm_engine::failure::is_plugin_unavailable;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixStream;
    use tokio::time::timeout;

    const DEADLINE: Duration = Duration::from_secs(60);
    const ENDPOINT: &str = r#"{ "EndpointID": "e" }"#;

    fn standby_in(dir: &Path) -> Standby {
        fs::create_dir(dir.join("worker")).unwrap();
        note_networks(dir, true);
        Standby { state_dir: dir.into(), run_dir: dir.join("run"), plugins: dir.join("plugins") }
    }

    /// Runs `client` with the link's path once the standby listens. Returns when both have finished.
    async fn while_serving(standby: &Standby, client: impl AsyncFnOnce(PathBuf)) {
        let link = plugin_link::link_in(&standby.plugins);
        let both = async { tokio::join!(biased; standby.serve(), client(link)) };
        timeout(DEADLINE, both).await.expect("the standby did not exit").0.unwrap();
    }

    async fn send(socket: &Path, method: &str, body: &str) -> UnixStream {
        let mut stream = UnixStream::connect(socket).await.unwrap();
        let request =
            format!("POST /{method} HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    /// Reads until the standby closes the connection.
    async fn receive(mut stream: UnixStream) -> String {
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    async fn body_of(method: &str, body: &str) -> Value {
        let (_, response) = response_without_daemon(method, body.as_bytes());
        serde_json::from_slice(&axum::body::to_bytes(response.into_body(), MAX_BYTES).await.unwrap()).unwrap()
    }

    #[tokio::test]
    async fn releases_are_acknowledged_and_allocations_are_rejected_for_now() {
        for method in ["NetworkDriver.Leave", "NetworkDriver.DeleteEndpoint"] {
            assert_eq!(body_of(method, ENDPOINT).await, json!({}), "{method}");
        }
        for (method, body, key) in
            [("NetworkDriver.Join", ENDPOINT, "Err"), ("IpamDriver.RequestAddress", "", "Error")]
        {
            let rejected = body_of(method, body).await;
            let error = rejected[key].as_str().unwrap();
            assert!(is_plugin_unavailable(error) && error.contains("not running"), "{error}");
        }
    }

    #[tokio::test]
    async fn waiting_call_is_redirected_when_the_daemon_is_back() {
        let dir = tempfile::tempdir().unwrap();
        let standby = standby_in(dir.path());
        while_serving(&standby, async |link: PathBuf| {
            let waiting = send(&link, "NetworkDriver.Join", ENDPOINT).await;
            let activated = receive(send(&link, "Plugin.Activate", "").await).await;
            assert!(activated.contains("IpamDriver"), "{activated}");
            let _daemon = plugin_socket::bind(&standby.run_dir.join(PLUGIN_SOCKET)).unwrap();
            let redirect = receive(waiting).await;
            assert!(redirect.starts_with("HTTP/1.1 307"), "{redirect}");
            assert!(redirect.contains("location: /NetworkDriver.Join\r\n"), "{redirect}");
        })
        .await;
    }

    #[tokio::test]
    async fn standby_exits_without_its_socket_its_link_or_networks() {
        for removed in [HAS_NETWORKS_FILE, "run/docker-plugin.sock", "plugins/swarmd.sock"] {
            let dir = tempfile::tempdir().unwrap();
            let remove = async |_: PathBuf| fs::remove_file(dir.path().join(removed)).unwrap();
            while_serving(&standby_in(dir.path()), remove).await;
        }
    }

    #[tokio::test]
    async fn engine_without_cluster_networks_gets_no_plugin() {
        let dir = tempfile::tempdir().unwrap();
        let standby = standby_in(dir.path());
        note_networks(dir.path(), false);
        while_serving(&standby, async |link: PathBuf| assert!(!link.is_symlink())).await;
    }
}
