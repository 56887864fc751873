//! An HTTP/1 connection to a task.

use super::socket::TaskSocket;
use super::{SendError, Task, failure};
use crate::inbound::Inbound;
use crate::options;
use crate::upload::Upload;
use http::{Request, Response};
use hyper::client::conn::TrySendError;
use hyper_util::rt::TokioIo;
use swarm_http::Cause;

pub type Sender = hyper::client::conn::http1::SendRequest<Upload>;

pub async fn handshake(socket: TaskSocket, task: &Task) -> Result<Sender, Cause> {
    let handshake = options::http1_with_task().handshake(TokioIo::new(socket));
    let (sender, connection) = handshake.await.map_err(|error| failure::of_http1(&error))?;
    task.spawn_until_lost(connection.with_upgrades());
    Ok(sender)
}

/// Also returns the sender, unless its connection has closed.
pub async fn send(
    mut sender: Sender,
    request: Request<Upload>,
) -> Result<(Response<Inbound>, Option<Sender>), SendError> {
    let sent = sender.try_send_request(request);
    // If the connection closed at this very moment, the request stays in hyper's queue until the sender is dropped.
    let sender = (!sender.is_closed()).then_some(sender);
    Ok((sent.await.map_err(to_send_error)?.map(Inbound::Http1), sender))
}

fn to_send_error(mut error: TrySendError<Request<Upload>>) -> SendError {
    let cause = failure::of_http1(error.error());
    error
        .take_message()
        .map_or(SendError::Broken(cause), |request| SendError::Unsent(request.into_body(), cause))
}
