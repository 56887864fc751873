//! Asks the edge nodes, connects to their ports, and fetches the cluster's challenge at host names.

use crate::rpc::ManagerContext;
use crate::rpc::acknowledgements::wait_for_all;
use crate::rpc::node_requests::ask;
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use swarm_health::sites::{
    ConnectFailure, EdgeReport, Entrance, NameCheck, ReadyTask, RequestResult, RoutedService, SiteFacts,
};
use swarm_model::{HttpChallenge, NodeId, Revision, ServiceId, SiteName, is_control_character};
use swarm_os::now_ms;
use swarm_proto::v1::{self, answer, question};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const ACKNOWLEDGE_DEADLINE: Duration = Duration::from_secs(1);
/// A node responds as soon as it has tried the tasks.
const NODE_DEADLINE_MS: u64 = 3_000;
const CONNECT_DEADLINE: Duration = Duration::from_millis(1_500);
const ALL_NODES: Limits = Limits { concurrent: 256, total: Duration::from_secs(5) };
const ALL_PORTS: Limits = Limits { concurrent: 256, total: Duration::from_secs(2) };
/// Each lookup occupies a thread. One name takes up to five seconds.
const ALL_NAMES: Limits = Limits { concurrent: 64, total: Duration::from_secs(6) };
/// In a routine check, only this many edge nodes connect to the tasks, so that the load on a task does not grow with the cluster.
const MAX_ROUTINE_CALLERS: usize = 5;
/// A node's error is repeated for each route.
const MAX_ERROR_CHARS: usize = 300;
const WITHOUT_TASKS: v1::CheckEdge =
    v1::CheckEdge { skips_tasks: true, with_results: true, services: Vec::new() };

struct Limits {
    concurrent: usize,
    total: Duration,
}

/// Returns the results of the probes that end in time.
async fn run_probes<T>(probes: Vec<impl Future<Output = T>>, limits: Limits) -> Vec<T> {
    let results = futures::stream::iter(probes).buffer_unordered(limits.concurrent);
    results.take_until(sleep(limits.total)).collect().await
}

/// Why the edge nodes are asked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// A node is behind unless it acknowledges this revision.
    Deploy(Revision),
    Doctor,
    Routine,
}

/// Adds the reports of the connected edge nodes to `facts`.
pub(super) async fn ask_edge_nodes(
    ctx: &ManagerContext,
    services: &BTreeSet<ServiceId>,
    occasion: Occasion,
    facts: &mut SiteFacts,
) {
    let revision = if let Occasion::Deploy(revision) = occasion { Some(revision) } else { None };
    let services = services.iter().map(ToString::to_string).collect();
    // A deploy does not judge the results of requests.
    let with_tasks = v1::CheckEdge { services, with_results: revision.is_none(), skips_tasks: false };
    let connected = facts.edges.iter().filter(|edge| edge.report != EdgeReport::Down);
    let mut callers: Vec<NodeId> = connected.map(|edge| edge.node.id).collect();
    let mut statuses = BTreeMap::new();
    // Only a node that serves can judge the tasks, so the callers are chosen from a first round.
    if occasion == Occasion::Routine && callers.len() > MAX_ROUTINE_CALLERS {
        statuses = ask_all(ctx, &callers, None, &WITHOUT_TASKS).await;
        callers = serving(&statuses).take(MAX_ROUTINE_CALLERS).collect();
    }
    let of_callers = ask_all(ctx, &callers, revision, &with_tasks).await;
    facts.callers = serving(&of_callers).count();
    statuses.retain(|node, _| !callers.contains(node));
    statuses.extend(of_callers);
    add_statuses(facts, &statuses);
}

/// Has the nodes that serve try their own firewalls, which [`ask_edge_nodes`] leaves out for a deploy.
pub(super) async fn try_firewalls(ctx: &ManagerContext, facts: &mut SiteFacts) {
    let serving = facts.edges.iter().filter(|edge| edge.report == EdgeReport::Serves);
    let nodes: Vec<NodeId> = serving.map(|edge| edge.node.id).collect();
    let statuses = ask_all(ctx, &nodes, None, &WITHOUT_TASKS).await;
    for edge in &mut facts.edges {
        edge.entrances = statuses.get(&edge.node.id).map(entrances).unwrap_or_default();
    }
}

