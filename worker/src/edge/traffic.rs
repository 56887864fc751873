//! Reads the request counts of this node's proxies. A replaced proxy has counted too, so it is read until it exits.

use crate::config::proxy_dir;
use crate::context::WorkerContext;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_http::{CountedInterval, RequestHistory};
use swarm_model::ServiceId;
use swarm_proto::{ConvertError, parse, v1};
use swarm_proxy::control::{ControlError, ProxyClient};
use tokio::time::timeout;

pub(crate) async fn read_route_traffic(
    host: &WorkerContext,
    request: v1::ReadEdgeTraffic,
    within: Duration,
) -> Result<v1::EdgeTraffic, ConvertError> {
    let mut routes: BTreeMap<String, ServiceId> = BTreeMap::new();
    for (route, service) in request.routes {
        routes.insert(route, parse("routes", &service, "an id")?);
    }
    let mut proxies = ProxyClient::connect_all(&proxy_dir(&host.config.run_dir)).await;
    let mut traffic = v1::EdgeTraffic { has_no_proxy: proxies.is_empty(), ..Default::default() };
    let reads = proxies.iter_mut().map(|proxy| timeout(within / 2, proxy.read_histories(routes.clone())));
    for response in join_all(reads).await {
        match response {
            Ok(Ok(histories)) => traffic.histories.extend(histories.into_iter().map(history_message)),
            Ok(Err(ControlError::Rejected(_))) => traffic.has_old_proxy = true,
            Ok(Err(ControlError::Broken(_))) | Err(_) => traffic.has_silent_proxy = true,
        }
    }
    Ok(v1::EdgeTraffic { now_ms: swarm_os::now_ms(), ..traffic })
}

fn history_message((route, history): (String, RequestHistory)) -> v1::ProxyHistory {
    let intervals = history.intervals.into_iter().map(interval_message).collect();
    v1::ProxyHistory { route, since_ms: history.since_ms, intervals }
}

fn interval_message(CountedInterval { start_ms, errors, latencies }: CountedInterval) -> v1::CountedInterval {
    v1::CountedInterval { start_ms, errors, latencies: latencies.into_iter().collect() }
}
