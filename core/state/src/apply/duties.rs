//! Decides what a new task has to serve before it counts as ready. Its node checks that.

use crate::State;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{HttpRoute, Protocol, SAFE_DEFAULTS_LEVEL, Service, Serving, SlotId, StoredSpec, Task};

/// Placing a task compares only so many others, so that it costs the same in a large service.
const MAX_COMPARED: usize = 8;

/// A port of the container.
type Target = (Protocol, u16);

/// A new task has to serve all that its predecessors have served in common. A predecessor that never became ready passes on its own duties.
pub fn of_new_task(state: &State, service: &Service, slot: SlotId) -> Serving {
    if !service.has_safe_defaults {
        return Serving::default();
    }
    let tasks = state.tasks_in(&service.id, slot).chain(state.tasks_of(&service.id));
    let reports =
        |task: &Task| state.node(&task.node).is_some_and(|node| node.features >= SAFE_DEFAULTS_LEVEL);
    let started = tasks.filter(|task| task.is_live() && task.status.has_had_container() && reports(task));
    let mut duties = started.take(MAX_COMPARED).map(passed_on).reduce(in_common).unwrap_or_default();
    follow_new_names(&mut duties, service);
    duties.ports.retain(|port| service.ports.iter().any(|open| open.port.host_port() == port.host_port()));
    let has_host_ports = service.spec.host_ports().next().is_some();
    duties.listens =
        duties.listens && !service.spec.is_site() && (has_host_ports || state.may_be_called_by_site(service));
    let is_update =
        service.update.as_ref().is_some_and(|update| update.phase.is_open() && !update.phase.is_rollback());
    // Only a new version has something to prove. Any other task need only show that its program has started.
    if !is_update || service.is_restoring() {
        let first = service.ports.first().filter(|_| service.spec.route_ports().is_empty());
        let first = first.map(|open| open.port.host_port());
        duties.ports.retain(|port| Some(port.host_port()) == first);
        duties.routes.clear();
        duties.http_ports.clear();
        duties.http_targets.clear();
        duties.https_sites.clear();
        duties.listens = duties.listens && state.has_visitors(service);
    }
    for held in served_by_holders(state, service).into_iter().filter(|held| !held.ports.is_empty()) {
        duties.ports.extend(&held.ports);
        duties.http_ports.extend(&held.http_ports);
        duties.https_sites.extend(held.https_sites.iter().cloned());
    }
    let taken = service.spec.routes.iter().filter(|route| holder_serves(state, service, route));
    duties.routes.extend(taken.take(Serving::MAX_ITEMS).map(HttpRoute::name));
    duties.bounded()
}

/// An update may give a container port another number, route or published port. Those have to serve what the former ones did.
fn follow_new_names(duties: &mut Serving, service: &Service) {
    let moved = moved_target(service);
    let follow = |target: Target| moved.filter(|(from, _)| *from == target).map_or(target, |(_, to)| to);
    let http_targets = http_targets(duties, service).into_iter().map(|port| follow((Protocol::Tcp, port)));
    let http_targets = BTreeSet::from_iter(http_targets.map(|(_, port)| port));
    let listened = BTreeSet::from_iter(duties.ports.iter().map(|port| follow((port.protocol, port.target))));
    // The service may have moved behind a proxy.
    if !service.spec.is_site() {
        duties.listens |=
            !http_targets.is_empty() || listened.iter().any(|(protocol, _)| *protocol == Protocol::Tcp);
        duties.http_targets = http_targets;
        // Then the proxy usually takes over TLS.
        if !listened.is_empty() && service.spec.ports.is_empty() {
            duties.https_sites.clear();
        }
        return;
    }
    let routes = &service.spec.routes;
    for target in &http_targets {
        let names = Vec::from_iter(
            routes.iter().filter(|route| route.target() == Some(*target)).map(HttpRoute::name),
        );
        if !names.iter().any(|name| duties.routes.contains(name)) {
            duties.routes.extend(names.into_iter().next());
        }
    }
    let new_ports =
        Vec::from_iter(service.ports.iter().map(|open| open.port).filter(|port| !duties.has_port(port)));
    for port in new_ports {
        let is_http = port.protocol == Protocol::Tcp && http_targets.contains(&port.target);
        if is_http || listened.contains(&(port.protocol, port.target)) {
            duties.ports.insert(port);
        }
        if is_http && !service.spec.route_ports().contains(&port.target) {
            duties.http_ports.insert(port.published);
        }
    }
}

