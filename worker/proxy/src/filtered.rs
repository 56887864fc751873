//! A connection whose input passes through a filter.

use bytes::Bytes;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub trait InputFilter: Unpin {
    /// Returns the replacement for `input`, if it needs one.
    fn filter(&mut self, input: &[u8]) -> Option<Vec<u8>>;

    /// True if the reader must return to its caller before it gets more.
    fn must_yield(&self) -> bool {
        false
    }
}

pub struct Filtered<T, F> {
    pub inner: T,
    /// Filtered input that the reader has not taken yet.
    pub unread: Bytes,
    filter: F,
}

impl<T, F> Filtered<T, F> {
    pub fn new(inner: T, filter: F) -> Self {
        Self { inner, unread: Bytes::new(), filter }
    }
}

impl<T: AsyncRead + Unpin, F: InputFilter> AsyncRead for Filtered<T, F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buf.filled().len();
        while self.unread.is_empty() {
            if self.filter.must_yield() {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            ready!(Pin::new(&mut self.inner).poll_read(cx, buf))?;
            let Some(input @ [_, ..]) = buf.filled().get(start..) else { return Poll::Ready(Ok(())) };
            let Some(replacement) = self.filter.filter(input) else { return Poll::Ready(Ok(())) };
            self.unread = replacement.into();
            buf.set_filled(start);
        }
        let length = self.unread.len().min(buf.remaining());
        buf.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin, F: Unpin> AsyncWrite for Filtered<T, F> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
