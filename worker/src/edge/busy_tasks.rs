//! Asks all proxies of this node, also draining ones, which tasks have open requests.

use crate::config::proxy_dir;
use crate::context::WorkerContext;
use futures::future::join_all;
use std::net::Ipv4Addr;
use std::time::Duration;
use swarm_proto::v1;
use swarm_proxy::control::ProxyClient;
use tokio::time::timeout;

pub(crate) async fn busy_tasks(
    host: &WorkerContext,
    request: &v1::ListBusyTasks,
    within: Duration,
) -> v1::BusyTasks {
    let readable = request.readable.iter().copied().map(Ipv4Addr::from_bits).collect();
    let mut proxies = ProxyClient::connect_all(&proxy_dir(&host.config.run_dir)).await;
    let calls = proxies.iter_mut().map(|proxy| timeout(within, proxy.busy_tasks(&readable)));
    let mut busy = v1::BusyTasks { addresses: Vec::new(), is_complete: true };
    for response in join_all(calls).await {
        match response {
            Ok(Ok(tasks)) => busy.addresses.extend(tasks.iter().map(|task| task.ip().to_bits())),
            // The proxy has exited or is of an older release, so asking again would not help.
            Ok(Err(error)) => tracing::debug!(%error, "an HTTP proxy does not report its open requests"),
            Err(_) => busy.is_complete = false,
        }
    }
    busy
}
