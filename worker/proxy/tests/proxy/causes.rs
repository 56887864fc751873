//! The cause that the log gives for each failure.

use crate::fixture::*;
use swarm_http::Cause;
use swarm_proxy::request_log::LogQuery;

/// Waits for the first record.
async fn assert_logged(edge: &Edge, status: u16, cause: Cause, is_failed: bool) {
    loop {
        if let Some(one) = edge.proxy.read_log(&LogQuery { limit: 1, ..Default::default() }).requests.pop() {
            return assert_eq!(
                (one.status, one.cause, one.is_failed),
                (status, cause.to_string(), is_failed)
            );
        }
        tokio::time::sleep(SHORT / 10).await;
    }
}

#[tokio::test]
async fn each_fault_of_a_task_has_its_cause() {
    for (response, status, cause) in [
        ("", 502, Cause::Closed),
        ("SSH-2.0\r\n", 502, Cause::NotHttp1),
        (&OK.replace("OK", &"\r\na: b".repeat(1_001)), 502, Cause::HeadTooLarge),
        (&CHUNKED.replace("chunked", "gzip"), 502, Cause::UnknownCoding),
        (&OK.replace("200", "504"), 504, Cause::TaskStatus),
        (CHUNKED, 200, Cause::Truncated),
    ] {
        let edge = Edge::new().await;
        let _client = edge.send(&GET.replace("GET", "POST")).await;
        edge.task.respond(response).await;
        soon(assert_logged(&edge, status, cause, true)).await;
    }
}

#[tokio::test]
async fn cancelled_upload_is_no_failure() {
    let edge = Edge::new().await;
    let client = edge.send(POST.trim_end_matches("dy")).await;
    let _task = edge.task.request().await;
    drop(client);
    soon(assert_logged(&edge, 499, Cause::ClientLeft, false)).await;
}

#[tokio::test]
async fn client_that_gives_up_on_a_dead_site_is_a_failure() {
    let edge = Edge::new().await;
    edge.proxy.set_table(table(&[PLAIN], &[]));
    drop(edge.send(GET).await);
    soon(assert_logged(&edge, 499, Cause::Rejected(swarm_http::Rejection::NoTask), true)).await;
}

#[tokio::test]
async fn planned_stop_is_not_taken_for_a_crash() {
    let edge = Edge::new().await;
    let _client = edge.send(POST).await;
    let task = edge.task.request().await;
    edge.proxy.set_table(table(&[PLAIN], &[]));
    drop(task);
    soon(assert_logged(&edge, 502, Cause::TaskStopped, true)).await;
}
