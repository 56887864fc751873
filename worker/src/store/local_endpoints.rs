//! Allocates addresses on the host's local networks.
//!
//! An endpoint on such a network exists in its sandbox's record only.

use super::{Contents, Link, Sandbox, find_network};
use std::collections::BTreeMap;
use swarm_model::{Endpoint, EndpointId, NetworkId, NodeId, SandboxId};
use swarm_overlay::local::{Holder, LocalRefusal, RequestedAddresses, lease};

/// Allocates addresses for those links of a sandbox that refer to local networks and have no addresses yet.
pub(crate) fn allocate_local(contents: &mut Contents, id: SandboxId) -> Result<(), LocalRefusal> {
    check_aliases(contents, id)?;
    let Contents { networks, sandboxes, .. } = contents;
    let Some(sandbox) = sandboxes.get(&id) else { return Ok(()) };
    let waiting = sandbox.links.iter().filter(|link| link.network.is_none());
    let address_request = |link: &Link| {
        let requested = RequestedAddresses { ips: [link.ip, link.second_ip], mac: link.mac };
        Some((link.endpoint, find_network(networks, &link.reference)?.id, requested))
    };
    let waiting: Vec<(EndpointId, NetworkId, RequestedAddresses)> =
        waiting.filter_map(address_request).collect();
    for (endpoint, network_id, requested) in waiting {
        let Some(network) = networks.get_mut(&network_id) else { continue };
        if sandboxes.get(&id).is_some_and(|sandbox| sandbox.networks().contains(&network_id)) {
            return Err(LocalRefusal::Twice(network.name().clone()));
        }
        let links =
            sandboxes.values().flat_map(|sandbox| sandbox.links.iter().map(move |link| (sandbox, link)));
        let on_network = links.filter(|(_, link)| link.network == Some(network_id));
        let holders: Vec<Holder<'_>> = on_network
            .filter_map(|(sandbox, link)| Some(Holder { name: &sandbox.name, given: link.given.as_ref()? }))
            .collect();
        let given = lease(network, requested, &holders)?;
        let links = sandboxes.get_mut(&id).into_iter().flat_map(|sandbox| &mut sandbox.links);
        for link in links.filter(|link| link.endpoint == endpoint) {
            link.network = Some(network_id);
            link.given = Some(given.clone());
            // A macvlan interface has no other end that could be exposed.
            if network.parent.is_some() {
                link.exposed = false;
            }
        }
    }
    Ok(())
}

/// Refuses an alias `NAME.NETWORK` if another sandbox has that name on that network. For networks of the cluster, a manager has checked
/// this already.
fn check_aliases(contents: &Contents, id: SandboxId) -> Result<(), LocalRefusal> {
    let links = contents.sandboxes.get(&id).into_iter().flat_map(|sandbox| &sandbox.links);
    let new = links.filter(|link| link.network.is_none()).flat_map(|link| &link.aliases);
    for alias in new {
        let Some((name, network)) = alias.split_network() else { continue };
        let Some(network) = contents.networks.values().find(|own| *own.name() == network) else { continue };
        let is_taken_by =
            |other: &Sandbox| other.id != id && other.name == name && other.networks().contains(&network.id);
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
    })
}
