//! Collects the recent requests of all edge nodes. A follower carries its cursors, so any manager can serve its next call.

use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::node_requests::{AskFailed, ask};
use futures::future::join_all;
use std::collections::BTreeMap;
use swarm_deployer::StackScope;
use swarm_health::name_some;
use swarm_model::{Node, REQUEST_LOG_LEVEL, Service, SiteName};
use swarm_proto::v1::{self, answer, question};
use swarm_state::{State, slot_in_endpoint_name};
use tonic::{Code, Status};

/// The edge nodes share this limit for failed requests, and again for the others.
const MAX_REQUESTS: u32 = 10_000;
const NODE_DEADLINE_MS: u64 = 3_000;
const MAX_NAMED_NODES: usize = 5;

/// Why requests of a node are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Omission {
    OldNode,
    OldManager,
    OldProxy,
    SilentNode,
    SilentProxy,
    LostProxy,
    OverLimit,
    TooFast,
}

pub async fn read(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ReadRouteLogsRequest>,
) -> Result<v1::ReadRouteLogsResponse, Status> {
    let request = permit.request();
    let filter = request.filter.clone().unwrap_or_default();
    let host: Option<SiteName> = swarm_proto::optional("host", &filter.host, "a host name")?;
    // A follower outlasts a route that is removed and created again.
    if let Some(host) = host.filter(|_| filter.followed_ms.is_none()) {
        ctx.replica.read(|state| check_host(state, permit.scope(), &host))?;
    }
    let nodes: Vec<Node> = ctx.replica.read(|state| state.edge_nodes().cloned().collect());
    let common = v1::ReadEdgeLog {
        filter: Some(filter.clone()),
        cursor: None,
        is_unrestricted: permit.scope().stack().is_none(),
        services: ctx.replica.read(|state| deployer_services(state, permit.scope())),
        limit: MAX_REQUESTS.div_ceil(u32::try_from(nodes.len()).unwrap_or(u32::MAX).max(1)),
    };
    let cursor_of = |node: &Node| request.cursors.get(node.id.as_str()).cloned();
    let read_of = |node: &Node| v1::ReadEdgeLog { cursor: cursor_of(node), ..common.clone() };
    let logs = join_all(nodes.iter().map(|node| read_node(ctx, node, read_of(node)))).await;
    let mut merged = MergedLogs { filter, cursors: request.cursors.clone(), ..MergedLogs::default() };
    for (node, log) in nodes.iter().zip(logs) {
        merged.add(node.id.as_str(), &node.hostname, log);
    }
    let mut response = merged.into_response();
    ctx.replica.read(|state| add_names(state, &mut response.entries));
    response.warnings.extend(ctx.replica.read(|state| crate::rpc::sites::no_edge_node_warning(state, None)));
    Ok(response)
}

/// A deployer cannot tell the host of another stack from an unknown one.
fn check_host(state: &State, scope: &StackScope, host: &SiteName) -> Result<(), Status> {
    let services = state.routed_services().filter(|service| scope.includes(&service.stack));
    if services.flat_map(|service| &service.spec.routes).any(|route| route.host.matches(host.as_str())) {
        return Ok(());
    }
    Err(Status::not_found(format!(
        "no route for host \"{host}\"; run `swarmctl route ls` to list the routes"
    )))
}

fn deployer_services(state: &State, scope: &StackScope) -> Vec<String> {
    let Some(grants) = scope.grants() else { return Vec::new() };
    let own = state.services().filter(|service| grants.owns(&service.stack));
    own.map(|service| service.id.to_string()).collect()
}

async fn read_node(
    ctx: &ManagerContext,
    node: &Node,
    read: v1::ReadEdgeLog,
) -> Result<v1::EdgeLog, Omission> {
    if node.features < REQUEST_LOG_LEVEL {
        return Err(Omission::OldNode);
    }
    let kind = Some(question::Kind::ReadEdgeLog(read));
    match ask(ctx, node.id, v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind }).await {
        Ok(answer::Kind::EdgeLog(log)) => Ok(log),
        // An older manager drops the part of a request that it does not know.
        Err(AskFailed::Refused(status)) if status.code() == Code::Unimplemented => Err(Omission::OldManager),
        Ok(_) | Err(_) => Err(Omission::SilentNode),
    }
}

#[derive(Default)]
struct MergedLogs {
    filter: v1::RouteLogFilter,
    /// A node that does not respond keeps its cursor.
    cursors: BTreeMap<String, v1::RouteLogCursor>,
    entries: Vec<v1::RouteLogEntry>,
    /// Each with the hostnames of its nodes.
    omissions: BTreeMap<Omission, Vec<String>>,
    complete_since_ns: u64,
}

impl MergedLogs {
    fn add(&mut self, node: &str, hostname: &str, log: Result<v1::EdgeLog, Omission>) {
        for omission in log.as_ref().map_or_else(|omission| vec![*omission], |log| self.omissions_of(log)) {
            self.omissions.entry(omission).or_default().push(hostname.to_owned());
        }
        let Ok(log) = log else { return };
        self.complete_since_ns = self.complete_since_ns.max(log.complete_since_ns);
        self.cursors.insert(node.to_owned(), log.cursor.unwrap_or_default());
        for request in log.requests {
            let edge_hostname = hostname.to_owned();
            self.entries.push(v1::RouteLogEntry {
                request: Some(request),
                edge_hostname,
                ..Default::default()
            });
        }
    }

