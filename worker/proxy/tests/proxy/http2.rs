//! HTTP/2 with clients and with tasks.

use crate::fixture::*;
use bytes::Bytes;
use h2::client::SendRequest;
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::{HeaderMap, Request, Response, request};
use swarm_proxy::Limits;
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
    assert!(head.starts_with("GET /path HTTP/1.1\r\n") && head.contains("\nhost: a.test\r\n"));
    assert!(head.contains("cookie: a=1; b=2\r\n") && head.contains(&big));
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
async fn response_that_is_reset_without_an_error_is_not_complete() {
    let edge = Edge::with(limits(), &[GRPC]).await;
    let (response, _) = connect(&edge).await.send_request(request().body(()).unwrap(), true).unwrap();
    let (_request, mut respond) = accept_stream(&edge.task).await;
    let mut download = respond.send_response(Response::new(()), false).unwrap();
    let mut body = soon(response).await.unwrap().into_body();
    download.send_reset(Reason::NO_ERROR);
    assert_eq!(soon(body.data()).await.unwrap().unwrap_err().reason(), Some(Reason::INTERNAL_ERROR));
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
