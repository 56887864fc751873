//! Turns the messages of a session into the body of a gRPC response.

use http_body::Frame;
use prost::Message;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use swarm_proto::v1::ManagerMessage;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::codegen::{Bytes, http};

/// gRPC precedes each message with a byte that says whether it is compressed, and with its length.
const HEADER_BYTES: usize = 5;

/// A message to the worker with its header, or why the session ends.
pub type Outgoing = Result<Bytes, Status>;

/// The messages of a session, and then its status.
pub struct SessionBody {
    /// `None` after the status.
    messages: Option<mpsc::Receiver<Outgoing>>,
}

impl SessionBody {
    pub fn new(messages: mpsc::Receiver<Outgoing>) -> Self {
        Self { messages: Some(messages) }
    }
}

impl http_body::Body for SessionBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(messages) = &mut self.messages else { return Poll::Ready(None) };
        let status = match ready!(messages.poll_recv(context)) {
            Some(Ok(message)) => return Poll::Ready(Some(Ok(Frame::data(message)))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        self.messages = None;
        let mut trailers = http::HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}

/// `more_fields`: encoded messages, which the receiver merges into this one.
pub fn frame(message: &ManagerMessage, more_fields: &[u8]) -> Outgoing {
    let length = message.encoded_len() + more_fields.len();
    let announced = u32::try_from(length).map_err(|_| Status::out_of_range("the message is too large"))?;
    let mut bytes = Vec::with_capacity(HEADER_BYTES + length);
    bytes.push(0); // Not compressed.
    bytes.extend(announced.to_be_bytes());
    message.encode(&mut bytes).map_err(|e| Status::internal(e.to_string()))?;
    bytes.extend_from_slice(more_fields);
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_proto::v1::manager_message::Message as Content;
    use swarm_proto::v1::{Heartbeat, Welcome};

    #[test]
    fn message_is_preceded_by_its_length_and_needs_no_larger_buffer() {
        for content in [
            Content::Heartbeat(Heartbeat { now_ms: 7, interval_ms: 1_500 }),
            Content::Welcome(Welcome { manager: "m".repeat(300_000), ..Welcome::default() }),
        ] {
            let message = ManagerMessage { message: Some(content) };
            let bytes = frame(&message, &[]).unwrap();
            let (header, body) = bytes.split_at(HEADER_BYTES);
            assert_eq!(header[0], 0);
            assert_eq!(header[1..], u32::try_from(body.len()).unwrap().to_be_bytes());
            assert_eq!(ManagerMessage::decode(body).unwrap(), message);
            let buffer = Vec::from(bytes.clone());
            assert_eq!(buffer.capacity(), buffer.len());
        }
    }
}