async fn ask_all(
    ctx: &ManagerContext,
    nodes: &[NodeId],
    revision: Option<Revision>,
    check: &v1::CheckEdge,
) -> BTreeMap<NodeId, v1::EdgeStatus> {
    let requests = nodes.iter().map(|node| ask_edge_node(ctx, *node, revision, check)).collect();
    run_probes(requests, ALL_NODES).await.into_iter().flatten().collect()
}

fn serving(statuses: &BTreeMap<NodeId, v1::EdgeStatus>) -> impl Iterator<Item = NodeId> {
    statuses.iter().filter(|(_, status)| report_of(status) == EdgeReport::Serves).map(|(node, _)| *node)
}

/// Those of `nodes` whose proxies serve the routes of `revision`.
pub async fn current_edge_nodes(
    ctx: &ManagerContext,
    nodes: &BTreeSet<NodeId>,
    revision: Revision,
) -> BTreeSet<NodeId> {
    let nodes = Vec::from_iter(nodes.iter().copied());
    serving(&ask_all(ctx, &nodes, Some(revision), &v1::CheckEdge::default()).await).collect()
}

async fn ask_edge_node(
    ctx: &ManagerContext,
    node: NodeId,
    revision: Option<Revision>,
    check: &v1::CheckEdge,
) -> Option<(NodeId, v1::EdgeStatus)> {
    let has_revision = match revision {
        Some(revision) => acknowledges(ctx, node, revision).await,
        None => true,
    };
    let kind = Some(question::Kind::CheckEdge(check.clone()));
    match ask(ctx, node, v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind }).await {
        Ok(answer::Kind::EdgeStatus(mut status)) => {
            status.is_current &= has_revision;
            Some((node, status))
        }
        Ok(_) => None,
        Err(failed) => {
            tracing::debug!(%node, reason = %failed, "could not check an edge node");
            None
        }
    }
}

/// A node learns only the revisions that change its assignment, so its manager has to tell whether it has this one.
async fn acknowledges(ctx: &ManagerContext, node: NodeId, revision: Revision) -> bool {
    let Some(manager) = ctx.replica.read(|state| Some(state.session(&node)?.manager)) else { return false };
    let wait = wait_for_all(ctx, revision, BTreeMap::from([(manager, vec![node])]));
    matches!(timeout(ACKNOWLEDGE_DEADLINE, wait).await, Ok(Ok(())))
}

/// The state decides which tasks there are, so a node cannot add any.
fn add_statuses(facts: &mut SiteFacts, statuses: &BTreeMap<NodeId, v1::EdgeStatus>) {
    let tasks = facts.services.iter_mut().flat_map(RoutedService::tasks_mut);
    let mut tasks: BTreeMap<String, &mut ReadyTask> =
        tasks.map(|task| (task.endpoint.to_string(), task)).collect();
    for edge in &mut facts.edges {
        let Some(status) = statuses.get(&edge.node.id) else { continue };
        edge.report = report_of(status);
        edge.entrances = entrances(status);
        for (route, results) in &status.results {
            let all = facts.results.entry(route.clone()).or_default();
            for (ages, is_server_error) in [(&results.error_ages_ms, true), (&results.other_ages_ms, false)] {
                all.extend(ages.iter().map(|&age_ms| RequestResult { age_ms, is_server_error }));
            }
        }
        // A node that is behind may report on a certificate that has been replaced.
        for unusable in status.unusable_certificates.iter().filter(|_| edge.report == EdgeReport::Serves) {
            let Ok(host) = unusable.host.parse::<SiteName>() else { continue };
            edge.unusable_certificates.insert(host, printable(&unusable.reason));
        }
        for target in status.unreachable.iter().filter(|_| edge.report == EdgeReport::Serves) {
            let (Some(task), Ok(port)) = (tasks.get_mut(&target.endpoint), u16::try_from(target.port)) else {
                continue;
            };
            let failure = match target.is_refused {
                true => ConnectFailure::Refused,
                false => ConnectFailure::Silent(vec![edge.node.hostname.clone()]),
            };
            task.add_failure(port, failure);
        }
    }
}

