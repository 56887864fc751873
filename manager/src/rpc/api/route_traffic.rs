//! Collects the request counts of routes from all edge nodes. `swarm_health::traffic` adds them up.

use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::node_requests::{AskFailed, ask};
use futures::{StreamExt, stream};
use std::collections::BTreeMap;
use swarm_health::name_some;
use swarm_health::traffic::{NodeHistory, RequestCounts, RequestSummary, TrafficSum};
use swarm_model::{Node, NodeState, REQUEST_LOG_LEVEL};
use swarm_os::now_ms;
use swarm_proto::MAX_TRAFFIC_ROUTES;
use swarm_proto::v1::{self, answer, question};
use swarm_state::State;
use tonic::{Code, Status};

const NODE_DEADLINE_MS: u64 = 3_000;
/// Bounds the memory of the responses that have not been added yet.
const MAX_CONCURRENT_NODES: usize = 64;
const MAX_NAMED_NODES: usize = 5;

/// Why requests of a node are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Omission {
    TooOld,
    Silent,
    NoProxy,
}

pub async fn read(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ReadRouteTrafficRequest>,
) -> Result<v1::ReadRouteTrafficResponse, Status> {
    if permit.request().routes.len() > MAX_TRAFFIC_ROUTES {
        return Err(Status::invalid_argument(format!("routes: name at most {MAX_TRAFFIC_ROUTES} at a time")));
    }
    let routes = ctx.replica.read(|state| visible_routes(state, permit));
    if routes.is_empty() {
        return Ok(v1::ReadRouteTrafficResponse::default());
    }
    let nodes: Vec<Node> = ctx.replica.read(|state| state.edge_nodes().cloned().collect());
    let reads: Vec<_> = nodes.iter().map(|node| read_node(ctx, node, &routes)).collect();
    let mut responses = stream::iter(reads).buffer_unordered(MAX_CONCURRENT_NODES);
    let mut collected = Collected::new(&routes);
    while let Some((hostname, response)) = responses.next().await {
        collected.add(hostname, response);
    }
    Ok(collected.into_response())
}

/// The ID of each route's service. A proxy reports only the requests of that service, so a stack never sees those of a route's former owner.
fn visible_routes(
    state: &State,
    permit: &Authorized<v1::ReadRouteTrafficRequest>,
) -> BTreeMap<String, String> {
    let visible = state.routes().into_iter().filter(|(_, service)| permit.scope().includes(&service.stack));
    let named = visible.map(|(route, service)| (route.name(), service.id.to_string()));
    named.filter(|(name, _)| permit.request().routes.contains(name)).collect()
}

/// Also returns the node's hostname.
async fn read_node(
    ctx: &ManagerContext,
    node: &Node,
    routes: &BTreeMap<String, String>,
) -> (String, Result<v1::EdgeTraffic, Omission>) {
    let kind = Some(question::Kind::ReadEdgeTraffic(v1::ReadEdgeTraffic { routes: routes.clone() }));
    let response = if node.features < REQUEST_LOG_LEVEL {
        Err(Omission::TooOld)
    } else if node.status.state == NodeState::Down {
        Err(Omission::Silent)
    } else {
        match ask(ctx, node.id, v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind }).await {
            Ok(answer::Kind::EdgeTraffic(traffic)) => Ok(traffic),
            // An older manager drops the part of a request that it does not know.
            Err(AskFailed::Refused(status)) if status.code() == Code::Unimplemented => Err(Omission::TooOld),
            Ok(_) | Err(_) => Err(Omission::Silent),
        }
    };
    (node.hostname.clone(), response)
}

struct Collected {
    sums: BTreeMap<String, TrafficSum>,
    /// Each with the hostnames of its nodes.
    omissions: BTreeMap<Omission, Vec<String>>,
}

impl Collected {
    fn new(routes: &BTreeMap<String, String>) -> Self {
        let empty = TrafficSum::new(now_ms());
        let sums = routes.keys().map(|route| (route.clone(), empty.clone())).collect();
        Self { sums, omissions: BTreeMap::new() }
    }

    fn add(&mut self, hostname: String, response: Result<v1::EdgeTraffic, Omission>) {
        let omission = response.as_ref().map_or_else(|omission| Some(*omission), omission_of);
        if let Some(omission) = omission {
            self.omissions.entry(omission).or_default().push(hostname);
        }
        for (route, sum) in &mut self.sums {
            sum.add(response.as_ref().ok().and_then(|traffic| node_history(traffic, route)).as_ref());
        }
    }

    fn into_response(self) -> v1::ReadRouteTrafficResponse {
        v1::ReadRouteTrafficResponse {
            routes: self.sums.into_iter().map(|(route, sum)| (route, traffic_message(&sum))).collect(),
            warnings: self.omissions.into_iter().map(|(omission, nodes)| warning(omission, nodes)).collect(),
        }
    }
}

fn omission_of(traffic: &v1::EdgeTraffic) -> Option<Omission> {
    let reported = [
        traffic.has_old_proxy.then_some(Omission::TooOld),
        traffic.has_silent_proxy.then_some(Omission::Silent),
        traffic.has_no_proxy.then_some(Omission::NoProxy),
    ];
    reported.into_iter().flatten().next()
}

fn node_history(traffic: &v1::EdgeTraffic, route: &str) -> Option<NodeHistory> {
    let histories = traffic.histories.iter().filter(|history| history.route == route);
    Some(NodeHistory {
        now_ms: traffic.now_ms,
        since_ms: histories.clone().map(|history| history.since_ms).min()?,
        intervals: histories.flat_map(|history| &history.intervals).map(counts_of).collect(),
        is_complete: omission_of(traffic).is_none(),
    })
}

fn counts_of(interval: &v1::CountedInterval) -> (u64, RequestCounts) {
    let latencies = interval.latencies.iter().map(|(us, count)| (*us, u64::from(*count))).collect();
    (interval.start_ms, RequestCounts { errors: interval.errors.into(), latencies })
}

fn traffic_message(sum: &TrafficSum) -> v1::RouteTraffic {
    v1::RouteTraffic {
        intervals: sum.intervals().into_iter().map(summary_message).collect(),
        recent: sum.recent().map(summary_message),
    }
}

fn summary_message(summary: RequestSummary) -> v1::RequestSummary {
    let RequestSummary { start_ms, duration_ms, requests, errors, median_us, p95_us, is_partial } = summary;
    v1::RequestSummary { start_ms, duration_ms, requests, errors, median_us, p95_us, is_partial }
}

fn warning(omission: Omission, mut hostnames: Vec<String>) -> String {
    hostnames.sort();
    let nodes = name_some(hostnames.iter().map(String::as_str), MAX_NAMED_NODES);
    let reason = match omission {
        Omission::TooOld => "a proxy, node or manager runs an older release",
        Omission::Silent => "no response",
        Omission::NoProxy => "no proxy runs there",
    };
    format!("The requests of {nodes} are missing: {reason}.")
}
