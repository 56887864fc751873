//! Relays one TCP connection to an endpoint.

use nix::sys::socket::{setsockopt, sockopt};
use std::io;
use std::net::SocketAddrV4;
use std::time::Duration;
use swarm_identity::PendingConnection;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

/// How long an endpoint may take to answer before the next one is tried.
const CONNECT: Duration = Duration::from_secs(3);
/// Seconds without data before the first keepalive probe.
const IDLE: u32 = 60;
/// Seconds between keepalive probes, and how many may go unanswered.
const INTERVAL: u32 = 10;
const MISSED: u32 = 6;

/// Relays the connection to the first endpoint that answers, until both sides have closed their connections, one connection is cut off, or
/// the daemon stops. Until there is data, a newer connection may end this one.
pub(super) async fn relay(
    mut caller: TcpStream,
    endpoints: &[SocketAddrV4],
    stop: &CancellationToken,
    slot: &PendingConnection<u16>,
) {
    let connecting = slot.ended.run_until_cancelled(connect(endpoints));
    let Some(Some(Some(mut endpoint))) = stop.run_until_cancelled(connecting).await else {
        // The caller gets a reset, as from a port on which nothing listens.
        let _ = caller.set_zero_linger();
        return;
    };
    let copying = slot.ended.run_until_cancelled(copy(&mut caller, &mut endpoint, slot));
    let is_complete = matches!(stop.run_until_cancelled(copying).await, Some(Some(Ok(()))));
    if !is_complete {
        // Reset both sides, so that a connection that was cut off does not look like a complete answer.
        let _ = (caller.set_zero_linger(), endpoint.set_zero_linger());
    }
}

/// Copies in both directions until both sides have closed their connections.
async fn copy(
    caller: &mut TcpStream,
    endpoint: &mut TcpStream,
    slot: &PendingConnection<u16>,
) -> io::Result<()> {
    set_keepalive(caller)?;
    set_keepalive(endpoint)?;
    let has_data = first_data(caller, endpoint).await;
    slot.spare(has_data);
    tokio::io::copy_bidirectional(caller, endpoint).await.map(drop)
}

/// Waits until one side sends data or closes the connection. Returns true if there is data.
async fn first_data(caller: &TcpStream, endpoint: &TcpStream) -> bool {
    let (mut from_caller, mut from_endpoint) = ([0], [0]);
    // Errors can be ignored here: they occur again when the data is copied.
    let seen = tokio::select! {
        seen = caller.peek(&mut from_caller) => seen,
        seen = endpoint.peek(&mut from_endpoint) => seen,
    };
    seen.is_ok_and(|bytes| bytes > 0)
}

/// Connects to the first endpoint that answers, in this order.
async fn connect(endpoints: &[SocketAddrV4]) -> Option<TcpStream> {
    for to in endpoints {
        if let Ok(Ok(endpoint)) = tokio::time::timeout(CONNECT, TcpStream::connect(to)).await {
            return Some(endpoint);
        }
    }
    None
}

/// Sends small writes at once, and finds out by keepalive if the other side is gone.
fn set_keepalive(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    setsockopt(stream, sockopt::KeepAlive, &true)?;
    setsockopt(stream, sockopt::TcpKeepIdle, &IDLE)?;
    setsockopt(stream, sockopt::TcpKeepInterval, &INTERVAL)?;
    setsockopt(stream, sockopt::TcpKeepCount, &MISSED)?;
    Ok(())
}

#[cfg(test)]
fn slots(total: usize) -> std::sync::Arc<swarm_identity::PendingConnections<u16>> {
    swarm_identity::PendingConnections::new(swarm_identity::Cap { total, per_address: total })
}

/// Callers that open connections and send nothing would otherwise keep others out for as long as they like.
#[cfg(test)]
#[tokio::test]
async fn connection_without_data_ends_for_a_newer_one() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    let listen = || TcpListener::bind("127.0.0.1:0");
    let (listener, service) = (listen().await.unwrap(), listen().await.unwrap());
    let std::net::SocketAddr::V4(to) = service.local_addr().unwrap() else {
        panic!("expected an IPv4 address")
    };
    let (slots, stop) = (slots(2), CancellationToken::new());
    let mut open = Vec::new();
    for _ in 0..2 {
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (caller, _) = listener.accept().await.unwrap();
        let (theirs, slot) = (stop.clone(), slots.try_enter(80).unwrap());
        tokio::spawn(async move { relay(caller, &[to], &theirs, &slot).await });
        open.push((client, service.accept().await.unwrap().0));
    }
    let ((mut speaking, mut served), (mut silent, _endpoint)) = (open.remove(0), open.remove(0));
    speaking.write_all(b"hello").await.unwrap();
    let mut read = [0; 5];
    served.read_exact(&mut read).await.unwrap();
    let _newer = slots.try_enter(80).unwrap();
    assert_eq!(silent.read(&mut read).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    served.write_all(b"world").await.unwrap();
    speaking.read_exact(&mut read).await.unwrap();
    assert_eq!(&read, b"world");
}

#[cfg(test)]
#[tokio::test]
async fn a_connection_that_is_cut_off_ends_with_a_reset() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    let listen = || TcpListener::bind("127.0.0.1:0");
    let (listener, service) = (listen().await.unwrap(), listen().await.unwrap());
    let std::net::SocketAddr::V4(to) = service.local_addr().unwrap() else {
        panic!("expected an IPv4 address")
    };
    for by_stop in [false, true] {
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (caller, _) = listener.accept().await.unwrap();
        let stop = CancellationToken::new();
        let (theirs, slot) = (stop.clone(), slots(1).enter(80));
        let passing = tokio::spawn(async move { relay(caller, &[to], &theirs, &slot).await });
        let (mut endpoint, _) = service.accept().await.unwrap();
        endpoint.write_all(b"half an ans").await.unwrap();
        let mut read = [0; 11];
        client.read_exact(&mut read).await.unwrap();
        if by_stop {
            stop.cancel();
        } else {
            endpoint.set_zero_linger().unwrap();
            drop(endpoint);
        }
        let end = client.read(&mut read).await.unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::ConnectionReset);
        passing.await.unwrap();
    }
}

#[cfg(test)]
#[tokio::test]
async fn stopping_ends_the_wait_for_a_silent_endpoint() {
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpSocket};
    let soon = Duration::from_millis(100);
    // Fill the queue of a socket that accepts nothing. From then on the kernel answers no further connection.
    let silent = TcpSocket::new_v4().unwrap();
    silent.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let silent = silent.listen(0).unwrap();
    let to = silent.local_addr().unwrap();
    let mut queued = Vec::new();
    while let Ok(connected) = tokio::time::timeout(soon, TcpStream::connect(to)).await {
        queued.push(connected.unwrap());
        assert!(queued.len() < 16, "the kernel queues more connections than expected");
    }
    let std::net::SocketAddr::V4(to) = to else { panic!("expected an IPv4 address") };

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (caller, _) = listener.accept().await.unwrap();
    let stop = CancellationToken::new();
    let (theirs, slot) = (stop.clone(), slots(1).enter(80));
    let mut passing = tokio::spawn(async move { relay(caller, &[to, to], &theirs, &slot).await });
    assert!(
        tokio::time::timeout(soon, &mut passing).await.is_err(),
        "the relay must wait for the silent endpoint"
    );
    stop.cancel();
    tokio::time::timeout(CONNECT / 2, passing).await.unwrap().unwrap();
    assert_eq!(client.read(&mut [0]).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
}
