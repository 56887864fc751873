//! Creates and starts a command on another node, and carries its input and output.

use super::call::inspect;
use super::exec_table::{ExecOptions, ExecTable, RemoteExec, RunningExec};
use super::lookup::RemoteContainer;
use crate::body::parse;
use crate::calls::Calls;
use crate::error::ApiError;
use crate::logs::content_type;
use crate::request::ApiRequest;
use crate::response::{self, ApiResponse};
use crate::version::NEWEST;
use futures::stream::{BoxStream, StreamExt, unfold};
use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{CONNECTION, HeaderValue, UPGRADE};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use ring::rand::{SecureRandom, SystemRandom};
use serde::Deserialize;
use serde_json::json;
use std::io;
use std::sync::Arc;
use swarm_engine::log::{Channel, frame};
use swarm_proto::stream::{Frame, Operation, Stream, StreamReceiver, StreamSender};
use swarm_proto::v1 as pb;
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// The engine's exit code for a command that it could not run.
const EXEC_FAILED: i32 = 126;

pub async fn create(
    calls: &Calls,
    execs: &ExecTable,
    container: &RemoteContainer,
    body: &[u8],
) -> Result<ApiResponse, ApiError> {
    let options: ExecOptions = parse_bounded(body)?;
    if options.cmd.is_empty() {
        return Err(ApiError::bad_request("No exec command specified"));
    }
    // The command runs in the task's current container, which is the only one that can be running.
    let (found, _) = inspect(calls, container, pb::InspectContainer::default(), NEWEST).await?;
    if !found.state.running || found.state.paused {
        let state = if found.state.paused { "paused" } else { "not running" };
        return Err(ApiError::new(StatusCode::CONFLICT, format!("container {} is {state}", found.id)));
    }
    let (id, task) = (new_id()?, container.unique()?.task.clone());
    let created = response::json(StatusCode::CREATED, &json!({ "Id": id }));
    execs.add(RemoteExec {
        id,
        task,
        container: found.id,
        options,
        bytes: body.len(),
        ..Default::default()
    })?;
    Ok(created)
}

fn parse_bounded<T: for<'de> Deserialize<'de>>(body: &[u8]) -> Result<T, ApiError> {
    swarm_spec::check_value_count(body)
        .map_err(|e| ApiError::bad_request(format!("the request body is too large: {e}")))?;
    parse(if body.is_empty() { b"{}" } else { body })
}