    fn omissions_of(&self, log: &v1::EdgeLog) -> Vec<Omission> {
        let gap = if self.filter.followed_ms.is_some() { Omission::TooFast } else { Omission::OverLimit };
        let reported = [
            log.has_gap.then_some(gap),
            log.has_lost_proxy.then_some(Omission::LostProxy),
            log.has_old_proxy.then_some(Omission::OldProxy),
            log.has_silent_proxy.then_some(Omission::SilentProxy),
        ];
        reported.into_iter().flatten().collect()
    }

    fn into_response(self) -> v1::ReadRouteLogsResponse {
        let Self { filter, cursors, mut entries, omissions, complete_since_ns } = self;
        entries.sort_by_key(|entry| entry.request.as_ref().map(|request| request.ended_ns));
        if let Some(tail) = filter.tail {
            entries.drain(..entries.len().saturating_sub(tail as usize));
        }
        let warnings = omissions.iter().map(|(omission, hostnames)| warning(*omission, hostnames)).collect();
        v1::ReadRouteLogsResponse { entries, cursors, warnings, complete_since_ns }
    }
}

fn warning(omission: Omission, hostnames: &[String]) -> String {
    let noun = if hostnames.len() == 1 { "edge node" } else { "edge nodes" };
    let nodes = format!("{noun} {}", name_some(hostnames.iter().map(String::as_str), MAX_NAMED_NODES));
    match omission {
        Omission::OldNode => format!("swarmd on {nodes} is too old to log requests; upgrade it"),
        Omission::OldManager => {
            format!("a manager is too old to pass on the requests of {nodes}; upgrade all managers")
        }
        Omission::OldProxy => {
            format!("a proxy of an older release still runs on {nodes}, and logs no requests")
        }
        Omission::SilentNode => format!("{nodes} did not respond, so the requests there cannot be shown yet"),
        Omission::SilentProxy => {
            format!("a proxy on {nodes} did not respond, so its requests cannot be shown yet")
        }
        Omission::LostProxy => format!("a proxy on {nodes} has exited, so its last requests may be missing"),
        Omission::OverLimit => format!("older requests of {nodes} are not shown, because there are too many"),
        Omission::TooFast => {
            format!("missed some requests of {nodes}, because they arrived faster than they were read")
        }
    }
}

fn add_names(state: &State, entries: &mut [v1::RouteLogEntry]) {
    for entry in entries {
        let Some(request) = &entry.request else { continue };
        let service = request.service.parse().ok().and_then(|id| state.service(&id));
        entry.service_name = service.map(|service| service.spec.name.to_string()).unwrap_or_default();
        let Some(task) = &request.task else { continue };
        let name = service.and_then(|service| task_name(state, service, task));
        entry.task_name = name.unwrap_or_else(|| task.endpoint_name.clone());
    }
}

/// Does not need the task's record, which may have left the history.
fn task_name(state: &State, service: &Service, task: &v1::LoggedTask) -> Option<String> {
    let name = &service.spec.name;
    Some(match slot_in_endpoint_name(name, &task.endpoint_name)? {
        0 => format!("{name}@{}", state.node(&task.node.parse().ok()?)?.hostname),
        slot => format!("{name}.{slot}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(times: &[u64]) -> v1::EdgeLog {
        let request = |&ended_ns: &u64| v1::LoggedRequest { ended_ns, ..Default::default() };
        v1::EdgeLog { requests: times.iter().map(request).collect(), ..Default::default() }
    }

    #[test]
    fn tail_has_the_newest_requests_of_all_nodes() {
        let filter = v1::RouteLogFilter { tail: Some(3), ..Default::default() };
        let mut merged = MergedLogs { filter, ..Default::default() };
        merged.add("1", "h1", Ok(log(&[1, 3, 5])));
        merged.add("2", "h2", Ok(log(&[2, 4])));
        let entries = merged.into_response().entries;
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| &entry.edge_hostname)), ["h1", "h2", "h1"]);
    }

    #[test]
    fn follower_is_warned_and_keeps_the_cursor_of_a_silent_node() {
        let cursor = v1::RouteLogCursor { positions: [(1, 2)].into() };
        let filter = v1::RouteLogFilter { followed_ms: Some(1), ..Default::default() };
        let mut merged =
            MergedLogs { filter, cursors: [("1".into(), cursor.clone())].into(), ..Default::default() };
        merged.add("1", "h1", Err(Omission::SilentNode));
        merged.add("2", "h2", Err(Omission::SilentNode));
        merged.add("3", "h3", Ok(v1::EdgeLog { has_gap: true, ..log(&[]) }));
        let response = merged.into_response();
        assert_eq!(response.cursors["1"], cursor);
        assert!(response.warnings[0].starts_with("edge nodes h1 and h2 did not respond"));
        assert!(response.warnings[1].starts_with("missed some requests of edge node h3"));
    }
}