fn entrances(status: &v1::EdgeStatus) -> Vec<Entrance> {
    status.entrances.iter().filter_map(entrance).collect()
}

fn entrance(reported: &v1::Entrance) -> Option<Entrance> {
    let blocked_ports = reported.blocked_ports.iter().filter_map(|port| u16::try_from(*port).ok()).collect();
    Some(Entrance { addr: reported.addr.parse().ok()?, blocked_ports })
}

fn report_of(status: &v1::EdgeStatus) -> EdgeReport {
    if !status.error.is_empty() {
        EdgeReport::CannotServe(printable(&status.error))
    } else if status.is_current {
        EdgeReport::Serves
    } else {
        EdgeReport::Behind
    }
}

fn printable(error: &str) -> String {
    error.chars().filter(|c| !is_control_character(*c)).take(MAX_ERROR_CHARS).collect()
}

/// Connects to both ports of each node that serves. Such a node listens, so only a firewall can be in the way.
pub(super) async fn try_ports(facts: &mut SiteFacts) {
    let ports = [facts.settings.http_port, facts.settings.https_port];
    let mut attempts = Vec::new();
    for edge in &facts.edges {
        if edge.report == EdgeReport::Serves {
            attempts.extend(ports.map(|port| if_closed(SocketAddr::new(edge.addr, port))));
        }
    }
    let results = run_probes(attempts, ALL_PORTS).await;
    let closed: BTreeSet<SocketAddr> = results.into_iter().flatten().collect();
    for edge in &mut facts.edges {
        let addr = edge.addr;
        edge.closed_ports
            .extend(ports.into_iter().filter(|port| closed.contains(&SocketAddr::new(addr, *port))));
    }
}

/// Returns the address if connections to it are dropped or rejected. Other errors are this host's own.
async fn if_closed(addr: SocketAddr) -> Option<SocketAddr> {
    let is_closed = match timeout(CONNECT_DEADLINE, TcpStream::connect(addr)).await {
        Ok(Ok(_)) => false,
        Ok(Err(e)) => matches!(e.kind(), ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable),
        Err(_) => true,
    };
    is_closed.then_some(addr)
}

/// Returns the result of each name that was checked in time.
pub(super) async fn check_names(
    ctx: &ManagerContext,
    names: Vec<SiteName>,
    http_port: u16,
) -> BTreeMap<SiteName, NameCheck> {
    let Some(cluster) = ctx.replica.read(|state| Some(state.cluster()?.id)) else { return BTreeMap::new() };
    let challenge = HttpChallenge::of_cluster(cluster);
    let checks: Vec<_> = names.into_iter().map(|name| check_name(name, http_port, &challenge)).collect();
    run_probes(checks, ALL_NAMES).await.into_iter().collect()
}

async fn check_name(name: SiteName, http_port: u16, challenge: &HttpChallenge) -> (SiteName, NameCheck) {
    let (addresses, faults) = swarm_acme::check_site(&name, http_port, challenge).await;
    (name, NameCheck { at_ms: now_ms(), addresses, faults: faults.iter().map(ToString::to_string).collect() })
}

/// Gives the hosts their addresses, without a request to them.
pub(super) async fn resolve_names(facts: &mut SiteFacts) {
    let lookups: Vec<_> = facts.names_to_resolve().into_iter().map(resolve_name).collect();
    for (name, addresses) in run_probes(lookups, ALL_NAMES).await {
        facts.hosts.entry(name).and_modify(|host| host.addresses = addresses);
    }
}

async fn resolve_name(name: SiteName) -> (SiteName, Vec<IpAddr>) {
    let addresses = swarm_acme::resolve_site(&name).await.unwrap_or_default();
    (name, Vec::from_iter(addresses))
}