fn new_id() -> Result<String, ApiError> {
    let mut bytes = [0_u8; 32];
    SystemRandom::new().fill(&mut bytes).map_err(|_| ApiError::unavailable("cannot read random numbers"))?;
    Ok(bytes.map(|byte| format!("{byte:02x}")).concat())
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct StartOptions {
    detach: bool,
    /// The client expects output without frames.
    tty: bool,
    console_size: Option<[u32; 2]>,
}

pub async fn start(
    calls: &Calls,
    exec: &Arc<RemoteExec>,
    request: &ApiRequest,
    upgrade: Option<OnUpgrade>,
) -> Result<(ApiResponse, Option<Attachment>), ApiError> {
    let start: StartOptions = parse_bounded(&request.body)?;
    if exec.options.attach_stdin && !start.detach && upgrade.is_none() {
        return Err(ApiError::bad_request(
            "input for a command on another node needs the header \"Upgrade: tcp\"",
        ));
    }
    let running = exec.begin()?;
    let operation = Some(Operation::Exec(operation(&exec.options, &start)));
    let open = pb::StreamOpen { task: exec.task.clone(), operation, ..Default::default() };
    let (_, Stream { tx, mut rx }) = calls.open_stream(open).await?;
    if start.detach {
        rx.data().await?;
        return Ok((response::empty(StatusCode::OK), None));
    }
    let resizing = AbortOnDropHandle::new(tokio::spawn(forward_sizes(exec.size.subscribe(), tx.clone())));
    let output = Output { rx, running, is_terminal: start.tty, _resizing: resizing };
    let output = unfold(output, Output::next).boxed();
    let Some(upgrade) = upgrade else {
        let frames = output.map(|data| Ok(hyper::body::Frame::data(data)));
        let mut response = response::stream(content_type(true), frames);
        // Such clients may read the socket directly, so the body must not be chunked.
        *response.version_mut() = hyper::Version::HTTP_10;
        return Ok((response, None));
    };
    let mut response =
        response::with_type(StatusCode::SWITCHING_PROTOCOLS, content_type(start.tty), Bytes::new());
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    response.headers_mut().insert(UPGRADE, HeaderValue::from_static("tcp"));
    Ok((response, Some(Attachment { upgrade, tx, output })))
}

fn operation(options: &ExecOptions, start: &StartOptions) -> pb::Exec {
    pb::Exec {
        command: options.cmd.clone(),
        env: options.env.clone(),
        user: options.user.clone(),
        workdir: options.working_dir.clone(),
        stdin: options.attach_stdin,
        tty: options.tty,
        size: start
            .console_size
            .or(options.console_size)
            .map(|[rows, columns]| pb::TerminalSize { rows, columns }),
        privileged: options.privileged,
        detach: start.detach,
        detach_keys: options.detach_keys.clone(),
    }
}

async fn forward_sizes(mut sizes: watch::Receiver<Option<pb::TerminalSize>>, tx: StreamSender) {
    sizes.mark_changed();
    while sizes.changed().await.is_ok() {
        let size = *sizes.borrow_and_update();
        if let Some(size) = size {
            let _ = tx.send(Frame::Resize(size)).await;
        }
    }
}

struct Output {
    rx: StreamReceiver,
    running: RunningExec,
    is_terminal: bool,
    _resizing: AbortOnDropHandle<()>,
}

impl Output {
    /// The exit code is recorded before the output ends, because clients then ask for it at once.
    async fn next(mut self) -> Option<(Bytes, Self)> {
        let ExecOptions { attach_stdout, attach_stderr, .. } = self.running.exec.options;
        while self.running.exit_code.is_none() {
            let (channel, data) = match self.rx.next().await {
                Ok(Frame::Data(data)) if attach_stdout => (Channel::Stdout, data),
                Ok(Frame::Stderr(data)) if attach_stderr => (Channel::Stderr, data),
                Ok(Frame::End(end)) => {
                    self.running.exit_code = Some(end.exit_code);
                    continue;
                }
                Ok(_) => continue,
                Err(status) => {
                    self.running.exit_code = Some(EXEC_FAILED);
                    (Channel::Stderr, format!("swarmd: {}\r\n", status.message()).into())
                }
            };
            return Some((frame(channel, &data, self.is_terminal), self));
        }
        None
    }
}

/// A running command that waits for the client's connection.
pub struct Attachment {
    upgrade: OnUpgrade,
    tx: StreamSender,
    output: BoxStream<'static, Bytes>,
}

impl Attachment {
    pub async fn carry(self) -> io::Result<()> {
        let Self { upgrade, tx, mut output } = self;
        let (mut reader, mut writer) =
            tokio::io::split(TokioIo::new(upgrade.await.map_err(io::Error::other)?));
        let sending = async {
            // If the node stops reading, the output says why.
            let _ = tx.copy_from(&mut reader).await;
            std::future::pending::<io::Result<()>>().await
        };
        let receiving = async {
            while let Some(data) = output.next().await {
                writer.write_all(&data).await?;
            }
            writer.shutdown().await
        };
        tokio::select! { result = sending => result?, result = receiving => result? }
        drop(tx);
        // Closing a socket with unread input resets it, and the client would report that instead of the exit code.
        tokio::io::copy(&mut reader, &mut tokio::io::sink()).await.map(drop)
    }
}
