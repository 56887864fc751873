//! Runs a client's stream from its admission to its end, and writes an audit record for both.

use super::admission::{AdmittedStream, admit};
use super::budget::Account;
use super::dial_back::MAX_PER_CALLER;
use super::operations::{audit_text, authorizing_records, serve_here};
use super::{Opener, StreamsService, open_to_node};
use crate::access::{Caller, Method};
use crate::audit::{AuditObject, PendingRecord};
use crate::rpc::ManagerContext;
use futures::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::stream::{Frame, Operation, Stream, StreamSender, broken, unexpected_frame};
use swarm_proto::v1;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Status};

/// How long a client has to read why its stream was interrupted.
const LAST_FRAME_WAIT: Duration = Duration::from_millis(200);
/// The tasks and the HTTP/2 state of an idle stream.
const IDLE_BYTES: usize = 32 * 1024;
/// A caller's first streams are bulk streams.
const MAX_BULK_PER_CALLER: usize = 4;

struct ClientStream {
    opener: Opener,
    admitted: AdmittedStream,
    client: Stream,
    /// `None` if the manager serves the stream.
    node: Option<Stream>,
    hostname: String,
}

/// Returns once the stream is open. It then runs in the background.
pub async fn start(
    service: &StreamsService,
    request: Request<v1::StreamOpen>,
    client: Stream,
    account: Account,
) -> Result<(), Status> {
    let ctx = &service.ctx;
    let is_audited = request.get_ref().operation.as_ref().and_then(audit_text).is_some();
    let record = is_audited.then(|| ctx.audit.open(service.listener, Method::OpenStream, &request));
    let object = record.as_ref().map(PendingRecord::object).unwrap_or_default();
    let connecting = connect(service, request, client, account, object).boxed();
    let (stream, end_record) = match record {
        Some(record) => {
            record.close_and_continue(connecting).await.map(|(stream, end)| (stream, Some(end)))?
        }
        None => (connecting.await?, None),
    };
    ctx.tasks.spawn(run(ctx.clone(), stream, end_record, service.stop.clone()));
    Ok(())
}

async fn connect(
    service: &StreamsService,
    request: Request<v1::StreamOpen>,
    mut client: Stream,
    account: Account,
    object: AuditObject,
) -> Result<ClientStream, Status> {
    let ctx = &service.ctx;
    let records = authorizing_records(request.get_ref());
    let permit = ctx.access.admit_by(records, service.listener, Method::OpenStream, request).await?.permit;
    let user = if let Caller::User(caller) = permit.caller() { Some(caller.user) } else { None };
    let is_logs = matches!(permit.request().operation, Some(Operation::ServiceLogs(_)));
    let streams = ctx.streams.by_caller.of((user, is_logs));
    let is_bulk = streams.available_permits() > MAX_PER_CALLER - MAX_BULK_PER_CALLER;
    client.hold(streams.try_acquire_owned().map_err(|_| {
        Status::resource_exhausted(format!("you have reached the limit of {MAX_PER_CALLER} open streams"))
    })?);
    client.hold(account.charge(IDLE_BYTES)?);
    let opener = Opener { account, is_bulk, without_quorum: false };
    let admitted = admit(ctx, permit).await?;
    let (mut opened, mut node) = (v1::StreamOpened::default(), None);
    if let Some(id) = admitted.target.node {
        let task = admitted.target.task.map(|task| task.to_string()).unwrap_or_default();
        let hostname = ctx.replica.read(|state| state.hostname(id));
        object.set(&hostname, if task.is_empty() { id.as_str() } else { &task });
        opened = v1::StreamOpened { node: id.to_string(), hostname, task: task.clone() };
        let open = v1::StreamOpen { task, node: id.to_string(), operation: Some(admitted.operation.clone()) };
        // Reading frees the charge for the client's window while the stream waits for its turn.
        node = Some(tokio::select! {
            stream = open_to_node(ctx, id, open, opener.clone()) => stream?,
            never = client.rx.read_ahead() => match never {},
        });
    }
    let hostname = opened.hostname.clone();
    client.tx.send(Frame::Opened(opened)).await?;
    Ok(ClientStream { opener, admitted, client, node, hostname })
}

