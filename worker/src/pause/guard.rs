//! The process that pauses containers and resumes them.
//!
//! It writes a line when it is ready, reads an [`Order`], writes a line when the containers are paused, and another when they run again.

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::ffi::CStr;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

pub const PAUSE_GUARD_NAME: &CStr = c"swarmd-pause";
/// Any other reply is an error message.
pub(super) const DONE: &str = "done";

const ENGINE_DEADLINE: Duration = Duration::from_secs(30);
/// With `live-restore`, containers stay paused while their engine restarts.
const RESUME_FOR: Duration = Duration::from_secs(600);

type Outcome = Result<(), DockerError>;

#[derive(Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) socket: PathBuf,
    pub(super) containers: Vec<String>,
    pub(super) limit: Duration,
}

/// # Errors
/// The daemon has sent no valid order, or the engine is unreachable. Nothing was paused then.
pub async fn run_pause_guard(daemon: std::os::unix::net::UnixStream) -> io::Result<()> {
    let terminate = signal(SignalKind::terminate())?;
    daemon.set_nonblocking(true)?;
    let mut daemon = BufReader::new(UnixStream::from_std(daemon)?);
    reply(&mut daemon, Ok(())).await;
    let mut line = String::new();
    daemon.read_line(&mut line).await?;
    let order: Order = serde_json::from_str(&line)?;
    let deadline = Instant::now() + order.limit;
    let docker = DockerClient::at_socket(&order.socket, ENGINE_DEADLINE).await.map_err(io::Error::other)?;
    let over = CancellationToken::new();
    let (senders, paused): (Vec<_>, Vec<_>) = order.containers.iter().map(|_| oneshot::channel()).unzip();
    let holds =
        join_all(order.containers.iter().zip(senders).map(|(id, paused)| hold(&docker, id, paused, &over)));
    let (resumed, (), _) = tokio::join!(
        holds,
        serve_daemon(&mut daemon, paused, &over),
        over.run_until_cancelled(expire(deadline, terminate, &over))
    );
    reply(&mut daemon, resumed.into_iter().collect()).await;
    Ok(())
}

/// Each container has its own, so that one which the engine cannot pause keeps no other paused.
async fn hold(
    docker: &DockerClient,
    id: &str,
    paused: oneshot::Sender<Outcome>,
    over: &CancellationToken,
) -> Outcome {
    let _ = paused.send(docker.pause_container(id).await);
    over.cancelled().await;
    let deadline = Instant::now() + RESUME_FOR;
    loop {
        match docker.unpause_container(id).await {
            Err(_) if Instant::now() < deadline => sleep(super::RETRY).await,
            outcome => return outcome,
        }
    }
}

async fn serve_daemon(
    daemon: &mut BufReader<UnixStream>,
    paused: Vec<oneshot::Receiver<Outcome>>,
    over: &CancellationToken,
) {
    let outcome = join_all(paused).await.into_iter().flatten().collect();
    reply(daemon, outcome).await;
    over.run_until_cancelled(daemon.read_u8()).await;
    over.cancel();
}

async fn expire(deadline: Instant, mut terminate: Signal, over: &CancellationToken) {
    let _ = timeout_at(deadline, terminate.recv()).await;
    over.cancel();
}

async fn reply(daemon: &mut BufReader<UnixStream>, outcome: Outcome) {
    let line = outcome.map_or_else(|error| error.to_string().replace('\n', " "), |()| DONE.to_owned()) + "\n";
    let _ = daemon.write_all(line.as_bytes()).await;
}
