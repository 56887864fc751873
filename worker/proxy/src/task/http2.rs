//! An HTTP/2 connection to a task.

use super::socket::TaskSocket;
use super::{SendError, Task, failure};
use crate::filtered::Filtered;
use crate::http2::{Input, send_body};
use crate::inbound::Inbound;
use crate::limits::MAX_STREAMS;
use crate::options;
use crate::upload::Upload;
use bytes::Bytes;
use h2::client::{Connection, SendRequest};
use http::{Request, Response};
use http_body::Body;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use swarm_http::{Cause, FrameFilter};
use tokio_util::task::AbortOnDropHandle;

#[derive(Clone)]
pub struct Multiplexed {
    sender: SendRequest<Bytes>,
    input: Input,
    /// The pool and each stream hold one reference.
    users: Arc<()>,
}

/// Dropping it ends the upload, which could otherwise wait forever for a task that does not read.
pub struct Stream {
    upload: Option<AbortOnDropHandle<()>>,
    _user: Arc<()>,
}

impl Stream {
    /// Lets the upload outlast the response.
    pub fn detach(self) {
        drop(self.upload.map(AbortOnDropHandle::detach));
    }
}

impl Multiplexed {
    pub async fn handshake(socket: TaskSocket, task: &Task) -> Result<Self, Cause> {
        let input = Input::new(FrameFilter::default());
        let handshake = options::http2_with_task().handshake(Filtered::new(socket, input.clone()));
        let (sender, mut connection) = handshake.await.map_err(|error| failure::of_http2(&error))?;
        let shared = Self { sender, input: input.clone(), users: Arc::default() };
        task.spawn_until_lost(poll_fn(move |cx| poll_round(&mut connection, &input, cx)));
        Ok(shared)
    }

    pub fn streams(&self) -> usize {
        Arc::strong_count(&self.users) - 1
    }

    /// Also true after a GOAWAY.
    pub fn is_closed(&self) -> bool {
        matches!(self.sender.clone().poll_ready(&mut Context::from_waker(Waker::noop())), Poll::Ready(Err(_)))
    }

    pub fn has_room(&self) -> bool {
        self.streams() < self.sender.current_max_send_streams().min(MAX_STREAMS as usize)
    }

    pub async fn send(mut self, request: Request<Upload>) -> Result<(Response<Inbound>, Stream), SendError> {
        let (head, body) = request.into_parts();
        let is_empty = body.is_end_stream();
        let (response, outgoing) = match self.sender.send_request(Request::from_parts(head, ()), is_empty) {
            Ok(started) => started,
            Err(error) => return Err(SendError::Unsent(body, failure::of_http2(&error))),
        };
        let mut stream = Stream { upload: None, _user: self.users };
        if !is_empty {
            stream.upload = Some(AbortOnDropHandle::new(tokio::spawn(send_body(body, outgoing))));
        }
        let response = response.await.map_err(|error| SendError::Broken(failure::of_http2(&error)))?;
        let (head, incoming) = response.into_parts();
        let body = self.input.open(&head.headers, incoming);
        Ok((Response::from_parts(head, body.into()), stream))
    }
}

fn poll_round(
    connection: &mut Connection<Filtered<TaskSocket, Input>>,
    input: &Input,
    cx: &mut Context<'_>,
) -> Poll<()> {
    let polled = Pin::new(connection).poll(cx);
    input.end_round();
    polled.map(drop)
}
