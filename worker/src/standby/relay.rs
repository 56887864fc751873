//! Relays one TCP connection to an endpoint.

use nix::sys::socket::{setsockopt, sockopt};
use rustix::net::sockopt::set_socket_linger;
use std::io;
use std::net::SocketAddrV4;
use std::time::Duration;
use swarm_identity::PendingConnection;
use tokio::net::TcpStream;

/// How long an endpoint may take to answer before the next one is tried.
const CONNECT: Duration = Duration::from_secs(3);
/// Seconds without data before the first keepalive probe.
const IDLE: u32 = 60;
/// Seconds between keepalive probes, and how many may go unanswered.
const INTERVAL: u32 = 10;
const MISSED: u32 = 6;

/// Relays the connection to the first endpoint that answers, until both sides have closed their connections, or one connection is cut off.
/// Until there is data, a newer connection may end this one.
pub(super) async fn relay(caller: TcpStream, endpoints: Vec<SocketAddrV4>, slot: PendingConnection<u16>) {
    slot.ended.run_until_cancelled(connect_and_copy(caller, &endpoints, &slot)).await;
}

/// Unless this succeeds, both sides get a reset, even if the process is killed. So a connection that was cut off does not look like a
/// complete answer.
async fn connect_and_copy(
    mut caller: TcpStream,
    endpoints: &[SocketAddrV4],
    slot: &PendingConnection<u16>,
) -> io::Result<()> {
    caller.set_zero_linger()?;
    let mut endpoint = connect(endpoints).await.ok_or(io::ErrorKind::ConnectionRefused)?;
    endpoint.set_zero_linger()?;
    copy(&mut caller, &mut endpoint, slot).await?;
    set_socket_linger(&caller, None)?;
    Ok(set_socket_linger(&endpoint, None)?)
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
    let slots = slots(2);
    let mut open = Vec::new();
    for _ in 0..2 {
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (caller, _) = listener.accept().await.unwrap();
        let slot = slots.try_enter(80).unwrap();
        tokio::spawn(relay(caller, vec![to], slot));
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
        let slot = slots(1).enter(80);
        let passing = tokio::spawn(relay(caller, vec![to], slot));
        let (mut endpoint, _) = service.accept().await.unwrap();
        endpoint.write_all(b"half an ans").await.unwrap();
        let mut read = [0; 11];
        client.read_exact(&mut read).await.unwrap();
        if by_stop {
            passing.abort();
        } else {
            endpoint.set_zero_linger().unwrap();
            drop(endpoint);
        }
        let end = client.read(&mut read).await.unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::ConnectionReset);
        assert_eq!(passing.await.is_err(), by_stop);
    }
}
