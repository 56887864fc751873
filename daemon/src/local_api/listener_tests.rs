//! Exceeds each limit of the local socket, on a real socket.

use super::{ConnectionLimits, LIMITS, LocalConnection, accept_connections};
use futures::{Stream, StreamExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{Instant, timeout};

const LONG: Duration = Duration::from_secs(60);

/// A listening socket in its own directory, and the stream of connections it accepts.
fn open(limits: ConnectionLimits) -> (TempDir, PathBuf, impl Stream<Item = LocalConnection> + Unpin) {
    let dir = tempfile::tempdir().expect("cannot create a temporary directory");
    let path = dir.path().join("socket");
    let inside = accept_connections(UnixListener::bind(&path).expect("cannot bind the socket"), limits)
        .map(|connection| connection.expect("accepting a connection failed"));
    (dir, path, inside)
}

async fn call(path: &Path) -> UnixStream {
    UnixStream::connect(path).await.expect("cannot connect to the socket")
}

async fn next(inside: &mut (impl Stream<Item = LocalConnection> + Unpin)) -> LocalConnection {
    let next = timeout(LONG, inside.next()).await.expect("no connection was accepted in time");
    next.expect("the stream of connections has ended")
}

/// Opens a connection and sends the first bytes over it: 24, the length of HTTP/2's connection preface.
async fn speak(
    path: &Path,
    inside: &mut (impl Stream<Item = LocalConnection> + Unpin),
) -> (UnixStream, LocalConnection) {
    let mut client = call(path).await;
    client.write_all(&[b'x'; 24]).await.expect("cannot write to the connection");
    let mut connection = next(inside).await;
    connection.read_exact(&mut [0; 24]).await.expect("cannot read from the connection");
    (client, connection)
}

#[tokio::test]
async fn connection_above_the_limit_is_closed() {
    let (_dir, path, mut inside) = open(ConnectionLimits { max_connections: 3, ..LIMITS });
    let mut open = Vec::new();
    for _ in 0..3 {
        open.push(speak(&path, &mut inside).await);
    }
    let mut late = call(&path).await;
    let end = timeout(LONG, late.read(&mut [0]))
        .await
        .expect("the connection above the limit was not closed in time");
    assert_eq!(end.expect("reading from the closed connection failed"), 0);
    drop(open.pop());
    speak(&path, &mut inside).await;
}

#[tokio::test]
async fn silent_connections_make_room_for_newer_ones() {
    let (_dir, path, mut inside) = open(ConnectionLimits { max_connections: 3, ..LIMITS });
    let speaking = speak(&path, &mut inside).await;
    let mut silent = Vec::new();
    for _ in 0..9 {
        silent.push((call(&path).await, next(&mut inside).await));
    }
    let (_client, replaced) = &mut silent[0];
    replaced.read_u8().await.expect_err("the oldest silent connection was not closed");
    speak(&path, &mut inside).await;
    let (mut client, mut connection) = speaking;
    client.write_all(b"y").await.expect("cannot write to the connection");
    assert_eq!(connection.read_u8().await.expect("the connection of a caller that speaks was closed"), b'y');
}

#[tokio::test]
async fn connection_without_first_bytes_is_closed() {
    let first_bytes_within = Duration::from_millis(200);
    let (_dir, path, mut inside) = open(ConnectionLimits { first_bytes_within, ..LIMITS });
    let _silent = call(&path).await;
    let mut connection = inside.next().await.expect("the stream of connections has ended");
    let began = Instant::now();
    connection.read_u8().await.expect_err("the silent connection was not closed");
    assert!(began.elapsed() >= first_bytes_within / 2);

    let mut speaks = call(&path).await;
    let mut connection = inside.next().await.expect("the stream of connections has ended");
    speaks.write_all(&[b'x'; 24]).await.expect("cannot write to the connection");
    connection.read_exact(&mut [0; 24]).await.expect("cannot read from the connection");
    timeout(3 * first_bytes_within, connection.read_u8())
        .await
        .expect_err("the connection was closed although the client has sent data");
}
