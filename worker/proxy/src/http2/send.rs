//! Sends a body on a stream, no faster than the peer takes it.

use crate::broken_body::BrokenBody;
use bytes::Bytes;
use h2::{Reason, SendStream};
use http_body::{Body, Frame};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Resets the stream if the body fails, so that the peer does not take it for complete.
pub async fn send_body(
    mut body: impl Body<Data = Bytes, Error = BrokenBody> + Unpin,
    mut stream: SendStream<Bytes>,
) {
    if let Err(error) = send_frames(&mut body, &mut stream).await {
        stream.send_reset(error.reason().unwrap_or(Reason::INTERNAL_ERROR));
    }
}

async fn send_frames(
    body: &mut (impl Body<Data = Bytes, Error = BrokenBody> + Unpin),
    stream: &mut SendStream<Bytes>,
) -> Result<(), h2::Error> {
    while let Some(frame) = poll_fn(|cx| poll_next(body, stream, cx)).await {
        let data = match frame?.into_data() {
            Ok(data) => data,
            Err(frame) => return stream.send_trailers(frame.into_trailers().unwrap_or_default()),
        };
        // h2 buffers the whole chunk. Room for one byte shows that the earlier ones have left.
        stream.reserve_capacity(1);
        while stream.capacity() == 0 {
            poll_fn(|cx| stream.poll_capacity(cx)).await.ok_or(Reason::CANCEL)??;
        }
        if body.is_end_stream() {
            return stream.send_data(data, true);
        }
        stream.send_data(data, false)?;
    }
    stream.send_data(Bytes::new(), true)
}

fn poll_next(
    body: &mut (impl Body<Data = Bytes, Error = BrokenBody> + Unpin),
    stream: &mut SendStream<Bytes>,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Frame<Bytes>, Reason>>> {
    match Pin::new(body).poll_frame(cx) {
        Poll::Pending => stream.poll_reset(cx).map(|_| Some(Err(Reason::CANCEL))),
        ready => ready.map_err(BrokenBody::reason),
    }
}
