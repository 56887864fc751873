//! The duties of a gateway in HTTP/1.

use crate::fixture::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test]
async fn invalid_requests_get_their_status_and_reach_no_task() {
    let edge = Edge::new().await;
    for (head, status) in [
        ("GET / HTTP/1.1", 400),
        ("GET / HTTP/1.1\r\nhost: a.test\r\nhost: a.test", 400),
        ("GET /%2e%2e/ HTTP/1.1\r\nhost: a.test", 400),
        ("GET / HTTP/1.1\r\nhost: b.test", 404),
        ("CONNECT a.test:80 HTTP/1.1\r\nhost: a.test", 405),
        ("POST / HTTP/1.1\r\nhost: a.test\r\ntransfer-encoding: gzip, chunked", 501),
        ("POST / HTTP/1.1\r\nhost: a.test\r\ncontent-length : 1", 400),
        ("POST / HTTP/1.1\r\nhost: a.test\r\ntransfer-encoding:\r\n chunked", 400),
        ("OPTIONS / HTTP/1.1\r\nhost: a.test\r\nmax-forwards: 0", 200),
        (&format!("GET / HTTP/1.1\r\nhost: a.test\r\nbig: {}", "x".repeat(70_000)), 431),
    ] {
        assert_eq!(edge.send(&format!("{head}\r\n\r\n")).await.status().await, status, "{head:.60}");
    }
    stays_pending(edge.task.accept()).await;
}

#[tokio::test]
async fn absolute_target_wins_and_hop_fields_go_both_ways() {
    let (edge, big) = (Edge::new().await, format!("big: {}\r\n", "x".repeat(60_000)));
    let fields = format!("connection: secret\r\nsecret: 1\r\n{big}\r\n");
    let mut client =
        edge.send(&format!("GET http://A.test.:80//a%2F?b HTTP/1.1\r\nhost: b.test\r\n{fields}")).await;
    let (mut task, request) = edge.task.request().await;
    assert!(request.starts_with("GET //a%2F?b HTTP/1.1\r\n") && request.contains("\nhost: A.test.:80\r\n"));
    assert!(request.contains("X-Forwarded-For: 127.0.0.1\r\n"));
    task.send(&format!("HTTP/1.1 204 No Content\r\n{fields}")).await;
    for head in [request, client.head().await] {
        assert!(!head.contains("secret") && !head.contains("Via") && head.contains(&big));
    }
}

#[tokio::test]
async fn malformed_chunk_is_the_fault_of_the_client() {
    let edge = Edge::new().await;
    let request = "POST / HTTP/1.1\r\nhost: a.test\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\nzz\r\n";
    assert_eq!(edge.send(request).await.status().await, 400);
    assert!(!edge.task.accept().await.rest().await.ends_with("0\r\n\r\n"));
}

#[tokio::test]
async fn response_with_length_and_chunks_loses_the_length() {
    let edge = Edge::new().await;
    let mut client = edge.send(GET).await;
    edge.task
        .respond(&format!("{}2\r\nab\r\n0\r\n\r\n", CHUNKED.replace("OK", "OK\r\ncontent-length: 1")))
        .await;
    assert!(!client.head().await.contains("content-length"));
    assert_eq!(client.head().await, "2\r\nab\r\n0\r\n\r\n");
}

#[tokio::test]
async fn http10_response_is_sent_as_http11() {
    let edge = Edge::new().await;
    let mut client = edge.send(GET).await;
    edge.task.respond("HTTP/1.0 200 OK\r\n\r\nab").await;
    assert!(client.head().await.starts_with("HTTP/1.1 200"));
    assert_eq!(client.head().await, "2\r\nab\r\n0\r\n\r\n");
}

#[tokio::test]
async fn client_that_half_closes_gets_a_prompt_response() {
    let edge = Edge::with(swarm_proxy::Limits { tick: 600 * SHORT, ..limits() }, &[PLAIN]).await;
    let mut client = edge.send(GET).await;
    client.0.shutdown().await.unwrap();
    edge.task.respond(OK).await;
    assert_eq!(client.status().await, 200);
}