async fn run(
    ctx: Arc<ManagerContext>,
    stream: ClientStream,
    record: Option<PendingRecord>,
    stop: CancellationToken,
) {
    let ClientStream { opener, admitted, mut client, node, hostname } = stream;
    let interrupted = || async {
        let revoked = stop.run_until_cancelled(admitted.revoked(&ctx)).await;
        revoked.unwrap_or_else(|| Status::unavailable("the manager that carries this stream is stopping"))
    };
    let to_client = client.tx.clone();
    // Other operations send messages, which must keep their boundaries.
    let splits = matches!(admitted.operation, Operation::PortForward(_) | Operation::Exec(_));
    let max_data_bytes = if splits { opener.chunk_bytes() } else { usize::MAX };
    let serving = async {
        match node {
            Some(node) => relay(&mut client, node, &hostname, max_data_bytes).await,
            None => {
                let operation = admitted.operation.clone();
                Box::pin(serve_here(&ctx, &admitted.permit, operation, &mut client, opener)).await
            }
        }
    };
    let result = tokio::select! {
        result = serving => result,
        status = interrupted() => Err(status),
        () = to_client.closed() => Err(canceled()),
    };
    // A record that is dropped says that the caller has disconnected.
    let is_canceled = result.as_ref().is_err_and(|status| status.code() == Code::Cancelled);
    let result = match record.filter(|_| !is_canceled) {
        Some(record) => record.close(std::future::ready(result)).await,
        None => result,
    };
    let too_late = async {
        interrupted().await;
        tokio::time::sleep(LAST_FRAME_WAIT).await;
    };
    tokio::select! { () = client.finish(result) => {}, () = too_late => {} }
}

/// Passes frames on in both directions, and returns the node's result. It splits `data` frames at `max_data_bytes`.
pub async fn relay(
    client: &mut Stream,
    mut node: Stream,
    hostname: &str,
    max_data_bytes: usize,
) -> Result<v1::StreamEnd, Status> {
    let input = async {
        loop {
            match client.rx.next().await {
                // If the node has gone, its output says why.
                Ok(frame @ (Frame::Data(_) | Frame::Eof(_) | Frame::Resize(_))) => {
                    drop(pass_on(&node.tx, frame, max_data_bytes).await)
                }
                Ok(_) => return unexpected_frame(),
                Err(status) if status.code() == Code::ResourceExhausted => return status,
                Err(_) => return canceled(),
            }
        }
    };
    let output = async {
        loop {
            match node.rx.next().await {
                Ok(Frame::End(end)) => return Ok(end),
                Ok(frame) => pass_on(&client.tx, frame, max_data_bytes).await.map_err(|_| canceled())?,
                Err(_) if node.rx.is_broken() => {
                    let what = broken();
                    return Err(Status::unavailable(format!(
                        "lost the connection to {hostname}: {}",
                        what.message()
                    )));
                }
                Err(status) => return Err(status),
            }
        }
    };
    tokio::select! { status = input => Err(status), result = output => result }
}

/// Queues one frame at a time. A stalled stream then holds less, and its queue has room for the reason why it ends.
async fn pass_on(to: &StreamSender, mut frame: Frame, max_data_bytes: usize) -> Result<(), Status> {
    while let Frame::Data(data) = &mut frame
        && data.len() > max_data_bytes
    {
        to.send(Frame::Data(data.split_to(max_data_bytes))).await?;
        to.drained().await;
    }
    to.send(frame).await?;
    to.drained().await;
    Ok(())
}

fn canceled() -> Status {
    Status::cancelled("the client has closed the stream")
}
