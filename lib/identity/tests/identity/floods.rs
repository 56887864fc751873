//! Clients that exceed limits of HTTP/2 or gRPC, or send random data. The server must either close their
//! connection or continue to answer on it.

use crate::hostile::{client_as, connect, is_closed_tls, patient_limits};
use crate::raw_http2::{PENDING, PROMPT, RawClient};
use crate::support::{Cluster, Manager, eventually, who_am_i};
use http::HeaderMap;
use std::time::Duration;
use swarm_identity::{DialError, Dialler, Limits, MAX_HEADER_BYTES, MAX_STREAMS};
use swarm_model::Role;
use swarm_proto::MAX_MESSAGE_BYTES;
use swarm_proto::v1::RenewRequest;
use swarm_proto::v1::ca_client::CaClient;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout};

const LONG: Duration = Duration::from_secs(60);
/// Longest time for another client's call during a flood, on a busy machine.
const HONEST: Duration = Duration::from_secs(2);
const FLOOD: usize = 20_000;
/// gRPC status codes.
const OK: u32 = 0;
const OUT_OF_RANGE: u32 = 11;

#[tokio::test]
async fn client_that_cancels_all_its_calls_keeps_its_connection() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let channel = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect("connected");
    for _ in 0..3 {
        let asked: Vec<_> = (0..MAX_STREAMS)
            .map(|_| {
                let mut client = CaClient::new(channel.clone());
                tokio::spawn(async move { client.renew(RenewRequest::default()).await })
            })
            .collect();
        eventually("all calls have reached the server", || manager.calls.now() == MAX_STREAMS as usize).await;
        asked.iter().for_each(tokio::task::JoinHandle::abort);
        eventually("the server has dropped all cancelled calls", || manager.calls.now() == 0).await;
        who_am_i(&channel).await.expect("the same connection");
    }
    assert_eq!(manager.connections.counts().members, 1);
}

#[tokio::test]
async fn streams_above_the_limit_wait_their_turn() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let channel = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect("connected");
    let asked: Vec<_> = (0..2 * MAX_STREAMS)
        .map(|_| {
            let mut client = CaClient::new(channel.clone());
            tokio::spawn(async move { client.renew(RenewRequest::default()).await })
        })
        .collect();
    eventually("the allowed number of calls has reached the server", || {
        manager.calls.now() == MAX_STREAMS as usize
    })
    .await;
    asked.iter().for_each(tokio::task::JoinHandle::abort);
    eventually("the server has dropped all cancelled calls", || manager.calls.now() == 0).await;
    who_am_i(&channel).await.expect("answered");
    assert_eq!(manager.calls.most(), MAX_STREAMS as usize);
}

/// Streams are opened and reset as fast as possible (CVE-2023-44487).
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn flood_of_resets_is_bounded_and_delays_nobody() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let honest = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect("connected");
    let mut raw = RawClient::member(&cluster, &manager).await;
    let flood = tokio::spawn(async move {
        for sent in 0..FLOOD {
            match raw.call(PENDING, HeaderMap::new()).await {
                Ok(call) => call.reset(),
                Err(_) => return sent,
            }
        }
        FLOOD
    });
    let mut slowest = Duration::ZERO;
    while !flood.is_finished() {
        let asked = Instant::now();
        timeout(LONG, who_am_i(&honest)).await.expect("in time").expect("answered");
        slowest = slowest.max(asked.elapsed());
    }
    let sent = flood.await.expect("sent");
    println!(
        "{sent} resets; at most {} calls at once; slowest honest call {slowest:?}",
        manager.calls.most()
    );
    assert!(manager.calls.most() <= MAX_STREAMS as usize, "{} calls at once", manager.calls.most());
    assert!(slowest < HONEST, "an honest call took {slowest:?}");
    eventually("no call of the flood is still open", || manager.calls.now() == 0).await;
    who_am_i(&honest).await.expect("answered");
}

