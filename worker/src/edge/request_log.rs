//! Reads the request logs of this node's proxies. A replaced proxy still finishes requests, so it is read too.

use crate::config::proxy_dir;
use crate::context::WorkerContext;
use futures::future::join_all;
use std::time::Duration;
use swarm_proto::{ConvertError, optional, parse_all, v1};
use swarm_proxy::control::{ControlError, ProxyClient};
use swarm_proxy::request_log::{LogPage, LogQuery, LoggedRequest};
use tokio::time::timeout;

/// Twice as many of the longest requests fit into one message of the session.
const MAX_LIMIT: u32 = 1_000;

/// `None`: the proxy has not responded in time.
type ProxyResponse = Option<Result<LogPage, ControlError>>;

pub(crate) async fn read_request_log(
    host: &WorkerContext,
    request: v1::ReadEdgeLog,
    within: Duration,
) -> Result<v1::EdgeLog, ConvertError> {
    let query = query_of(request)?;
    let proxies = ProxyClient::connect_all(&proxy_dir(&host.config.run_dir)).await;
    let responses = join_all(proxies.into_iter().map(|proxy| read_proxy(proxy, &query, within / 2))).await;
    Ok(merge(&query, responses))
}

async fn read_proxy(mut proxy: ProxyClient, query: &LogQuery, within: Duration) -> ProxyResponse {
    timeout(within, proxy.read_log(query.clone())).await.ok()
}

fn query_of(request: v1::ReadEdgeLog) -> Result<LogQuery, ConvertError> {
    let filter = request.filter.unwrap_or_default();
    let services = parse_all("services", &request.services, "an id")?;
    Ok(LogQuery {
        host: optional("host", &filter.host, "a host name")?,
        services: (!request.is_unrestricted).then(|| services.into_iter().collect()),
        only_failed: filter.only_failed,
        since_ns: filter.since_ns,
        tail: filter.tail.map(|tail| tail as usize),
        limit: request.limit.min(MAX_LIMIT) as usize,
        positions: request.cursor.unwrap_or_default().positions,
        followed: filter.followed_ms.map(Duration::from_millis),
    })
}

fn merge(query: &LogQuery, responses: Vec<ProxyResponse>) -> v1::EdgeLog {
    let mut log = v1::EdgeLog::default();
    let mut cursor = v1::RouteLogCursor::default();
    let mut requests = Vec::new();
    for response in responses {
        match response {
            Some(Ok(page)) => {
                cursor.positions.insert(page.proxy, page.position);
                log.has_gap |= page.has_gap;
                log.complete_since_ns = log.complete_since_ns.max(page.complete_since_ns);
                requests.extend(page.requests);
            }
            Some(Err(ControlError::Rejected(_))) => log.has_old_proxy = true,
            Some(Err(ControlError::Broken(_))) | None => log.has_silent_proxy = true,
        }
    }
    for (proxy, position) in &query.positions {
        if log.has_silent_proxy {
            cursor.positions.entry(*proxy).or_insert(*position);
        }
        log.has_lost_proxy |= !cursor.positions.contains_key(proxy);
    }
    requests.sort_by_key(|request| request.ended_ns);
    log.has_gap |= query.trim(&mut requests, |request| request.is_failed);
    v1::EdgeLog { requests: requests.into_iter().map(message_of).collect(), cursor: Some(cursor), ..log }
}

fn message_of(request: LoggedRequest) -> v1::LoggedRequest {
    v1::LoggedRequest {
        ended_ns: request.ended_ns,
        client: request.client.to_string(),
        method: request.method,
        host: request.host,
        path: request.path,
        status: request.status.into(),
        duration_us: request.duration.as_micros().try_into().unwrap_or(u64::MAX),
        sent_bytes: request.sent_bytes,
        cause: request.cause,
        service: request.service.map(|id| id.to_string()).unwrap_or_default(),
        task: request.task.map(task_message),
    }
}

fn task_message(task: swarm_http::TaskIdentity) -> v1::LoggedTask {
    v1::LoggedTask {
        id: task.id.to_string(),
        node: task.node.to_string(),
        endpoint_name: task.endpoint_name.to_string(),
    }
}

#[cfg(test)]
#[test]
fn cursor_keeps_a_silent_proxy_and_drops_one_that_has_exited() {
    let query = LogQuery { positions: [(1, 10), (2, 20)].into(), ..LogQuery::default() };
    let page = || Some(Ok(LogPage { proxy: 2, position: 21, ..LogPage::default() }));

    let log = merge(&query, vec![None, page()]);
    assert!(log.has_silent_proxy && !log.has_lost_proxy);
    assert_eq!(log.cursor.unwrap().positions, [(1, 10), (2, 21)].into());

    let log = merge(&query, vec![Some(Err(ControlError::Rejected("unknown".into()))), page()]);
    assert!(log.has_lost_proxy && log.has_old_proxy);
    assert_eq!(log.cursor.unwrap().positions, [(2, 21)].into());
}
