//! A TCP connection to a task that keeps an early response readable.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

/// A task that rejects an upload often responds and closes without reading the rest. hyper would give up at the failed write, so this
/// reports the failure only after all input has been read.
pub struct TaskSocket {
    stream: TcpStream,
    has_write_failed: bool,
    has_input_ended: bool,
    _slot: OwnedSemaphorePermit,
}

impl TaskSocket {
    pub fn new(stream: TcpStream, slot: OwnedSemaphorePermit) -> Self {
        Self { stream, has_write_failed: false, has_input_ended: false, _slot: slot }
    }
}

impl AsyncRead for TaskSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buf.remaining();
        let result = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        if buf.remaining() == room
            && !std::mem::replace(&mut self.has_input_ended, true)
            && self.has_write_failed
        {
            cx.waker().wake_by_ref();
        }
        Poll::Ready(result)
    }
}

impl AsyncWrite for TaskSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let stream = Pin::new(&mut self.stream);
        let result = ready!(match bufs {
            [buf] => stream.poll_write(cx, buf),
            _ => stream.poll_write_vectored(cx, bufs),
        });
        self.has_write_failed |= result.is_err();
        if result.is_err() && !self.has_input_ended { Poll::Pending } else { Poll::Ready(result) }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
