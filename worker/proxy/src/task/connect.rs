//! Opens a connection to a task.

use super::pool::{Multiplexed, Sender};
use super::socket::TaskSocket;
use crate::limits::{
    MAX_BUFFER_BYTES, MAX_HEAD_BYTES, MAX_STREAMS, STREAM_BUFFER_BYTES, STREAM_WINDOW_BYTES,
};
use hyper::client::conn::{http1, http2};
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use swarm_model::BackendProtocol;
use tokio_util::sync::CancellationToken;

/// Runs the futures of a connection until its task is lost.
#[derive(Clone)]
struct UntilLost(CancellationToken);

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for UntilLost {
    fn execute(&self, future: F) {
        // Each poll locks the token, so connections do not share one.
        tokio::spawn(self.0.child_token().run_until_cancelled_owned(future));
    }
}

pub async fn handshake(
    socket: TaskSocket,
    protocol: BackendProtocol,
    lost: &CancellationToken,
) -> hyper::Result<Sender> {
    let (socket, executor) = (TokioIo::new(socket), UntilLost(lost.clone()));
    if protocol == BackendProtocol::Http1 {
        let (sender, connection) =
            http1::Builder::new().max_buf_size(MAX_BUFFER_BYTES).handshake(socket).await?;
        executor.execute(connection.with_upgrades());
        return Ok(Sender::Http1(sender));
    }
    // The connection's window has room for all streams, so that a slow client cannot stop the others.
    let (sender, mut connection) = http2::Builder::new(executor.clone())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES * MAX_STREAMS)
        .max_send_buf_size(STREAM_BUFFER_BYTES)
        .max_header_list_size(MAX_HEAD_BYTES)
        .handshake(socket)
        .await?;
    let max_streams = Arc::new(AtomicUsize::new(connection.current_max_send_streams()));
    let shared = Multiplexed { sender, users: Arc::default(), max_streams: max_streams.clone() };
    executor.execute(poll_fn(move |cx| {
        max_streams.store(connection.current_max_send_streams(), Ordering::Relaxed);
        Pin::new(&mut connection).poll(cx)
    }));
    Ok(Sender::Http2(shared))
}