/// If the update replaces exactly one container port of its routes and published ports, the former one and its successor.
fn moved_target(service: &Service) -> Option<(Target, Target)> {
    let before = targets(&service.previous.as_ref()?.spec);
    let after = targets(&service.spec);
    let dropped = Vec::from_iter(before.difference(&after));
    let added = Vec::from_iter(after.difference(&before));
    match (dropped.as_slice(), added.as_slice()) {
        ([from], [to]) if from.0 == to.0 => Some((**from, **to)),
        _ => None,
    }
}

fn targets(spec: &StoredSpec) -> BTreeSet<Target> {
    let routed = spec.route_ports().into_iter().map(|port| (Protocol::Tcp, port));
    routed.chain(spec.ports.iter().map(|port| (port.protocol, port.target))).collect()
}

/// The container ports on which the predecessors have responded to HTTP.
fn http_targets(served: &Serving, service: &Service) -> BTreeSet<u16> {
    let routes = service.previous.iter().flat_map(|stable| &stable.spec.routes);
    let routed = routes.filter(|route| served.routes.contains(&route.name())).filter_map(HttpRoute::target);
    let published = served
        .ports
        .iter()
        .filter(|port| port.protocol == Protocol::Tcp && served.http_ports.contains(&port.published));
    routed.chain(published.map(|port| port.target)).chain(served.http_targets.iter().copied()).collect()
}

/// The open release may transfer ports from other services, the holders, to this one. Returns what their tasks serve. A node ignores the
/// ports that its task does not publish. The holders may be gone when a task gets the ports, so an earlier held task passes them on.
fn served_by_holders<'s>(state: &'s State, service: &Service) -> Vec<&'s Serving> {
    let steps = state.release_involving(service).into_iter().flat_map(|(_, run)| &run.steps);
    let own = steps.filter(|step| step.name == service.spec.name.as_str());
    let holders = Vec::from_iter(own.flat_map(|step| &step.takes_from));
    if holders.is_empty() {
        return Vec::new();
    }
    let stack = service.stack.as_deref().unwrap_or_default();
    let present = holders.into_iter().filter_map(|name| state.service_of_stack(stack, name));
    let serving = present.filter_map(|holder| state.tasks_of(&holder.id).find(|task| task.is_running()));
    let prepared = state.tasks_of(&service.id).find(|task| task.is_held);
    serving.map(|task| &task.status.start.serves).chain(prepared.map(|task| &task.must_serve)).collect()
}

/// True if the service is to take the route from another one, which serves it without errors.
fn holder_serves(state: &State, service: &Service, route: &HttpRoute) -> bool {
    let Some(holder) = state.holder_of(service, route) else { return false };
    let name = route.name();
    let mut running = state.tasks_of(&holder).filter(|task| task.is_running()).take(MAX_COMPARED).peekable();
    running.peek().is_some() && running.all(|task| task.status.start.serves.routes.contains(&name))
}

fn passed_on(task: &Task) -> Serving {
    let mut serving = task.status.start.serves.clone();
    if !task.is_running() && !task.was_good {
        serving.add(&task.must_serve);
    }
    serving
}

fn in_common(mut one: Serving, other: Serving) -> Serving {
    one.ports.retain(|port| other.has_port(port));
    one.routes.retain(|route| other.routes.contains(route));
    one.listens &= other.listens;
    // A node may know a port's protocol only from its traffic, which not every replica gets.
    one.add_web_ports(&other);
    one
}
