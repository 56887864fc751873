//! Slow and excessive clients, and the drain.

use crate::fixture::*;
use swarm_proxy::Limits;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const UNROUTED: &str = "GET / HTTP/1.1\r\nhost: b.test\r\n\r\n";

#[tokio::test]
async fn silent_client_misses_the_handshake_deadline() {
    let edge = Edge::with(Limits { handshake: SHORT, ..limits() }, &[PLAIN]).await;
    for listener in [edge.http, edge.https] {
        assert_eq!(Wire::new(TcpStream::connect(listener).await.unwrap()).rest().await, "");
    }
}

#[tokio::test]
async fn head_that_trickles_misses_its_deadline() {
    let edge = Edge::with(Limits { head: 5 * SHORT, ..limits() }, &[PLAIN]).await;
    let mut client = edge.send(UNROUTED).await;
    client.status().await;
    client.send("GET /").await;
    let mut pace = tokio::time::interval(SHORT / 20);
    soon(async {
        while client.0.write_all(b"a").await.is_ok() {
            pace.tick().await;
        }
    })
    .await;
}

#[tokio::test]
async fn idle_client_is_closed() {
    let edge = Edge::with(Limits { idle: SHORT, ..limits() }, &[PLAIN]).await;
    assert!(edge.send(UNROUTED).await.rest().await.starts_with("HTTP/1.1 404"));
}

#[tokio::test]
async fn stalled_upload_gets_408() {
    let edge = Edge::with(Limits { stall: SHORT, ..limits() }, &[PLAIN]).await;
    assert_eq!(edge.send(POST.trim_end_matches("dy")).await.status().await, 408);
}

#[tokio::test]
async fn client_that_stops_reading_is_closed() {
    let edge = Edge::with(Limits { stall: SHORT, ..limits() }, &[PLAIN]).await;
    let _client = edge.send(GET).await;
    let mut task = edge.task.respond("HTTP/1.0 200 OK\r\n\r\n").await;
    soon(tokio::io::copy(&mut tokio::io::repeat(0), &mut task.0)).await.unwrap_err();
}

#[tokio::test]
async fn request_ends_when_its_client_closes_or_resets() {
    let edge = Edge::new().await;
    for linger in [None, Some(Default::default())] {
        let client = edge.send(GET).await;
        let (mut task, _) = edge.task.request().await;
        socket2::SockRef::from(client.0.get_ref()).set_linger(linger).unwrap();
        drop(client);
        assert_eq!(task.rest().await, "");
    }
}

#[tokio::test]
async fn full_proxy_evicts_idle_connections_then_the_greediest() {
    let edge = Edge::with(Limits { max_connections: 2, ..limits() }, &[PLAIN]).await;
    let (mut oldest, (mut task, _)) = (edge.send(GET).await, edge.task.request().await);
    let mut idle = edge.send(UNROUTED).await;
    idle.status().await;
    let (mut newest, _request) = (edge.send(GET).await, edge.task.request().await);
    assert_eq!(idle.rest().await, "");
    assert_eq!(edge.send("").await.rest().await, "");

    let mut neighbor = Wire::new(bound_socket("127.0.0.2").0.connect(edge.http).await.unwrap());
    neighbor.send(UNROUTED).await;
    assert_eq!((neighbor.status().await, newest.rest().await), (404, String::new()));
    task.send(OK).await;
    assert_eq!(oldest.status().await, 200);
}

#[tokio::test]
async fn drain_serves_one_more_request_and_waits_for_tunnels() {
    let edge = Edge::new().await;
    let mut silent = edge.send("").await;
    let mut keep_alive = edge.send(UNROUTED).await;
    keep_alive.status().await;
    let (mut websocket, mut tunnel) = edge.websocket().await;
    stays_pending(edge.proxy.drain()).await;
    for client in [&mut keep_alive, &mut silent] {
        client.send(POST).await;
        edge.task.respond(OK).await.until("body").await;
        let response = client.rest().await;
        assert!(response.starts_with("HTTP/1.1 200") && response.contains("Connection: close"), "{response}");
    }
    drop((keep_alive, silent));
    stays_pending(edge.proxy.drain()).await;
    tunnel.send("bye").await;
    websocket.until("bye").await;
    drop((websocket, tunnel));
    soon(edge.proxy.drain()).await;
}

#[tokio::test]
async fn drain_closes_connections_that_stay_idle() {
    let edge = Edge::with(Limits { drain_idle: SHORT, linger: SHORT, ..limits() }, &[PLAIN]).await;
    let mut client = edge.send(UNROUTED).await;
    client.status().await;
    soon(edge.proxy.drain()).await;
    assert_eq!(client.rest().await, "");
}

#[tokio::test]
async fn rejected_upload_with_an_upgrade_field_is_not_reset() {
    let edge = Edge::with(Limits { linger: 600 * SHORT, ..limits() }, &[PLAIN]).await;
    let head = "POST / HTTP/1.1\r\nhost: b.test\r\nupgrade: h2c\r\ncontent-length: 99999999\r\n\r\n";
    let mut client = edge.send(head).await;
    assert!(client.rest().await.starts_with("HTTP/1.1 404"));
    soon(client.0.write_all(&vec![0; 16 << 20])).await.unwrap();
}

#[tokio::test]
async fn finished_http2_connection_stays_open_until_the_client_closes() {
    let edge = Edge::new().await;
    let (settings, go_away) = ("\0\0\0\x04\0\0\0\0\0", "\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\0");
    let mut client = edge.send(&format!("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n{settings}{go_away}")).await;
    soon(tokio::io::copy(&mut client.0, &mut tokio::io::sink())).await.unwrap();
    stays_pending(edge.proxy.drain()).await;
    drop(client);
    soon(edge.proxy.drain()).await;
}

#[tokio::test]
async fn bytes_right_behind_a_websocket_request_reach_the_task() {
    let (edge, upgrade) = (Edge::new().await, "connection: upgrade\r\nupgrade: websocket\r\n\r\n");
    let _client = edge.send(&format!("GET / HTTP/1.1\r\nhost: a.test\r\n{upgrade}early")).await;
    let mut task = edge.task.respond(&format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}")).await;
    assert_eq!(task.until("early").await, "early");
}

#[tokio::test]
async fn address_with_too_many_requests_gets_429_unless_it_is_trusted() {
    let edge = Edge::with(Limits { max_client_requests: 1, ..limits() }, &[PLAIN]).await;
    let _open = (edge.send(GET).await, edge.task.request().await);
    assert_eq!(edge.send(GET).await.status().await, 429);

    let mut neighbor = Wire::new(bound_socket("127.0.0.2").0.connect(edge.http).await.unwrap());
    neighbor.send(GET).await;
    let mut task = edge.task.respond(OK).await;
    assert_eq!(neighbor.status().await, 200);
    neighbor.send(GET).await;
    task.head().await;

    let trusted_proxies = vec!["127.0.0.1/32".parse().unwrap()];
    edge.proxy
        .set_table(swarm_http::RouteTable { trusted_proxies, ..table(&[PLAIN], &[edge.task.address()]) });
    let _trusted = (edge.send(GET).await, edge.task.request().await);
}