#[tokio::test]
async fn truncated_response_stays_truncated() {
    let edge = Edge::new().await;
    let mut client = edge.send(GET).await;
    edge.task.respond(&format!("{CHUNKED}2\r\nab\r\n")).await;
    assert!(client.rest().await.ends_with("\r\n\r\n2\r\nab\r\n"));

    let mut old_client = edge.send("GET / HTTP/1.0\r\nhost: a.test\r\n\r\n").await;
    edge.task.respond(&format!("{CHUNKED}2\r\nab\r\n")).await;
    assert!(soon(old_client.0.read_to_end(&mut Vec::new())).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn early_413_reaches_a_client_that_is_still_uploading() {
    let (edge, body) = (Edge::new().await, "x".repeat(16 << 20));
    for _ in 0..8 {
        let mut client = edge
            .send(&format!("PUT / HTTP/1.1\r\nhost: a.test\r\ncontent-length: {}\r\n\r\n", body.len()))
            .await;
        let reject =
            async { drop(edge.task.respond("HTTP/1.1 413 Too Large\r\ncontent-length: 0\r\n\r\n").await) };
        tokio::join!(soon(client.send(&body)), reject);
        let head = client.head().await;
        assert!(head.starts_with("HTTP/1.1 413") && head.contains("Connection: close"), "{head}");
    }
}

#[tokio::test]
async fn bodies_stream_both_ways_past_all_deadlines_with_trailers() {
    let edge = Edge::with(swarm_proxy::Limits { idle: SHORT, ..limits() }, &[PLAIN]).await;
    let head = "POST / HTTP/1.1\r\nhost: a.test\r\nte: trailers\r\ntransfer-encoding: chunked\r\n\r\n";
    let mut client = edge.send(&format!("{head}2\r\nup\r\n")).await;
    let mut task =
        edge.task.respond(&format!("{}4\r\ndown\r\n", CHUNKED.replace("OK", "OK\r\ntrailer: sum"))).await;
    task.until("up\r\n").await;
    client.until("down\r\n").await;
    stays_pending(client.rest()).await;
    task.send("0\r\nsum: 1\r\n\r\n").await;
    assert_eq!(client.head().await, "0\r\nSum: 1\r\n\r\n");
}

#[tokio::test]
async fn upgrade_without_both_sides_agreeing_opens_no_tunnel() {
    let edge = Edge::new().await;
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\n\r\n";
    let mut client = edge.send(&format!("GET / HTTP/1.1\r\nhost: a.test\r\n{upgrade}")).await;
    let mut task = edge.task.respond(OK).await;
    assert_eq!(client.status().await, 200);
    client.send(GET).await;
    assert!(task.head().await.contains("X-Real-Ip: "));
    task.send(&format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}")).await;
    assert_eq!(client.status().await, 502);
}

#[tokio::test]
async fn responses_are_counted_until_their_route_is_removed() {
    let edge = Edge::with(limits(), &["a.test:80"]).await;
    let counts =
        || edge.proxy.responses().into_iter().map(|c| (c.route, c.status, c.count)).collect::<Vec<_>>();
    for request in [GET, GET, &GET.replace("a.test", "b.test")] {
        edge.send(request).await.status().await;
    }
    edge.proxy.set_table(table(&["c.test:80", "a.test:81"], &[]));
    assert_eq!(counts(), [("a.test".into(), 308, 2), (String::new(), 404, 1)]);
    edge.proxy.set_table(table(&[], &[]));
    assert_eq!(counts(), [(String::new(), 404, 1)]);
}

#[tokio::test]
async fn forwarding_field_in_a_trailer_does_not_reach_the_task() {
    let edge = Edge::new().await;
    let head =
        "POST / HTTP/1.1\r\nhost: a.test\r\ntrailer: x-forwarded-for, sum\r\ntransfer-encoding: chunked";
    let _client =
        edge.send(&format!("{head}\r\n\r\n0\r\nx-forwarded-for: 192.0.2.1\r\nsum: 1\r\n\r\n")).await;
    assert_eq!(edge.task.request().await.0.head().await, "0\r\nSum: 1\r\n\r\n");
}

#[tokio::test]
async fn names_keep_their_case_also_in_a_repeated_request() {
    let edge = Edge::new().await;
    let mut client = edge.send("GET / HTTP/1.1\r\nhost: a.test\r\nSOAPAction: a\r\n\r\n").await;
    edge.task.request().await;
    let (mut task, head) = edge.task.request().await;
    assert!(head.contains("\nSOAPAction: a\r\n"), "{head}");
    task.send(&OK.replace("OK", "OK\r\nETag: b")).await;
    assert!(client.head().await.contains("\nETag: b\r\n"));
}

#[tokio::test]
async fn target_of_each_request_is_escaped_but_no_body() {
    let edge = Edge::new().await;
    let mut client = edge.send("").await;
    for _ in 0..3 {
        client.send("POST /?a=\"b\" HTTP/1.1\r\nhost: a.test\r\ncontent-length: 7\r\n\r\n").await;
        let (mut task, head) = edge.task.request().await;
        assert!(head.starts_with("POST /?a=%22b%22 HTTP/1.1\r\n"), "{head}");
        task.send(&OK.replace("OK", "OK\r\nconnection: close")).await;
        assert_eq!(client.status().await, 200);
        client.send("GET /<.").await;
        assert_eq!(task.until(".").await, "GET /<.");
    }
}

#[tokio::test]
async fn response_with_two_different_lengths_gets_502() {
    let edge = Edge::new().await;
    let mut client = edge.send(POST).await;
    let _task = edge.task.respond(&OK.replace("OK", "OK\r\ncontent-length : 1")).await;
    assert_eq!(client.status().await, 502);
}
