//! Allocates addresses on the host's local networks.
//!
//! An endpoint on such a network exists in its sandbox's record only.

use super::{Contents, Link, Networks, Sandbox, find_network};
use std::collections::BTreeMap;
use swarm_model::{Endpoint, EndpointId, NetworkId, NodeId, SandboxId};
use swarm_overlay::local::{Holder, LocalRefusal, RequestedAddresses, lease};

/// A link that refers to a local network and has no addresses yet.
struct PendingLink {
    endpoint: EndpointId,
    network: NetworkId,
    requested: RequestedAddresses,
}

/// Allocates addresses for those links of a sandbox that refer to local networks and have no addresses yet.
pub(crate) fn allocate_local(contents: &mut Contents, id: SandboxId) -> Result<(), LocalRefusal> {
    let Some(sandbox) = contents.sandboxes.get(&id) else { return Ok(()) };
    check_aliases(contents, sandbox)?;
    let pending = pending_links(sandbox, &contents.networks);
    pending.into_iter().try_for_each(|link| allocate_link(contents, id, link))
}

fn pending_links(sandbox: &Sandbox, networks: &Networks) -> Vec<PendingLink> {
    let mut pending = Vec::new();
    for link in sandbox.links.iter().filter(|link| link.network.is_none()) {
        if let Some(network) = find_network(networks, &link.reference) {
            let requested = RequestedAddresses { ips: [link.ip, link.second_ip], mac: link.mac };
            pending.push(PendingLink { endpoint: link.endpoint, network: network.id, requested });
        }
    }
    pending
}

/// Leases addresses for one link of the sandbox `id`, and records them in the link.
fn allocate_link(contents: &mut Contents, id: SandboxId, pending: PendingLink) -> Result<(), LocalRefusal> {
    let PendingLink { endpoint, network: network_id, requested } = pending;
    let Some(network) = contents.networks.get_mut(&network_id) else { return Ok(()) };
    let Some(sandbox) = contents.sandboxes.get(&id) else { return Ok(()) };
    if sandbox.networks().contains(&network_id) {
        return Err(LocalRefusal::Twice(network.name().clone()));
    }
    let given = lease(network, requested, &holders(contents.sandboxes.values(), network_id))?;

    let Some(sandbox) = contents.sandboxes.get_mut(&id) else { return Ok(()) };
    if let Some(link) = sandbox.links.iter_mut().find(|link| link.endpoint == endpoint) {
        link.network = Some(network_id);
        link.given = Some(given);
        // A macvlan interface has no other end that could be exposed.
        if network.parent.is_some() {
            link.exposed = false;
        }
    }
    Ok(())
}

/// The endpoints that have addresses on a local network.
fn holders<'a>(sandboxes: impl Iterator<Item = &'a Sandbox>, network: NetworkId) -> Vec<Holder<'a>> {
    let mut holders = Vec::new();
    for sandbox in sandboxes {
        let on_network = sandbox.links.iter().filter(|link| link.network == Some(network));
        for given in on_network.filter_map(|link| link.given.as_ref()) {
            holders.push(Holder { name: &sandbox.name, given });
        }
    }
    holders
}

/// Refuses an alias `NAME.NETWORK` if another sandbox has that name on that network. For networks of the cluster, a manager has checked
/// this already.
fn check_aliases(contents: &Contents, sandbox: &Sandbox) -> Result<(), LocalRefusal> {
    let new_links = sandbox.links.iter().filter(|link| link.network.is_none());
    for alias in new_links.flat_map(|link| &link.aliases) {
        let Some((name, network_name)) = alias.split_network() else { continue };
        let Some(network) = contents.networks.values().find(|own| *own.name() == network_name) else {
            continue;
        };
        let is_taken_by = |other: &Sandbox| {
            other.id != sandbox.id && other.name == name && other.networks().contains(&network.id)
        };
        if contents.sandboxes.values().any(is_taken_by) {
            let (alias, network) = (alias.clone(), network.name().clone());
            return Err(LocalRefusal::AliasTaken { alias, network });
        }
    }
    Ok(())
}

/// Returns all endpoints on networks of this host, in the form in which the cluster's endpoints are assigned.
pub(crate) fn local_endpoints(contents: &Contents, node: NodeId) -> BTreeMap<EndpointId, Endpoint> {
    let sandboxes = contents.sandboxes.values().filter(|sandbox| sandbox.phase.is_desired());
    let endpoints_of = |sandbox: &Sandbox| {
        let links = sandbox.links.iter();
        links.filter_map(|link| Some((link.endpoint, endpoint(sandbox, link, node)?))).collect::<Vec<_>>()
    };
    sandboxes.flat_map(endpoints_of).collect()
}

fn endpoint(sandbox: &Sandbox, link: &Link, node: NodeId) -> Option<Endpoint> {
    let given = link.given.clone()?;
    Some(Endpoint {
        id: link.endpoint,
        network: link.network?,
        node,
        sandbox: sandbox.id,
        name: sandbox.name.clone(),
        aliases: link.aliases.clone(),
        addresses: given.addresses,
        mac: given.mac,
        created_ms: sandbox.created_ms,
        ports: Vec::new(),
        virtuals: Vec::new(),
        readiness: Default::default(),
        labels: None,
        is_ipv6_disabled: false,
        route_target: None,
        is_fallback: false,
    })
}
