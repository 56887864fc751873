//! Limits for callers without a certificate: streams, size and duration of requests, bytes per second.

use crate::hostile::{connect_by, unauthenticated};
use crate::raw_http2::{PENDING, PROMPT, RawClient};
use crate::support::{Cluster, Manager, eventually, who_am_i};
use http::HeaderMap;
use std::time::Duration;
use swarm_identity::{Limits, UNAUTHENTICATED_BYTES, UNAUTHENTICATED_STREAMS, admission};
use swarm_model::Role;
use swarm_proto::v1::RenewRequest;
use swarm_proto::v1::ca_client::CaClient;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::time::{Instant, timeout};

const LONG: Duration = Duration::from_secs(60);
/// gRPC status codes.
const OK: u32 = 0;
const OUT_OF_RANGE: u32 = 11;
/// Without a limit, an unauthenticated client could send more than `FLOOD_BYTES` bytes in this time.
const FLOOD_TIME: Duration = Duration::from_secs(3);
const FLOOD_BYTES: usize = 2 << 20;

#[tokio::test]
async fn unauthenticated_client_streams_are_limited() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let channel = admission::channel(&manager.at(), &cluster.ca.digest()).await.expect("connected");
    let asked: Vec<_> = (0..5 * UNAUTHENTICATED_STREAMS)
        .map(|_| {
            let mut client = CaClient::new(channel.clone());
            tokio::spawn(async move { client.renew(RenewRequest::default()).await })
        })
        .collect();
    let limit = UNAUTHENTICATED_STREAMS as usize;
    eventually("the allowed number of calls has reached the server", || manager.calls.now() == limit).await;
    asked.iter().for_each(tokio::task::JoinHandle::abort);
    eventually("the server has dropped all cancelled calls", || manager.calls.now() == 0).await;
    who_am_i(&channel).await.expect("answered");
    assert_eq!(manager.calls.most(), limit);
}

#[tokio::test]
async fn oversized_unauthenticated_client_request_is_refused() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let mut raw = RawClient::unauthenticated(&manager).await;
    // Only gRPC's header is sent: a flag, and a length that is too large.
    let mut claimed = vec![0];
    claimed.extend((UNAUTHENTICATED_BYTES as u32 + 1).to_be_bytes());
    assert_eq!(raw.bytes(PROMPT, claimed).await.expect("refused"), OUT_OF_RANGE);
    let status = raw.message(PROMPT, &vec![0; UNAUTHENTICATED_BYTES + 1]).await.expect("refused");
    assert_ne!(status, OK);
    assert_eq!(raw.message(PROMPT, &[]).await.expect("answered"), OK);
}

/// The unauthenticated client sends half of a message. The server must not keep it in memory for long.
#[tokio::test]
async fn incomplete_unauthenticated_client_request_times_out() {
    let cluster = Cluster::new();
    let limits = Limits { handshake_deadline: Duration::from_secs(1), ..Limits::default() };
    let manager = Manager::start(cluster.credentials(Role::Manager), limits).await;
    let mut raw = RawClient::unauthenticated(&manager).await;
    let mut call = raw.call(PENDING, HeaderMap::new()).await.expect("sent");
    let mut half = vec![0];
    half.extend((UNAUTHENTICATED_BYTES as u32).to_be_bytes());
    half.resize(UNAUTHENTICATED_BYTES / 2, 0);
    call.body.send_data(half.into(), false).expect("sent");
    let answer = timeout(LONG, call.answer).await.expect("in time").expect("an answer");
    assert!(answer.headers().get("grpc-status").is_some_and(|status| status != "0"), "{answer:?}");
}

/// Window updates of one byte request nothing, but the server has to read each.
#[tokio::test]
async fn unauthenticated_client_frames_are_read_at_a_limited_rate() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_send_buffer_size(64 * 1_024).expect("small");
    let tcp = socket.connect(manager.addr).await.expect("connected");
    let mut stream = connect_by(tcp, &unauthenticated()).await.expect("connected");
    // The connection preface and an empty SETTINGS frame, then WINDOW_UPDATE frames (type 8) for one byte each.
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.expect("written");
    let frames = [0, 0, 4, 8, 0, 0, 0, 0, 0, 0, 0, 0, 1].repeat(1_000);
    let (until, mut sent) = (Instant::now() + FLOOD_TIME, 0);
    while let Ok(Ok(())) = tokio::time::timeout_at(until, stream.write_all(&frames)).await {
        sent += frames.len();
    }
    assert!(sent < FLOOD_BYTES, "the server read {sent} bytes of the flood");
    let honest = admission::channel(&manager.at(), &cluster.ca.digest()).await.expect("connected");
    who_am_i(&honest).await.expect("answered");
}