#[tokio::test]
async fn oversized_message_is_refused_and_connection_stays_open() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let mut raw = RawClient::member(&cluster, &manager).await;
    // Only gRPC's header is sent: a flag, and a length that is too large.
    let mut claimed = vec![0];
    claimed.extend((MAX_MESSAGE_BYTES as u32 + 1).to_be_bytes());
    assert_eq!(raw.bytes(PROMPT, claimed).await.expect("refused"), OUT_OF_RANGE);
    assert_eq!(raw.message(PROMPT, &vec![0; MAX_MESSAGE_BYTES + 1]).await.expect("refused"), OUT_OF_RANGE);
    assert_eq!(raw.message(PROMPT, &[]).await.expect("answered"), OK);
}

/// The message contains more nested groups than the decoder accepts (100).
#[tokio::test]
async fn deeply_nested_protobuf_is_refused() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let mut raw = RawClient::member(&cluster, &manager).await;
    let begin_group_of_field_15 = 15 << 3 | 3;
    for depth in [101, 10_000, 1_000_000] {
        let status = raw.message(PROMPT, &vec![begin_group_of_field_15; depth]).await.expect("refused");
        assert_ne!(status, OK, "{depth} groups");
    }
    assert_eq!(raw.message(PROMPT, &[]).await.expect("answered"), OK);
}

/// Pseudo-random bytes that are the same in every run.
fn seeded_noise(seed: usize, length: usize) -> Vec<u8> {
    let mut state = seed as u64;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(length).collect()
}

#[tokio::test]
async fn random_messages_do_not_end_the_connection() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let mut raw = RawClient::unauthenticated(&manager).await;
    for round in 0..300 {
        // The number of bytes from an unauthenticated client's connection is limited.
        if round % 50 == 49 {
            raw = RawClient::unauthenticated(&manager).await;
        }
        let noise = seeded_noise(round, round % 256);
        // The same bytes are sent twice: as a message in a valid frame, and without a frame, so that the
        // server reads the frame's header from them.
        timeout(LONG, raw.message(PROMPT, &noise)).await.expect("in time").expect("a status");
        timeout(LONG, raw.bytes(PROMPT, noise)).await.expect("in time").expect("a status");
    }
    assert_eq!(raw.message(PROMPT, &[]).await.expect("answered"), OK);
}

#[tokio::test]
async fn oversized_headers_are_refused() {
    let cluster = Cluster::new();
    let manager = Manager::of(&cluster).await;
    let honest = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect("connected");
    let mut raw = RawClient::member(&cluster, &manager).await;
    let mut headers = HeaderMap::new();
    let long = "x".repeat(MAX_HEADER_BYTES as usize + 1);
    headers.insert("long", long.parse().expect("a value"));
    let refused = match raw.call(PENDING, headers).await {
        Ok(call) => call.answer.await.map(|answer| answer.status().as_u16()),
        Err(error) => Err(error),
    };
    assert!(!matches!(refused, Ok(200)), "{refused:?}");
    assert_eq!(manager.calls.most(), 0);
    who_am_i(&honest).await.expect("answered");
}

#[tokio::test]
async fn random_bytes_instead_of_http2_end_the_connection() {
    let cluster = Cluster::new();
    let manager = Manager::start(cluster.credentials(Role::Manager), patient_limits()).await;
    for round in 0..20 {
        let mut stream =
            connect(&manager, &client_as(&cluster, &cluster.subject(Role::Worker))).await.expect("connected");
        let noise = seeded_noise(round, 512);
        stream.write_all(&noise).await.expect("written");
        assert!(is_closed_tls(&mut stream).await);
    }
    eventually("no member is connected", || manager.connections.counts().members == 0).await;
}

