//! Gathers the facts from which [`swarm_health::sites`] says why a site does not work. `doctor` needs no quorum for it.

mod probes;
mod records;

use crate::rpc::ManagerContext;
pub use probes::current_edge_nodes;
use probes::{ask_edge_nodes, check_names, try_ports};
pub use records::read_certificates;
use records::read_facts;
use std::collections::{BTreeMap, BTreeSet};
use swarm_health::sites::SiteFacts;
use swarm_model::{Node, ServiceId, SiteName};
use swarm_state::State;

/// Gathers only the facts that decide the status of these services' routes, because a deploy polls.
pub async fn facts_for_deploy(ctx: &ManagerContext, services: &BTreeSet<ServiceId>) -> SiteFacts {
    let mut facts = read_facts(ctx, services);
    // The revision is read after the facts, so a node that has it also has their routes and certificates.
    let revision = ctx.replica.read(|state| state.revision());
    ask_edge_nodes(ctx, services, Some(revision), &mut facts).await;
    let names = facts.names_to_check();
    let faults = check_names(ctx, names, facts.settings.http_port).await;
    add_name_faults(&mut facts, faults);
    facts
}

/// Also checks every name, and the ports of the edge nodes. `None` without routes.
pub async fn facts_for_doctor(ctx: &ManagerContext) -> Option<SiteFacts> {
    let services: BTreeSet<ServiceId> =
        ctx.replica.read(|state| state.routed_services().map(|service| service.id).collect());
    if services.is_empty() {
        return None;
    }
    let mut facts = read_facts(ctx, &services);
    let names: Vec<SiteName> = facts.resolvable_hosts().map(|(name, _)| name.clone()).collect();
    let of_names = check_names(ctx, names, facts.settings.http_port);
    let (faults, ()) = tokio::join!(of_names, examine_edge_nodes(ctx, &services, &mut facts));
    add_name_faults(&mut facts, faults);
    Some(facts)
}

/// Says how many names `doctor` had no time for.
pub fn unchecked_names_note(facts: &SiteFacts) -> Option<String> {
    let unchecked = facts.resolvable_hosts().filter(|(_, host)| host.name_faults.is_none()).count();
    (unchecked > 0)
        .then(|| format!("The time ran out before {unchecked} of the routes' host names were checked."))
}

/// Warns if there are routes and no edge node. `updated` replaces that node's record, which this manager may not have applied yet.
pub fn no_edge_node_warning(state: &State, updated: Option<&Node>) -> Option<String> {
    const WARNING: &str = "no edge node is left, so no route is served; label a node so that it matches, or change the \
        cluster's --edge-constraint";
    let has_edge_node = updated.is_some_and(|node| state.is_edge_node(node))
        || state.edge_nodes().any(|other| updated.is_none_or(|node| node.id != other.id));
    (state.edge().is_some() && !has_edge_node).then(|| WARNING.to_owned())
}

async fn examine_edge_nodes(ctx: &ManagerContext, services: &BTreeSet<ServiceId>, facts: &mut SiteFacts) {
    ask_edge_nodes(ctx, services, None, facts).await;
    try_ports(facts).await;
}

fn add_name_faults(facts: &mut SiteFacts, mut faults: BTreeMap<SiteName, Vec<String>>) {
    for (name, host) in &mut facts.hosts {
        host.name_faults = faults.remove(name);
    }
}
