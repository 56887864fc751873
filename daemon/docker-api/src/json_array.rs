//! Sends a JSON array item by item, so that a long list is never in memory as a whole.

use crate::error::ApiError;
use crate::response::{self, ApiResponse};
use hyper::StatusCode;
use hyper::body::{Bytes, Frame};
use serde_json::Value;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

const CHUNK_BYTES: usize = 64 << 10;
/// A client that reads nothing for this time loses the rest of its list.
const STALLED: Duration = Duration::from_secs(60);

enum Chunk {
    More(Bytes),
    Last(Bytes),
    Failed(ApiError),
}

pub struct ArrayWriter {
    chunks: mpsc::Sender<Chunk>,
    unsent: Vec<u8>,
    is_empty: bool,
}

impl ArrayWriter {
    /// Fails if the client has disconnected or stalls.
    pub async fn push(&mut self, item: &Value) -> Result<(), ApiError> {
        if !self.is_empty {
            self.unsent.push(b',');
        }
        self.is_empty = false;
        // Writing a `Value` into memory cannot fail.
        let _ = serde_json::to_writer(&mut self.unsent, item);
        if self.unsent.len() >= CHUNK_BYTES {
            let chunk = Chunk::More(std::mem::take(&mut self.unsent).into());
            let sent = self.chunks.send_timeout(chunk, STALLED).await;
            sent.map_err(|_| ApiError::unavailable("the client stopped reading the list"))?;
        }
        Ok(())
    }
}

/// Responds with the items that `write` pushes. An error after the first chunk leaves the array without its end, so no client takes it for
/// the whole list.
pub async fn respond<F>(write: impl FnOnce(ArrayWriter) -> F) -> Result<ApiResponse, ApiError>
where
    F: Future<Output = Result<ArrayWriter, ApiError>> + Send + 'static,
{
    let (chunks, mut received) = mpsc::channel(1);
    let writing = write(ArrayWriter { chunks: chunks.clone(), unsent: b"[".into(), is_empty: true });
    tokio::spawn(async move {
        let last = match writing.await {
            Ok(ArrayWriter { unsent, .. }) => Chunk::Last([&unsent, &b"]\n"[..]].concat().into()),
            Err(error) => Chunk::Failed(error),
        };
        // An error means that the client has stopped reading.
        let _ = chunks.send_timeout(last, STALLED).await;
    });
    let first = match received.recv().await {
        Some(Chunk::More(first)) => first,
        Some(Chunk::Last(body)) => return Ok(response::with_type(StatusCode::OK, "application/json", body)),
        Some(Chunk::Failed(error)) => return Err(error),
        None => return Err(ApiError::unavailable("swarmd is stopping")),
    };
    let rest = ReceiverStream::new(received).filter_map(|chunk| match chunk {
        Chunk::More(bytes) | Chunk::Last(bytes) => Some(bytes),
        Chunk::Failed(error) => {
            tracing::warn!(%error, "sent an incomplete list to a Docker client");
            None
        }
    });
    let frames = tokio_stream::once(first).chain(rest).map(|bytes| Ok(Frame::data(bytes)));
    Ok(response::stream("application/json", frames))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;

    async fn list(items: usize, fails: bool) -> Result<Option<Vec<String>>, ApiError> {
        let response = respond(|mut array| async move {
            for _ in 0..items {
                array.push(&"x".repeat(1_000).into()).await?;
            }
            if fails { Err(ApiError::unavailable("no quorum")) } else { Ok(array) }
        });
        let body = response.await?.into_body().collect().await.unwrap().to_bytes();
        Ok(serde_json::from_slice(&body).ok())
    }

    #[tokio::test]
    async fn list_is_either_whole_or_not_valid_json() {
        for items in [0, 1, 200] {
            assert_eq!(list(items, false).await, Ok(Some(vec!["x".repeat(1_000); items])));
        }
        assert_eq!(list(1, true).await, Err(ApiError::unavailable("no quorum")));
        assert_eq!(list(200, true).await, Ok(None));
    }
}
