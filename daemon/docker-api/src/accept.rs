//! Accepts the next client of a socket, and retries after errors such as a lack of file descriptors.

use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};

/// The pause after a connection could not be accepted.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(100);

pub async fn accept(listener: &UnixListener) -> UnixStream {
    loop {
        match listener.accept().await {
            Ok((client, _)) => return client,
            Err(error) => tracing::warn!(%error, "failed to accept a Docker client connection"),
        }
        tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
    }
}
