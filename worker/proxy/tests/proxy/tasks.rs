//! Tasks that are missing, fail or go away.

use crate::fixture::*;
use swarm_http::RouteTable;
use swarm_proxy::Limits;
use tokio::net::TcpStream;

#[tokio::test]
async fn held_request_is_released_when_a_task_appears() {
    let edge = Edge::with(Limits { max_held_requests: 1, ..limits() }, &[PLAIN]).await;
    edge.proxy.set_table(table(&[PLAIN], &[]));
    let mut client = edge.send(POST).await;
    stays_pending(client.head()).await;
    assert_eq!(edge.send(GET).await.status().await, 503, "only one request may wait");
    edge.proxy.set_table(table(&[PLAIN], &[edge.task.address()]));
    edge.task.respond(OK).await.until("body").await;
    assert_eq!(client.status().await, 200);
}

fn stop_only_task(edge: &Edge) {
    let mut table = table(&[PLAIN], &[]);
    table.stopping.insert(table.routes[0].route.name(), vec![edge.task.address()]);
    edge.proxy.set_table(table);
}

#[tokio::test]
async fn hold_does_not_end_while_the_last_task_stops() {
    let edge = Edge::with(Limits { hold: SHORT, ..limits() }, &[PLAIN]).await;
    stop_only_task(&edge);
    let mut client = edge.send(GET).await;
    stays_pending(client.head()).await;
    edge.proxy.set_table(table(&[PLAIN], &[]));
    assert_eq!(client.status().await, 503);
}

#[tokio::test]
async fn stopping_task_gets_requests_only_when_many_wait() {
    let edge = Edge::with(Limits { max_held_requests: 2, ..limits() }, &[PLAIN]).await;
    stop_only_task(&edge);
    let _held = edge.send(GET).await;
    stays_pending(edge.task.request()).await;
    let mut further = edge.send(GET).await;
    let _task = edge.task.respond(OK).await;
    assert_eq!(further.status().await, 200);
}

#[tokio::test]
async fn hold_ends_with_503_or_with_502_if_tasks_refuse() {
    let edge = Edge::with(Limits { hold: SHORT, ..limits() }, &[PLAIN]).await;
    let (_socket, refusing) = bound_socket("127.0.0.1");
    for (targets, status) in [(&[][..], 503), (&[refusing], 502)] {
        edge.proxy.set_table(table(&[PLAIN], targets));
        assert_eq!(edge.send(GET).await.status().await, status);
    }
}

#[tokio::test]
async fn post_goes_to_another_task_if_connecting_fails_or_hangs() {
    let edge = Edge::with(Limits { connect: SHORT, ..limits() }, &[PLAIN]).await;
    let ((_socket, refusing), (socket, silent)) = (bound_socket("127.0.0.1"), bound_socket("127.0.0.1"));
    // A listener with a full backlog drops further connections silently.
    let _full = (socket.listen(0).unwrap(), TcpStream::connect(silent).await.unwrap());
    edge.proxy.set_table(table(&[PLAIN], &[refusing, silent, edge.task.address()]));
    let mut client = edge.send(POST).await;
    edge.task.respond(OK).await.until("body").await;
    assert_eq!(client.status().await, 200);
}

#[tokio::test]
async fn broken_connection_repeats_only_idempotent_bodiless_requests() {
    let edge = Edge::new().await;
    for (request, tries) in [(GET, 3), (&GET.replace("GET", "POST"), 1), (&POST.replace("POST", "PUT"), 1)] {
        let mut client = edge.send(request).await;
        for _ in 0..tries {
            edge.task.request().await;
        }
        assert_eq!(client.status().await, 502, "{request}");
    }
}

#[tokio::test]
async fn connection_is_reused_until_its_task_is_no_target() {
    let edge = Edge::new().await;
    let mut client = edge.send(GET).await;
    let mut task = edge.task.respond(&format!("{CHUNKED}1\r\na\r\n0\r\n\r\n")).await;
    client.until("\r\n0\r\n\r\n").await;
    edge.proxy.set_table(table(&[PLAIN, "b.test:80"], &[edge.task.address()]));
    client.send(GET).await;
    task.head().await;
    edge.proxy.set_table(table(&[PLAIN], &[]));
    task.send(OK).await;
    assert_eq!(client.status().await, 200);
    assert_eq!(task.rest().await, "");
}

#[tokio::test]
async fn idle_connection_to_a_task_is_closed() {
    let edge = Edge::with(Limits { reuse: SHORT, ..limits() }, &[PLAIN]).await;
    let _client = edge.send(GET).await;
    assert_eq!(edge.task.respond(OK).await.rest().await, "");
}

