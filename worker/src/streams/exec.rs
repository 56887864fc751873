//! Runs a command in a task's container.

use super::engine::{check_host_access, engine_status, no_host_access, task_container};
use super::process_io::ProcessIo;
use crate::ServicesMode;
use crate::context::WorkerContext;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::time::Duration;
use swarm_engine::client::DockerClient;
use swarm_engine::client::exec::{ExecConfig, NO_DETACH_KEYS, ProcessRef};
use swarm_engine::transport::{DockerError, RawConnection};
use swarm_proto::stream::Stream;
use swarm_proto::v1;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// How long the engine may take to record that a command has started or exited.
const STATE_WAIT: Duration = Duration::from_secs(2);
const STATE_POLL: Duration = Duration::from_millis(20);
const PAUSE_POLL: Duration = Duration::from_millis(100);

/// Repeats a request that the engine rejects while a backup pauses the container.
async fn after_pause<T, F>(
    host: &WorkerContext,
    container: &str,
    request: impl Fn() -> F,
) -> Result<T, DockerError>
where
    F: Future<Output = Result<T, DockerError>>,
{
    loop {
        match request().await {
            Err(DockerError::Refused { status: 409, .. })
                if host.task_board.own_pauses.includes(container) =>
            {
                sleep(PAUSE_POLL).await;
            }
            result => return result,
        }
    }
}

pub(super) async fn serve(
    host: &WorkerContext,
    task: &str,
    request: v1::Exec,
    stream: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    let (docker, container) = task_container(host, task)?;
    check_host_access(host, task)?;
    if request.privileged && host.config.services == ServicesMode::Unprivileged {
        return Err(no_host_access(host, "a privileged command"));
    }
    let v1::Exec { stdin, tty, detach, .. } = request;
    let size = request.size.filter(|_| tty);
    let config = ExecConfig {
        cmd: request.command,
        env: request.env,
        user: request.user,
        working_dir: request.workdir,
        privileged: request.privileged,
        detach_keys: request.detach_keys,
        attach_stdin: stdin && !detach,
        attach_stdout: !detach,
        attach_stderr: !detach,
        tty,
        console_size: size.map(|size| [size.rows, size.columns]),
    };
    let id = after_pause(host, &container, || docker.create_exec(&container, &config)).await.map_err(|error| match error {
        // The container is stopped or paused, usually between the attempts of a task that keeps crashing.
        DockerError::Refused { status: 409, message } => Status::failed_precondition(format!(
            "{message}; see `swarmctl service ps`, or start a separate container with `swarmctl service run`"
        )),
        other => engine_status(other),
    })?;
    if detach {
        return after_pause(host, &container, || docker.start_exec_detached(&id))
            .await
            .map(|()| v1::StreamEnd::default())
            .map_err(engine_status);
    }
    let connection =
        after_pause(host, &container, || docker.start_exec(&id, &config)).await.map_err(engine_status)?;
    let mut guard = HangUpOnDrop { host, command: None };
    let command = guard.command.insert(RunningCommand {
        docker: docker.clone(),
        container,
        id: id.clone(),
        connection,
    });
    let io = ProcessIo { docker: &docker, process: ProcessRef::Exec(&id), stdin, tty };
    if let Some(size) = size.filter(|_| !docker.starts_with_console_size()) {
        io.resize(size).await;
    }
    io.carry(&mut command.connection, stream).await?;
    guard.command = None;
    let exit_code = match exit_code(&docker, &id).await? {
        Some(code) => code,
        // The user has typed the engine's detach keys.
        None if tty && stdin && config.detach_keys != NO_DETACH_KEYS => 0,
        None => {
            return Err(Status::unavailable(
                "the engine ended the output while the command was still running",
            ));
        }
    };
    Ok(v1::StreamEnd { exit_code, ..v1::StreamEnd::default() })
}

/// `None` if the command keeps running.
async fn exit_code(docker: &DockerClient, id: &str) -> Result<Option<i32>, Status> {
    let deadline = Instant::now() + STATE_WAIT;
    loop {
        let is_late = Instant::now() >= deadline;
        let state = docker.inspect_exec(id).await;
        let state =
            state.map_err(|e| Status::unavailable(format!("the command's exit code is unknown: {e}")))?;
        if state.exit_code.is_some() || is_late {
            return Ok(state.exit_code);
        }
        sleep(STATE_POLL).await;
    }
}

/// Sends SIGHUP to a command whose stream breaks off. The engine would leave a shell running forever, and would let a command take
/// truncated input for complete.
struct HangUpOnDrop<'h> {
    host: &'h WorkerContext,
    command: Option<RunningCommand>,
}

impl Drop for HangUpOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(command) = self.command.take() {
            self.host.tasks.spawn(command.hang_up());
        }
    }
}

struct RunningCommand {
    docker: DockerClient,
    container: String,
    id: String,
    /// Closing it ends the command's input, so it stays open until the signal is sent.
    connection: RawConnection,
}

impl RunningCommand {
    /// The engine's API cannot signal a command.
    async fn hang_up(self) {
        let deadline = Instant::now() + STATE_WAIT;
        let pid = loop {
            match self.docker.inspect_exec(&self.id).await {
                Ok(state) if state.exit_code.is_some() => return,
                Ok(state) if state.pid > 1 => break state.pid,
                Ok(_) if Instant::now() < deadline => sleep(STATE_POLL).await,
                Ok(_) | Err(_) => return,
            }
        };
        // The number means another process if the engine runs in another PID namespace.
        let cgroups = tokio::fs::read_to_string(format!("/proc/{pid}/cgroup")).await.unwrap_or_default();
        if cgroups.contains(&self.container)
            && let Err(e) = killpg(Pid::from_raw(pid), Signal::SIGHUP)
        {
            tracing::debug!("could not hang up on a command in container {}: {e}", self.container);
        }
    }
}
