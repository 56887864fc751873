//! Copies bytes between a client and the engine until both have ended.
//!
//! Each direction closes independently: `echo x | docker run -i … cat` closes its sending side before the container answers.

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_buf};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

const BUFFER: usize = 64 << 10;
/// How often to check whether a peer that has stopped sending has closed the other direction too.
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// Sends `already_read` to the engine, then copies in both directions. `version` replaces the engine's in the header `Api-Version`.
pub async fn relay(
    client: UnixStream,
    mut engine: UnixStream,
    already_read: &[u8],
    version: Option<String>,
) -> io::Result<()> {
    // An engine may answer and close its side without reading anything.
    let _ = engine.write_all(already_read).await;
    let (from_client, to_client) = client.into_split();
    let (from_engine, to_engine) = engine.into_split();
    let (from_client, from_engine) = (buffered(from_client), buffered(from_engine));
    tokio::select! {
        () = copy_until_gone(from_client, to_engine) => {}
        () = copy_response(from_engine, to_client, version) => {}
    }
    Ok(())
}

fn buffered(reader: OwnedReadHalf) -> BufReader<OwnedReadHalf> {
    BufReader::with_capacity(BUFFER, reader)
}

async fn copy_response(mut from: BufReader<OwnedReadHalf>, mut to: OwnedWriteHalf, version: Option<String>) {
    if let Some(version) = version {
        // After an error there is nothing more to copy, which `copy_until_gone` notices.
        let _ = copy_head(&mut from, &mut to, &version).await;
    }
    copy_until_gone(from, to).await;
}

/// Copies the head of a response, and any interim responses before it, such as `100 Continue`.
async fn copy_head(
    from: &mut BufReader<OwnedReadHalf>,
    to: &mut OwnedWriteHalf,
    version: &str,
) -> io::Result<()> {
    const VERSION_HEADER: &[u8] = b"api-version:";
    let mut is_interim = false;
    loop {
        let mut line = Vec::new();
        if from.read_until(b'\n', &mut line).await? == 0 {
            return Ok(());
        }
        if line.get(..VERSION_HEADER.len()).is_some_and(|name| name.eq_ignore_ascii_case(VERSION_HEADER)) {
            line = format!("Api-Version: {version}\r\n").into_bytes();
        }
        to.write_all(&line).await?;
        if line.starts_with(b"HTTP/") {
            // A status 1xx is followed by another head, except for `101 Switching Protocols`.
            is_interim = line.starts_with(b"HTTP/1.1 1") && !line.starts_with(b"HTTP/1.1 101");
        }
        if line.trim_ascii().is_empty() && !is_interim {
            return Ok(());
        }
    }
}

/// Returns once the sender has closed its connection in both directions, and everything that it sent was passed on.
async fn copy_until_gone(mut reader: BufReader<OwnedReadHalf>, mut to: OwnedWriteHalf) {
    // After an error the other direction still works: an engine may reject a request before it has read all of it.
    let _ = copy_buf(&mut reader, &mut to).await;
    let _ = to.shutdown().await;
    closed::<UnixStream>(reader.get_ref().as_ref()).await;
}

/// Returns once the peer has closed both directions.
pub async fn closed<S: AsFd>(peer: &S) {
    while !has_closed(peer) {
        tokio::time::sleep(CHECK_PAUSE).await;
    }
}

/// True if neither direction of the connection is open.
fn has_closed(peer: &impl AsFd) -> bool {
    let mut descriptors = [PollFd::new(peer.as_fd(), PollFlags::empty())];
    if poll(&mut descriptors, PollTimeout::ZERO).is_err() {
        return true;
    }
    let [descriptor] = descriptors;
    descriptor.revents().is_none_or(|events| events.contains(PollFlags::POLLHUP))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    const SOON: Duration = Duration::from_secs(60);

    /// The client's and the engine's end of a connection that is relayed.
    fn connected(version: Option<&str>) -> (UnixStream, UnixStream) {
        let ((client, near), (far, engine)) = (UnixStream::pair().unwrap(), UnixStream::pair().unwrap());
        let version = version.map(str::to_owned);
        tokio::spawn(async move { relay(near, far, b"head ", version).await });
        (client, engine)
    }

    async fn rest(of: &mut UnixStream) -> String {
        let mut text = String::new();
        tokio::time::timeout(SOON, of.read_to_string(&mut text)).await.unwrap().unwrap();
        text
    }

    #[tokio::test]
    async fn response_arrives_after_the_client_half_closes() {
        let (mut client, mut engine) = connected(None);
        client.write_all(b"question").await.unwrap();
        client.shutdown().await.unwrap();
        assert_eq!(rest(&mut engine).await, "head question");
        tokio::time::sleep(CHECK_PAUSE * 3).await;
        engine.write_all(b"answer").await.unwrap();
        drop(engine);
        assert_eq!(rest(&mut client).await, "answer");
    }

    #[tokio::test]
    async fn newer_version_of_the_engine_is_replaced_in_the_head_only() {
        let (mut client, mut engine) = connected(Some("1.53"));
        let answer = |version: &str| {
            format!(
                "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nApi-Version: {version}\r\nServer: Docker\r\n\r\n\
                 Api-Version: 1.55\r\n"
            )
        };
        engine.write_all(answer("1.55").as_bytes()).await.unwrap();
        drop(engine);
        assert_eq!(rest(&mut client).await, answer("1.53"));
    }

    #[tokio::test]
    async fn engine_side_ends_when_the_client_goes_away() {
        let (client, mut engine) = connected(None);
        drop(client);
        assert_eq!(rest(&mut engine).await, "head ");
        tokio::time::timeout(SOON, closed(&engine)).await.expect("the engine's connection stays open");
    }
}
