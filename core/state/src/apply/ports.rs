//! Rules for published ports: a port belongs to one service, and the nodes' own ports cannot be published. This module only
//! checks; it changes nothing.
//!
//! Endpoints that share a name or alias can publish the same port. The ports of a service are checked when the service is created
//! (`service`), and no other sandbox can publish them. Every node learns of published ports, because they
//! are part of the endpoints on `ingress`, which every node is assigned.

use super::port_modes::PortCheck;
use super::routes;
use crate::{NewEndpoint, Refusal, State};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use swarm_model::{
    DnsName, Endpoint, GOSSIP_PORT, HostPort, MAX_PORTS, Network, Protocol, RELEASE_RUNS_LEVEL, ServiceId,
};

/// Routers and endpoints that publish ports must be on `ingress`. Other endpoints need an attachable network. Not for tasks.
pub fn check_network(network: &Network, new: &NewEndpoint) -> Result<(), Refusal> {
    let is_ingress = network.predefined;
    let needs_ingress = new.is_router || !new.ports.is_empty() || new.route_target.is_some();
    if needs_ingress && !is_ingress {
        return Err(Refusal::NotIngress(network.name().clone()));
    }
    if !needs_ingress && !network.spec.attachable {
        return Err(Refusal::NotAttachable(network.name().clone()));
    }
    Ok(())
}

/// `planned`: the endpoints that the same command creates. `is_of_task`: the endpoint belongs to a service.
pub fn check<'a>(
    state: &'a State,
    new: &NewEndpoint,
    is_of_task: bool,
    planned: impl Iterator<Item = &'a Endpoint> + Clone,
) -> Result<(), Refusal> {
    if new.ports.len() > MAX_PORTS {
        return Err(Refusal::TooMany { what: "published ports".into(), limit: MAX_PORTS });
    }
    let modes = (!is_of_task && !new.ports.is_empty()).then(|| PortCheck::for_sandbox(state));
    let mut seen = BTreeSet::new();
    for port in new.ports.iter().map(|port| port.host_port()) {
        if !seen.insert(port) {
            return Err(Refusal::PortTwice(port));
        }
        if let Some(what) = reserved_for(state, port) {
            return Err(Refusal::PortReserved { port, what: what.into() });
        }
        // A task's ports were checked against other services when its own service was stored.
        if let Some(modes) = &modes {
            if let Some(service) = state.service_with_port(port) {
                return Err(Refusal::PortOfService {
                    port,
                    service: service.spec.name.clone(),
                    id: service.id,
                });
            }
            if state.edge().is_some() && routes::is_proxy_port(state, port) {
                return Err(Refusal::PortOfProxy { port });
            }
            check_not_bound(state, port, None)?;
            modes.check_mesh_port(port)?;
        }
        let stored_ids = state.indices.ports.get(&port).into_iter().flatten();
        // A lost node would otherwise keep the port from its next service for as long as it stays away.
        let has_let_go =
            |endpoint: &Endpoint| state.feature_level() >= RELEASE_RUNS_LEVEL && state.is_left_over(endpoint);
        let stored = stored_ids.filter_map(|id| state.endpoint(id)).filter(|endpoint| !has_let_go(endpoint));
        let publishes_port =
            |endpoint: &&Endpoint| endpoint.ports.iter().any(|other| other.host_port() == port);
        let mut holders = stored.chain(planned.clone().filter(publishes_port));
        if let Some(other) = holders.find(|holder| !shares_name(holder, new)) {
            let (user, host) = (sandbox_name(other), state.hostname(other.node));
            return Err(Refusal::PortTaken { port, user, host });
        }
    }
    Ok(())
}

/// Rejects a port that a service other than `own` binds to an address. Publishing it on every node would take that service's
/// connections.
pub fn check_not_bound(state: &State, port: HostPort, own: Option<ServiceId>) -> Result<(), Refusal> {
    match state.services_binding(port).find(|service| Some(service.id) != own) {
        Some(other) => Err(Refusal::PortBound { port, service: other.spec.name.clone() }),
        None => Ok(()),
    }
}

/// Rejects a port that a sandbox publishes on every node.
pub fn check_not_of_sandbox(state: &State, port: HostPort) -> Result<(), Refusal> {
    match sandbox_with_port(state, port) {
        None => Ok(()),
        Some(other) => {
            Err(Refusal::PortTaken { port, user: sandbox_name(other), host: state.hostname(other.node) })
        }
    }
}

/// True if no service's current spec, no sandbox and no proxy has the port.
pub fn is_unclaimed(state: &State, port: HostPort) -> bool {
    let mut of_hosts = state.services().flat_map(|service| service.spec.fixed_host_ports());
    state.service_with_port(port).is_none()
        && sandbox_with_port(state, port).is_none()
        && of_hosts.all(|binding| binding.host_port() != port)
        && !(state.edge().is_some() && routes::is_proxy_port(state, port))
}

/// The endpoint of a sandbox that publishes the port on every node.
pub fn sandbox_with_port(state: &State, port: HostPort) -> Option<&Endpoint> {
    let holders = state.indices.ports.get(&port).into_iter().flatten();
    holders.filter_map(|id| state.endpoint(id)).find(|endpoint| state.task_with(endpoint).is_none())
}

fn shares_name(holder: &Endpoint, new: &NewEndpoint) -> bool {
    let names: Vec<&DnsName> = core::iter::once(&new.name).chain(&new.aliases).collect();
    holder.names().any(|name| names.contains(&name))
}

/// The name of the sandbox. A publishing endpoint has it as its first alias.
pub fn sandbox_name(endpoint: &Endpoint) -> DnsName {
    endpoint.aliases.first().unwrap_or(&endpoint.name).clone()
}

/// The purpose for which the nodes themselves use the port; `None` if it is free.
pub fn reserved_for(state: &State, port: HostPort) -> Option<&'static str> {
    let data_path = state.cluster().map(|cluster| cluster.settings.data_path_port);
    let encryption = state.encryption();
    let is_manager_port = || state.managers().iter().any(|manager| manager.addr.port() == port.port);
    match port.protocol {
        _ if port.port == GOSSIP_PORT => Some("gossip among nodes"),
        Protocol::Udp if Some(port.port) == data_path => Some("the data path"),
        Protocol::Udp if port.port == encryption.port && encryption.phase.has_tunnels() => Some("encryption"),
        Protocol::Tcp if is_manager_port() => Some("managers"),
        Protocol::Udp | Protocol::Tcp => None,
    }
}