#[tokio::test]
async fn lost_task_loses_its_tunnels_and_its_requests_move() {
    let (edge, (socket, address)) = (Edge::new().await, bound_socket("127.0.0.2"));
    let other = Task(socket.listen(8).unwrap());
    let (mut websocket, _tunnel) = edge.websocket().await;
    let mut download = edge.send(GET).await;
    let _unfinished = edge.task.respond("HTTP/1.0 200 OK\r\n\r\nab").await;
    download.until("ab\r\n").await;
    let (mut get, mut post) = (edge.send(GET).await, edge.send(POST).await);
    let _unanswered = (edge.task.request().await, edge.task.request().await);

    edge.proxy
        .set_table(RouteTable { lost: [*edge.task.address().ip()].into(), ..table(&[PLAIN], &[address]) });
    other.respond(OK).await;
    assert_eq!((get.status().await, post.status().await), (200, 502));
    assert_eq!((websocket.rest().await, download.rest().await), (String::new(), String::new()));
}

#[tokio::test]
async fn websocket_survives_new_tables_certificates_and_idling() {
    let edge = Edge::with(Limits { idle: SHORT, stall: SHORT, ..limits() }, &[PLAIN]).await;
    let (mut client, mut task) = edge.websocket().await;
    edge.proxy.set_table(table(&["b.test:80"], &[]));
    edge.certify(&[("b.test", &Identity::new("b.test"))]);
    stays_pending(client.rest()).await;
    client.send("ping").await;
    drop(client);
    assert_eq!(task.rest().await, "ping");
}

#[tokio::test]
async fn held_request_follows_its_route_to_another_service() {
    let edge = Edge::new().await;
    edge.proxy.set_table(table(&[PLAIN], &[]));
    let mut client = edge.send(&POST.replacen('/', "/api/a", 1)).await;
    stays_pending(client.head()).await;
    edge.proxy.set_table(table(&[], &[]));
    stays_pending(client.head()).await;
    let moved = "host=a.test,path=/api,target=80,protocol=http,strip_path=true";
    edge.proxy.set_table(table(&[moved], &[edge.task.address()]));
    let (mut task, head) = edge.task.request().await;
    assert!(head.starts_with("POST /a "), "{head}");
    task.until("body").await;
}

#[tokio::test]
async fn former_target_is_busy_until_only_endless_streams_are_left() {
    let edge = Edge::new().await;
    let events = CHUNKED.replace("OK", "OK\r\ncontent-type: text/event-stream");
    let _websocket = edge.websocket().await;
    let mut subscriber = edge.send(GET).await;
    let _feed = edge.task.respond(&events).await;
    subscriber.head().await;
    let mut client = edge.send(POST).await;
    let (mut task, _) = edge.task.request().await;
    edge.proxy.set_table(table(&[], &[]));
    for part in [events.as_str(), "0\r\n\r\n"] {
        assert_eq!(edge.proxy.busy_tasks(&[].into()), [edge.task.address()].into());
        task.send(part).await;
        client.head().await;
    }
    assert_eq!(edge.proxy.busy_tasks(&[].into()), [].into());
}

/// Polls as the leader does while a last task waits.
async fn with_late_reads<T>(edge: &Edge, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        assert_eq!(edge.proxy.busy_tasks(&[*edge.task.address().ip()].into()), [].into());
        if let Ok(result) = tokio::time::timeout(swarm_model::LATE_READS_LEASE / 20, &mut work).await {
            return result;
        }
    }
}

#[tokio::test]
async fn stopping_task_gets_only_reads_and_they_count_once_no_more_are_allowed() {
    let edge = Edge::new().await;
    stop_only_task(&edge);
    let _writer = edge.send(POST).await;
    let mut reader = edge.send(GET).await;
    stays_pending(edge.task.request()).await;
    let _response = with_late_reads(&edge, edge.task.respond(CHUNKED)).await;
    assert_eq!(reader.status().await, 200);
    with_late_reads(&edge, stays_pending(edge.task.request())).await;
    assert_eq!(edge.proxy.busy_tasks(&[].into()), [edge.task.address()].into());
    let _later = edge.send(GET).await;
    stays_pending(edge.task.request()).await;
}

#[tokio::test]
async fn late_read_waits_for_the_next_task_after_a_failure_or_a_large_response() {
    for response in [
        "",
        "HTTP/1.1 503 Closing\r\ncontent-length: 0\r\n\r\n",
        "HTTP/1.1 206 Part\r\ncontent-length: 5000000\r\n\r\n",
    ] {
        let edge = Edge::new().await;
        stop_only_task(&edge);
        let mut client = edge.send(GET).await;
        drop(with_late_reads(&edge, edge.task.respond(response)).await);
        stays_pending(client.head()).await;
        edge.proxy.set_table(table(&[PLAIN], &[edge.task.address()]));
        let _task = edge.task.respond(OK).await;
        assert_eq!(client.status().await, 200, "{response}");
    }
}
