//! Carries the input and output of a one-off task's container.

use super::engine::{engine, engine_status, task_id};
use super::process_io::ProcessIo;
use crate::cluster::task_board::{AttachedContainer, WaitingClient};
use crate::context::WorkerContext;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::client::exec::ProcessRef;
use swarm_model::TaskId;
use swarm_proto::stream::{Bytes, Frame, Stream, StreamSender};
use swarm_proto::v1;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tonic::Status;

const STATUS_POLL: Duration = Duration::from_millis(200);
/// After this time the client learns what it is waiting for.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);

pub(super) async fn serve(
    host: &WorkerContext,
    task: &str,
    request: v1::AttachOneOff,
    stream: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    let (task, v1::AttachOneOff { stdin, tty, size }) = (task_id(task)?, request);
    let (started, mut containers) = mpsc::channel(1);
    let console_size = size.map(|size| [size.rows, size.columns]).unwrap_or_default();
    host.task_board.clients.add(task, WaitingClient { stdin, console_size, started });
    let container = tokio::select! {
        // A container that has started may have failed already.
        biased;
        Some(container) = containers.recv() => container,
        status = start_failure(host, task, &stream.tx) => return Err(status),
    };
    drop(containers);
    let docker = engine(host)?;
    let mut guard = StopOnDrop { host, docker: docker.clone(), container: None };
    let AttachedContainer { id, connection } = guard.container.insert(container);
    let io = ProcessIo { docker: &docker, process: ProcessRef::Container(id), stdin, tty };
    if let Some(size) = size.filter(|_| !docker.starts_with_console_size()) {
        io.resize(size).await;
    }
    stream.tx.send(Frame::Data(Bytes::new())).await?;
    io.carry(connection, stream).await?;
    let exit_code = docker.wait_for_exit(id).await.map_err(engine_status)?;
    guard.container = None;
    Ok(v1::StreamEnd { exit_code, ..v1::StreamEnd::default() })
}

/// Returns if the container cannot start. There is no deadline, because a pull has its own for making no progress.
async fn start_failure(host: &WorkerContext, task: TaskId, tx: &StreamSender) -> Status {
    let (hostname, began, mut shown) = (&host.config.hostname, Instant::now(), String::new());
    loop {
        sleep(STATUS_POLL).await;
        let status = host.task_board.status(task).unwrap_or_default();
        let message_or =
            |default| Some(status.message.as_str()).filter(|text| !text.is_empty()).unwrap_or(default);
        if status.state.is_final() || status.failure().is_some() {
            let reason = message_or("its task was stopped");
            return Status::aborted(format!("cannot start the container on {hostname}: {reason}"));
        }
        let note = format!("note: waiting for {hostname}: {}\n", message_or("preparing the container"));
        if began.elapsed() >= EXPLAIN_AFTER && note != shown {
            shown.clone_from(&note);
            if let Err(status) = tx.send(Frame::Stderr(note.into())).await {
                return status;
            }
        }
    }
}

/// Stops a container whose stream breaks off, even without a manager. Its input stays open until then, so that it does not look complete.
struct StopOnDrop<'h> {
    host: &'h WorkerContext,
    docker: DockerClient,
    container: Option<AttachedContainer>,
}

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        let Some(AttachedContainer { id, mut connection }) = self.container.take() else { return };
        let docker = self.docker.clone();
        self.host.tasks.spawn(async move {
            // Unread output would block the container's shutdown.
            let mut sink = tokio::io::sink();
            tokio::select! {
                Err(e) = docker.stop_container(&id) => tracing::debug!("could not stop the one-off container {id}: {e}"),
                _ = tokio::io::copy(&mut connection, &mut sink) => {}
            }
        });
    }
}
