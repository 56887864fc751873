//! Gathers the facts from which [`swarm_health::sites`] says why a site does not work. This needs no quorum.

mod probes;
mod records;

use crate::rpc::ManagerContext;
use parking_lot::Mutex;
pub use probes::current_edge_nodes;
use probes::{Occasion, ask_edge_nodes, check_names, resolve_names, try_firewalls, try_ports};
pub use records::read_certificates;
use records::read_facts;
use std::collections::BTreeSet;
use swarm_health::sites::{NameChecks, OutsideCheck, SiteFacts, SiteHealth};
use swarm_model::{Node, ServiceId, SiteName};
use swarm_proto::v1;
use swarm_state::State;

/// Gathers only the facts that decide the status of these services' routes, because a deploy polls.
pub async fn facts_for_deploy(ctx: &ManagerContext, services: &BTreeSet<ServiceId>) -> SiteFacts {
    let mut facts = read_facts(ctx, services);
    // The revision is read after the facts, so a node that has it also has their routes and certificates.
    let revision = ctx.replica.read(|state| state.revision());
    ask_edge_nodes(ctx, services, Occasion::Deploy(revision), &mut facts).await;
    if facts.do_all_routes_work() {
        try_firewalls(ctx, &mut facts).await;
    }
    let names = facts.names_to_check();
    let checks = check_names(ctx, names, facts.settings.http_port).await;
    facts.add_name_checks(&checks);
    resolve_names(&mut facts).await;
    facts
}

/// Also checks every name, and the ports of the edge nodes. `None` without routes.
pub async fn facts_for_doctor(ctx: &ManagerContext, known: &Mutex<NameChecks>) -> Option<SiteFacts> {
    let services = routed_services(ctx)?;
    let mut facts = read_facts(ctx, &services);
    let names: Vec<SiteName> = facts.resolvable_hosts().map(|(name, _)| name.clone()).collect();
    let of_names = check_names(ctx, names, facts.settings.http_port);
    let (checks, ()) =
        tokio::join!(of_names, examine_edge_nodes(ctx, &services, Occasion::Doctor, &mut facts));
    known.lock().update(checks, &mut facts);
    Some(facts)
}

/// Like [`facts_for_doctor`], but cheap enough to repeat.
pub async fn routine_facts(ctx: &ManagerContext, known: &Mutex<NameChecks>) -> Option<SiteFacts> {
    let services = routed_services(ctx)?;
    let mut facts = read_facts(ctx, &services);
    examine_edge_nodes(ctx, &services, Occasion::Routine, &mut facts).await;
    let names = known.lock().due(&facts);
    let checks = check_names(ctx, names, facts.settings.http_port).await;
    known.lock().update(checks, &mut facts);
    Some(facts)
}

pub fn outside_check(facts: &SiteFacts) -> Option<v1::OutsideCheck> {
    let OutsideCheck { addresses, finding, subject } = facts.outside_check()?;
    Some(v1::OutsideCheck { addresses, finding: Some((&finding).into()), subject })
}

/// All routes, as they are listed before their first check.
pub fn unchecked_routes(state: &State) -> Vec<SiteHealth> {
    let settings = state.http_settings();
    let mut sites = Vec::new();
    for (route, service) in state.routes() {
        if !state.is_queued(service, route) {
            let route = state.as_served(route);
            sites.push(SiteHealth::unchecked(settings.url_of(route), route, service.spec.name.as_str()));
        }
    }
    sites
}

/// Warns if there are routes and no edge node. `updated` replaces that node's record, which this manager may not have applied yet.
pub fn no_edge_node_warning(state: &State, updated: Option<&Node>) -> Option<String> {
    const WARNING: &str = "no edge node is left, so no route is served; label a node so that it matches, or change the \
        cluster's --edge-constraint";
    let has_edge_node = updated.is_some_and(|node| state.is_edge_node(node))
        || state.edge_nodes().any(|other| updated.is_none_or(|node| node.id != other.id));
    (state.edge().is_some() && !has_edge_node).then(|| WARNING.to_owned())
}

/// `None` if there are none.
fn routed_services(ctx: &ManagerContext) -> Option<BTreeSet<ServiceId>> {
    let services: BTreeSet<ServiceId> =
        ctx.replica.read(|state| state.routed_services().map(|service| service.id).collect());
    (!services.is_empty()).then_some(services)
}

async fn examine_edge_nodes(
    ctx: &ManagerContext,
    services: &BTreeSet<ServiceId>,
    occasion: Occasion,
    facts: &mut SiteFacts,
) {
    ask_edge_nodes(ctx, services, occasion, facts).await;
    try_ports(facts).await;
}