/// The member sends only the beginning of HTTP/2's connection preface. The server sends no pings before it has the
/// whole preface, so pings cannot detect such a connection.
#[tokio::test]
async fn silent_member_is_disconnected() {
    let cluster = Cluster::new();
    let limits = Limits { handshake_deadline: Duration::from_millis(500), ..Limits::default() };
    let manager = Manager::start(cluster.credentials(Role::Manager), limits).await;
    let honest = cluster.dialler(Role::Worker).to_manager(&manager.at()).await.expect("connected");
    let mut silent =
        connect(&manager, &client_as(&cluster, &cluster.subject(Role::Worker))).await.expect("connected");
    silent.write_all(b"PRI * HTTP/2.0\r\n").await.expect("written");
    assert_eq!(tokio::time::timeout(Duration::from_secs(5), is_closed_tls(&mut silent)).await, Ok(true));
    eventually("only the other member is connected", || manager.connections.counts().members == 1).await;
    who_am_i(&honest).await.expect("answered");
}

#[tokio::test]
async fn full_node_cap_does_not_block_other_nodes() {
    let cluster = Cluster::new();
    let limits = Limits { per_node: 4, ..Limits::default() };
    let manager = Manager::start(cluster.credentials(Role::Manager), limits).await;
    let greedy = cluster.dialler(Role::Worker);
    let mut held = Vec::new();
    for _ in 0..4 {
        held.push(greedy.to_manager(&manager.at()).await.expect("connected"));
    }
    let error = greedy.to_manager(&manager.at()).await.expect_err("above the cap");
    assert_eq!(error, DialError::Closed { addr: manager.at() });
    let other =
        Dialler::new(cluster.credentials(Role::Worker)).to_manager(&manager.at()).await.expect("connected");
    who_am_i(&other).await.expect("answered");
    held.clear();
    eventually("the closed connections are no longer counted", || manager.connections.counts().members == 1)
        .await;
    greedy.to_manager(&manager.at()).await.expect("connected");
}

mod slow {
    use super::*;
    use std::sync::atomic::Ordering;
    use tokio::io::AsyncReadExt;

    /// These open both windows to 1 GiB, allow frames larger than the TLS buffer, and call `GetRootCa`.
    const CALL: [&[u8]; 5] = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        b"\0\0\x0c\x04\0\0\0\0\0\0\x04\x40\0\0\0\0\x05\0\xff\xff\xff", // SETTINGS
        b"\0\0\x04\x08\0\0\0\0\0\x40\0\0\0",                           // WINDOW_UPDATE
        b"\0\0\x1d\x01\x04\0\0\0\x01\x83\x87\x01\x01m\x04\x16/swarm.v1.Ca/GetRootCa", // HEADERS
        b"\0\0\x05\0\x01\0\0\0\x01\0\0\0\0\0",                         // DATA
    ];
    const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0abcdefgh";
    const BLOCKED_AFTER: Duration = Duration::from_secs(3);

    /// A large response fills all buffers. The server then cannot answer a ping, and stops reading.
    #[tokio::test]
    async fn node_that_does_not_read_is_still_disconnected() {
        let cluster = Cluster::new();
        let manager = Manager::start(cluster.credentials(Role::Manager), patient_limits()).await;
        let worker = cluster.subject(Role::Worker);
        let mut stream = connect(&manager, &client_as(&cluster, &worker)).await.expect("connected");
        manager.calls.padding.store(64 << 20, Ordering::SeqCst);
        stream.write_all(&CALL.concat()).await.expect("written");
        timeout(LONG, stream.read_exact(&mut [0; 4096]))
            .await
            .expect("in time")
            .expect("the response begins");
        let pings = PING.repeat(1_000);
        while matches!(timeout(BLOCKED_AFTER, stream.write_all(&pings)).await, Ok(Ok(()))) {}

        assert_eq!(manager.connections.nodes(), [worker.node]);
        manager.connections.close_node(worker.node);
        eventually("the connection is closed", || manager.connections.counts().members == 0).await;
    }
}
