//! Lists HTTP routes, and decides whether the cluster can serve those of a spec.

use crate::rpc::ManagerContext;
use std::collections::{BTreeMap, BTreeSet};
use swarm_deployer::StackScope;
use swarm_health::name_some;
use swarm_health::sites::may_serve;
use swarm_model::{HttpRoute, LOGIN_LEVEL, NodeState, ROUTES_LEVEL, Service, ServiceId, StoredSpec};
use swarm_os::now_ms;
use swarm_planner::Presence;
use swarm_proto::v1;
use swarm_services::{AcceptedService, has_same_route_labels};
use swarm_state::State;
use tonic::Status;

/// A message names at most this many nodes.
const MAX_NAMED_NODES: usize = 5;

pub fn list(ctx: &ManagerContext, scope: &StackScope) -> v1::ListRoutesResponse {
    v1::ListRoutesResponse { routes: ctx.replica.read(|state| listed_routes(state, scope)) }
}

fn listed_routes(state: &State, scope: &StackScope) -> Vec<v1::ListedRoute> {
    let settings = state.http_settings();
    let ready = ready_targets(state, now_ms());
    let mut listed = Vec::new();
    for (route, service) in state.routes().into_iter().filter(|(_, service)| scope.includes(&service.stack)) {
        listed.push(v1::ListedRoute {
            route: route.to_string(),
            url: settings.url_of(state.as_served(route)),
            service: service.id.to_string(),
            service_name: service.spec.name.to_string(),
            stack: service.stack.as_deref().unwrap_or_default().to_owned(),
            ready_tasks: route.target().map_or(0, |port| count_serving(&ready, service, port)),
        });
    }
    listed
}

/// The target ports of each ready task.
type ReadyTargets = BTreeMap<ServiceId, Vec<BTreeSet<u16>>>;

fn ready_targets(state: &State, now_ms: u64) -> ReadyTargets {
    let mut targets = ReadyTargets::new();
    let Some(ingress) = state.ingress() else { return targets };
    for endpoint in state.endpoints_on(&ingress.id).filter(|endpoint| endpoint.readiness.is_ready()) {
        let is_up =
            state.node(&endpoint.node).is_some_and(|node| !Presence::of(state, node, now_ms).is_lost());
        let Some(target) = endpoint.route_target.as_ref().filter(|_| is_up) else { continue };
        targets.entry(target.service).or_default().push(target.ports.iter().copied().collect());
    }
    targets
}

fn count_serving(ready: &ReadyTargets, service: &Service, target: u16) -> u32 {
    let tasks = ready.get(&service.id).into_iter().flatten();
    let serving =
        tasks.filter(|ports| ports.iter().any(|port| may_serve(&service.spec.routes, *port, target)));
    serving.count().try_into().unwrap_or(u32::MAX)
}

pub fn urls(state: &State, service: &Service) -> Vec<String> {
    if service.spec.routes.is_empty() {
        return Vec::new();
    }
    let settings = state.http_settings();
    service.spec.routes.iter().map(|route| settings.url_of(state.as_served(route))).collect()
}

/// Rejects new routes while a node is too old for them. Labels that an older release has stored only stay without effect, because
/// their service must remain updatable.
pub fn check_level(
    state: &State,
    accepted: &mut AcceptedService,
    previous: Option<&StoredSpec>,
) -> Result<(), Status> {
    let spec = &mut accepted.spec;
    if spec.routes.is_empty() || previous.is_some_and(|previous| previous.routes == spec.routes) {
        return Ok(());
    }
    let reason = needed_upgrade(state).or_else(|| needed_login_upgrade(state, spec, previous));
    let Some(reason) = reason else { return Ok(()) };
    if !previous.is_some_and(|previous| has_same_route_labels(&previous.labels, &spec.labels)) {
        return Err(Status::failed_precondition(reason));
    }
    spec.routes.clear();
    accepted.warnings.push(format!("the route labels have no effect: {reason}"));
    Ok(())
}

fn needed_upgrade(state: &State) -> Option<String> {
    let members = state.nodes().filter(|node| node.status.state != NodeState::Disconnected);
    let mut older = members.filter(|node| node.features < ROUTES_LEVEL);
    let named: Vec<String> =
        older.by_ref().take(MAX_NAMED_NODES).map(|node| format!("{:?}", node.hostname)).collect();
    let nodes = match (named.as_slice(), older.count()) {
        ([], _) if state.feature_level() >= ROUTES_LEVEL => return None,
        ([], _) => {
            return Some("a manager is too old for HTTP routes; upgrade all managers first".to_owned());
        }
        ([only], _) => format!("node {only}"),
        (_, 0) => format!("nodes {}", named.join(", ")),
        (_, more) => format!("nodes {} and {more} more", named.join(", ")),
    };
    Some(format!("swarmd on {nodes} is too old for HTTP routes; upgrade all nodes first"))
}

/// An older edge node would close the route, and the shorter paths of its host.
fn needed_login_upgrade(state: &State, spec: &StoredSpec, previous: Option<&StoredSpec>) -> Option<String> {
    let known = previous.iter().flat_map(|previous| &previous.routes).filter(|old| old.basic_auth.is_some());
    let is_new = |route: &HttpRoute| !known.clone().any(|old| old.has_same_match(route));
    spec.routes.iter().find(|route| route.basic_auth.is_some() && is_new(route))?;
    if state.feature_level() < LOGIN_LEVEL {
        return Some("a manager is too old for basic_auth; upgrade all managers first".to_owned());
    }
    let older = state.edge_nodes_without_logins().map(|node| node.hostname.as_str());
    let nodes = name_some(older, MAX_NAMED_NODES);
    let fix = "upgrade all edge nodes first, or exclude the older ones with the cluster's --edge-constraint";
    (!nodes.is_empty()).then(|| format!("swarmd on {nodes} is too old for basic_auth; {fix}"))
}

/// A warning if requests reach the tasks of an encrypted network in clear text.
pub fn clear_text_warning(state: &State, spec: &StoredSpec) -> Option<String> {
    let encrypted = state.network_with_clear_text_hop(spec)?.name();
    let ingress = state.ingress()?.name();
    Some(format!(
        "network \"{encrypted}\" is encrypted, but the requests of routes cross network \"{ingress}\" in clear text; `swarmctl update --encryption on` encrypts them too"
    ))
}
