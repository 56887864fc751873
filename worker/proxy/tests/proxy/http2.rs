//! HTTP/2 with clients and with tasks.

use crate::fixture::*;
use bytes::Bytes;
use h2::client::SendRequest;
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::{HeaderMap, Request, Response, request};
use std::future::poll_fn;
use swarm_proxy::Limits;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const GRPC: &str = "host=a.test,target=80,backend=h2c";

async fn connect(edge: &Edge) -> SendRequest<Bytes> {
    let identity = Identity::new("a.test");
    edge.certify(&[("a.test", &identity)]);
    let mut config = identity.client(&rustls::version::TLS13);
    config.alpn_protocols = vec![b"h2".into()];
    let (sender, connection) =
        h2::client::handshake(edge.tls("a.test", &config).await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    sender
}

fn request() -> request::Builder {
    Request::get("https://a.test/path")
}

/// Accepts a connection and its first stream.
async fn accept_stream(task: &Task) -> (Request<RecvStream>, SendResponse<Bytes>) {
    let mut connection = h2::server::handshake(task.accept().await.0).await.unwrap();
    let stream = soon(connection.accept()).await.unwrap().unwrap();
    tokio::spawn(async move { while connection.accept().await.is_some() {} });
    stream
}

#[tokio::test]
async fn http1_task_gets_joined_cookies_big_fields_and_chunks() {
    let (edge, big) = (Edge::with(limits(), &["a.test:80"]).await, "x".repeat(60_000));
    let request = request().header("cookie", "a=1").header("cookie", "b=2").header("big", &big);
    let mut client = connect(&edge).await;
    let (response, mut upload) = client.send_request(request.body(()).unwrap(), false).unwrap();
    upload.send_data("up".into(), true).unwrap();
    let (mut task, head) = edge.task.request().await;
    assert!(head.starts_with("GET /path HTTP/1.1\r\n") && head.contains("\nHost: a.test\r\n"));
    assert!(head.contains("Cookie: a=1; b=2\r\n") && head.contains(&big));
    assert_eq!(task.head().await, "2\r\nup\r\n0\r\n\r\n");
    task.send(OK).await;
    assert_eq!(soon(response).await.unwrap().status(), 200);
    assert_eq!(client.current_max_send_streams(), 128);
}

#[tokio::test]
async fn grpc_stream_idles_through_a_drain_and_ends_with_trailers() {
    let edge = Edge::with(Limits { stall: 2 * SHORT, reuse: SHORT, ..limits() }, &[GRPC]).await;
    let mut client = connect(&edge).await;
    let (response, mut upload) =
        client.send_request(request().header("te", "trailers").body(()).unwrap(), false).unwrap();
    let (mut received, mut respond) = accept_stream(&edge.task).await;
    assert_eq!(received.headers()["te"], "trailers");
    let mut download = respond.send_response(Response::new(()), false).unwrap();
    let mut body = soon(response).await.unwrap().into_body();

    stays_pending(edge.proxy.drain()).await;
    upload.send_data("up".into(), true).unwrap();
    assert_eq!(soon(received.body_mut().data()).await.unwrap().unwrap(), "up");
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
    download.send_trailers(trailers.clone()).unwrap();
    assert_eq!(soon(body.trailers()).await.unwrap(), Some(trailers));
    soon(edge.proxy.drain()).await;
}

#[tokio::test]
async fn truncated_response_resets_the_stream() {
    let edge = Edge::with(limits(), &["a.test:80"]).await;
    let (response, _) = connect(&edge).await.send_request(request().body(()).unwrap(), true).unwrap();
    let task = edge.task.respond(CHUNKED).await;
    let mut body = soon(response).await.unwrap().into_body();
    drop(task);
    assert_eq!(soon(body.data()).await.unwrap().unwrap_err().reason(), Some(Reason::INTERNAL_ERROR));
}

#[tokio::test]
async fn lost_h2c_task_fails_its_streams() {
    let edge = Edge::with(limits(), &[GRPC]).await;
    let (response, _) = connect(&edge).await.send_request(request().body(()).unwrap(), true).unwrap();
    let (_request, mut respond) = accept_stream(&edge.task).await;
    let _download = respond.send_response(Response::new(()), false).unwrap();
    let mut body = soon(response).await.unwrap().into_body();
    let lost = [*edge.task.address().ip()].into();
    edge.proxy.set_table(swarm_http::RouteTable { lost, ..table(&[GRPC], &[]) });
    soon(body.data()).await.unwrap().unwrap_err();
}

#[tokio::test]
async fn cleartext_client_that_grants_no_window_is_closed() {
    let edge = Edge::with(Limits { stall: SHORT, ..limits() }, &[PLAIN]).await;
    let stream = TcpStream::connect(edge.http).await.unwrap();
    let (mut client, connection) =
        h2::client::Builder::new().initial_window_size(0).handshake::<_, Bytes>(stream).await.unwrap();
    let _stream = client.send_request(request().body(()).unwrap(), true).unwrap();
    tokio::spawn(connection);
    assert_eq!(edge.task.respond(&format!("{CHUNKED}1\r\na\r\n")).await.rest().await, "");
}

#[tokio::test]
async fn reset_response_keeps_its_reason_unless_that_claims_success() {
    for (sent, received) in [(Reason::NO_ERROR, Reason::INTERNAL_ERROR), (Reason::CANCEL, Reason::CANCEL)] {
        let edge = Edge::with(limits(), &[GRPC]).await;
        let (response, _) = connect(&edge).await.send_request(request().body(()).unwrap(), true).unwrap();
        let (_request, mut respond) = accept_stream(&edge.task).await;
        let mut download = respond.send_response(Response::new(()), false).unwrap();
        let mut body = soon(response).await.unwrap().into_body();
        download.send_reset(sent);
        assert_eq!(soon(body.data()).await.unwrap().unwrap_err().reason(), Some(received));
    }
}

#[tokio::test]
async fn upload_that_is_reset_without_an_error_is_not_complete() {
    let edge = Edge::with(limits(), &["a.test:80"]).await;
    let mut client = connect(&edge).await;
    let (response, mut upload) = client.send_request(request().body(()).unwrap(), false).unwrap();
    upload.send_data("up".into(), false).unwrap();
    let mut task = edge.task.respond(OK).await;
    task.until("up\r\n").await;
    let _response = soon(response).await.unwrap();
    upload.send_reset(Reason::NO_ERROR);
    assert_eq!(task.rest().await, "");
}

#[tokio::test]
async fn own_reply_to_head_has_no_body() {
    let (edge, head) = (Edge::new().await, request().method("HEAD").body(()).unwrap());
    let (response, _) = connect(&edge).await.send_request(head, true).unwrap();
    let response = soon(response).await.unwrap();
    assert!(response.status() == 404 && response.body().is_end_stream());
}

#[tokio::test]
async fn untidy_response_head_is_repaired() {
    let edge = Edge::with(limits(), &["a.test:80"]).await;
    let (response, _) = connect(&edge).await.send_request(request().body(()).unwrap(), true).unwrap();
    let cookies = "\r\nset-cookie: a=".repeat(300);
    let fields = format!("OK\r\nfolded: a\n  b\r\nspace : c\r\nno colon\r\ncontent-length: 0{cookies}");
    edge.task.respond(&OK.replace("OK", &fields)).await;
    let response = soon(response).await.unwrap();
    let values = |name| response.headers().get_all(name).iter().collect::<Vec<_>>();
    assert_eq!(["folded", "space", "content-length"].map(values), [["a b"], ["c"], ["0"]]);
    assert_eq!((values("set-cookie").len(), values("date").len()), (300, 1));
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// `path` is a field in HPACK.
fn get_frame(stream: u32, path: &[u8]) -> Vec<u8> {
    frame(1, 5, stream, &[b"\x82\x86\x01\x06a.test", path].concat())
}

async fn send_frames(edge: &Edge, frames: impl IntoIterator<Item = Vec<u8>>) -> Wire {
    let mut client = edge.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await;
    client.0.write_all(&frames.into_iter().flatten().collect::<Vec<_>>()).await.unwrap();
    client
}

#[tokio::test]
async fn burst_of_cancelled_requests_keeps_the_connection_and_reaches_no_task() {
    let edge = Edge::new().await;
    let cancelled =
        (1..600).step_by(2).flat_map(|id| [get_frame(id, b"\x84"), frame(3, 0, id, &[0, 0, 0, 8])]);
    let _client = send_frames(&edge, cancelled.chain([get_frame(601, b"\x04\x05/last")])).await;
    assert!(edge.task.request().await.1.starts_with("GET /last "));
}

#[tokio::test]
async fn path_with_quotes_arrives_escaped_also_from_the_dynamic_table() {
    let edge = Edge::new().await;
    let frames = [get_frame(1, b"\x04\x05/?\"a\""), get_frame(3, b"\x44\x05/?\"a\""), get_frame(5, b"\xbe")];
    let _client = send_frames(&edge, frames).await;
    for (_, head) in [edge.task.request().await, edge.task.request().await, edge.task.request().await] {
        assert!(head.starts_with("GET /?%22a%22 "), "{head}");
    }
}

#[tokio::test]
async fn small_and_empty_messages_wait_for_a_task_and_arrive_joined() {
    let edge = Edge::new().await;
    edge.proxy.set_table(table(&[PLAIN], &[]));
    let head = frame(1, 4, 1, b"\x83\x86\x84\x01\x06a.test");
    let messages = [frame(0, 0, 1, b"a"), frame(0, 0, 1, b"")].concat().repeat(0x2000);
    let mut client =
        send_frames(&edge, [head, messages, frame(0, 1, 1, b""), frame(6, 0, 0, b"~~~~~~~~")]).await;
    soon(client.0.read_until(b'~', &mut Vec::new())).await.unwrap();
    edge.proxy.set_table(table(&[PLAIN], &[edge.task.address()]));
    let (mut task, _) = edge.task.request().await;
    assert_eq!(task.head().await, format!("2000\r\n{}\r\n0\r\n\r\n", "a".repeat(0x2000)));
}

/// Sends this many bytes, as the windows allow.
async fn fill(upload: &mut h2::SendStream<Bytes>, mut bytes: usize) {
    while bytes > 0 {
        upload.reserve_capacity(bytes);
        let room = poll_fn(|cx| upload.poll_capacity(cx)).await.unwrap().unwrap();
        upload.send_data(vec![0; room].into(), false).unwrap();
        bytes -= room;
    }
}

#[tokio::test]
async fn windows_of_large_uploads_grow_until_the_budget_is_spent() {
    let edge = Edge::with(Limits { max_wide_connections: 1, ..limits() }, &[]).await;
    edge.proxy.set_table(table(&["a.test:80"], &[]));
    let mut open = Vec::new();
    for window in [2 << 20, 768 << 10] {
        let (response, mut upload) =
            connect(&edge).await.send_request(request().body(()).unwrap(), false).unwrap();
        soon(fill(&mut upload, window)).await;
        stays_pending(fill(&mut upload, 1)).await;
        open.push((response, upload));
    }
}

#[tokio::test]
async fn cancelled_upload_ends_although_its_h2c_task_does_not_read() {
    let edge = Edge::with(limits(), &[GRPC]).await;
    let mut client = connect(&edge).await;
    let (_response, mut upload) = client.send_request(request().body(()).unwrap(), false).unwrap();
    let (_request, mut respond) = accept_stream(&edge.task).await;
    soon(fill(&mut upload, 1 << 20)).await;
    upload.send_reset(Reason::CANCEL);
    assert_eq!(soon(poll_fn(|cx| respond.poll_reset(cx))).await.unwrap(), Reason::CANCEL);
}

#[tokio::test]
async fn client_that_expects_100_gets_it() {
    let edge = Edge::with(limits(), &["a.test:80"]).await;
    let head = request().header("expect", "100-continue").body(()).unwrap();
    let (mut response, _upload) = connect(&edge).await.send_request(head, false).unwrap();
    assert_eq!(soon(poll_fn(|cx| response.poll_informational(cx))).await.unwrap().unwrap().status(), 100);
}

#[tokio::test]
async fn rejected_upload_is_not_reset() {
    let edge = Edge::with(Limits { linger: 600 * SHORT, ..limits() }, &[]).await;
    let (response, mut upload) =
        connect(&edge).await.send_request(request().body(()).unwrap(), false).unwrap();
    assert_eq!(soon(response).await.unwrap().status(), 404);
    soon(fill(&mut upload, 3 << 20)).await;
}
