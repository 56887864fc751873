//! Reports on the proxy: whether it serves the routes and reaches their tasks, and how it has responded.

use super::entrances::try_entrances;
use super::router_namespace;
use crate::context::WorkerContext;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddrV4;
use std::time::Duration;
use swarm_model::{EndpointId, NodeAssignment, Readiness};
use swarm_overlay::mesh::route_candidates;
use swarm_proto::v1;
use swarm_proxy::ResponseCount;
use swarm_proxy::control::ProxyClient;
use swarm_proxy::request_log::RecentResults;
use tokio::net::TcpSocket;
use tokio::time::timeout;

/// Leaves time for one retransmitted SYN.
const CONNECT_DEADLINE: Duration = Duration::from_millis(1500);
/// One request checks no further targets, because each takes a socket.
const MAX_CHECKED_TARGETS: usize = 1_000;
const COUNTS_DEADLINE: Duration = Duration::from_secs(2);

type Target = (EndpointId, SocketAddrV4);

pub(crate) async fn check_edge(
    host: &WorkerContext,
    request: &v1::CheckEdge,
    within: Duration,
) -> v1::EdgeStatus {
    let (status, entrances) = tokio::join!(check_proxy(host, request, within), entrances(host, request));
    v1::EdgeStatus { entrances, ..status }
}

/// Only a diagnosis asks for them.
async fn entrances(host: &WorkerContext, request: &v1::CheckEdge) -> Vec<v1::Entrance> {
    let edge = host.cluster.assignments.read(|assigned| assigned.edge.clone());
    let Some(edge) = edge.filter(|_| request.with_results) else { return Vec::new() };
    try_entrances([edge.http_port, edge.https_port]).await
}

async fn check_proxy(host: &WorkerContext, request: &v1::CheckEdge, within: Duration) -> v1::EdgeStatus {
    let to_connect = CONNECT_DEADLINE.min(within / 2);
    let revision = host.cluster.assignments.revision().unwrap_or_default();
    let has_revision = host.edge.reached(revision, within.saturating_sub(to_connect)).await;
    let status = host.edge.proxy.borrow().clone();
    let is_current = has_revision && status.is_current;
    // Until then, the kernel may lack the path to a task.
    let (unreachable, results) = match is_current {
        true => tokio::join!(
            unreachable_targets(host, request, to_connect),
            recent_results(host, request, to_connect)
        ),
        false => Default::default(),
    };
    let unusable = status.unusable_certificates.into_iter();
    let unusable_certificates =
        unusable.map(|(site, reason)| v1::UnusableCertificate { host: site.to_string(), reason }).collect();
    v1::EdgeStatus {
        is_current,
        error: status.error,
        unreachable,
        unusable_certificates,
        results,
        entrances: Vec::new(),
    }
}

/// Empty unless the request asks for them, and the proxy responds.
async fn recent_results(
    host: &WorkerContext,
    request: &v1::CheckEdge,
    within: Duration,
) -> BTreeMap<String, v1::RecentResults> {
    let mut by_route = BTreeMap::new();
    if request.with_results
        && let Some(mut client) = connect_to_proxy(host).await
        && let Ok(Ok(results)) = timeout(within, client.recent_results()).await
    {
        for (route, RecentResults { error_ages_ms, other_ages_ms }) in results {
            by_route.insert(route, v1::RecentResults { error_ages_ms, other_ages_ms });
        }
    }
    by_route
}

async fn connect_to_proxy(host: &WorkerContext) -> Option<ProxyClient> {
    let socket = host.edge.proxy.borrow().socket.clone()?;
    ProxyClient::connect(&socket).await.ok()
}

async fn unreachable_targets(
    host: &WorkerContext,
    request: &v1::CheckEdge,
    within: Duration,
) -> Vec<v1::UnreachableTarget> {
    let Some(router) = router_namespace(host).filter(|_| !request.skips_tasks) else { return Vec::new() };
    let targets = host.cluster.assignments.read(|assigned| targets_to_try(assigned, request));
    let sockets = router.run_async(move || open_sockets(targets)).await.unwrap_or_default();
    let attempts = sockets.into_iter().map(|(target, socket)| try_to_connect(target, socket, within));
    join_all(attempts).await.into_iter().flatten().collect()
}

/// The ready tasks of each route. If it has none, a diagnosis also tries those that are starting.
fn targets_to_try(assigned: &NodeAssignment, request: &v1::CheckEdge) -> BTreeSet<Target> {
    let mut targets = BTreeSet::new();
    for (route, candidates) in route_candidates(assigned) {
        if !request.services.is_empty() && !request.services.contains(&route.service.to_string()) {
            continue;
        }
        let has_ready = candidates.iter().any(|one| one.standing.readiness.is_ready());
        let wanted = if has_ready || !request.with_results { Readiness::Ready } else { Readiness::Starting };
        let chosen = candidates.iter().filter(|one| one.standing.readiness == wanted);
        targets.extend(chosen.map(|one| (one.endpoint, one.address)));
    }
    targets
}

/// Opens one socket for each target in the calling thread's namespace.
fn open_sockets(targets: BTreeSet<Target>) -> Vec<(Target, TcpSocket)> {
    let checked = targets.into_iter().take(MAX_CHECKED_TARGETS);
    checked.filter_map(|target| Some((target, TcpSocket::new_v4().ok()?))).collect()
}

async fn try_to_connect(
    (endpoint, address): Target,
    socket: TcpSocket,
    within: Duration,
) -> Option<v1::UnreachableTarget> {
    let is_refused = match timeout(within, socket.connect(address.into())).await {
        Ok(Ok(_)) => return None,
        Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionRefused,
        Err(_) => false,
    };
    Some(v1::UnreachableTarget { endpoint: endpoint.to_string(), port: address.port().into(), is_refused })
}

/// The counts since the current proxy started. Empty if there is none, or it does not respond.
pub(crate) async fn response_counts(host: &WorkerContext) -> Vec<ResponseCount> {
    let Some(mut client) = connect_to_proxy(host).await else { return Vec::new() };
    timeout(COUNTS_DEADLINE, client.responses()).await.ok().and_then(Result::ok).unwrap_or_default()
}
