//! Compares the networks that an engine should have with those it has.

use super::api::{CreateNetwork, EngineNetwork, Ipam, IpamConfig};
use super::{DRIVER, NETWORK_OPTION, macvlan};
use std::collections::{BTreeMap, HashMap};
use swarm_model::{MacvlanNetwork, Network, NetworkId};

/// The network option that says how often the engine announces a new interface's addresses. Docker 28 fails to start a container if it
/// cannot announce an IPv6 address, as on an interface with IPv6 disabled. swarmd announces addresses itself.
const ANNOUNCEMENTS_OPTION: &str = "com.docker.network.advertise_addr_nmsgs";

#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    /// The engine's ids of networks to remove.
    pub(super) remove: Vec<String>,
    pub(super) create: Vec<CreateNetwork>,
    /// Networks to create once the outdated network with this id could be removed.
    pub(super) replace: Vec<(String, CreateNetwork)>,
    /// Names of networks that the engine cannot get, because its own networks have them.
    pub(super) taken: Vec<String>,
}

/// Decides which networks to remove and create. The caller must remove first: a new network may have the name of a removed one.
pub(super) fn plan(overlays: &[&Network], macvlans: &[MacvlanNetwork], held: &[EngineNetwork]) -> Plan {
    let mut plan = Plan::default();
    // A macvlan network without a request is kept if it exists, but cannot be created.
    let mut missing: BTreeMap<NetworkId, Option<CreateNetwork>> =
        macvlans.iter().map(|network| (network.id, macvlan::request(network, held))).collect();
    missing.extend(overlays.iter().map(|network| (network.id, Some(request(network)))));
    let (ours, foreign): (Vec<_>, Vec<_>) = held.iter().partition(|network| network.is_of_cluster());
    for existing in ours {
        // The engine keeps only the first of its networks with this id.
        match id_of(existing).and_then(|id| missing.remove(&id)) {
            Some(Some(request)) if macvlan::is_outdated(existing, &request) => {
                plan.replace.push((existing.id.clone(), request));
            }
            Some(_) => {}
            None => plan.remove.push(existing.id.clone()),
        }
    }
    for request in missing.into_values().flatten() {
        if foreign.iter().any(|network| network.name == request.name) {
            plan.taken.push(request.name);
        } else {
            plan.create.push(request);
        }
    }
    plan
}

/// The cluster's id of one of the engine's networks.
pub(super) fn id_of(held: &EngineNetwork) -> Option<NetworkId> {
    held.cluster_id()?.parse().ok()
}

fn request(network: &Network) -> CreateNetwork {
    let id_option = || HashMap::from([(NETWORK_OPTION.to_owned(), network.id.to_string())]);
    let config = network.subnets.iter().map(|subnet| IpamConfig {
        subnet: subnet.cidr.to_string(),
        gateway: subnet.gateway.to_string(),
        ..IpamConfig::default()
    });
    let enable_ipv6 = network.subnets.iter().any(|subnet| subnet.cidr.addr().is_ipv6());
    let mut options = id_option();
    if enable_ipv6 {
        options.insert(ANNOUNCEMENTS_OPTION.to_owned(), "0".to_owned());
    }
    CreateNetwork {
        name: network.name().to_string(),
        driver: DRIVER.into(),
        internal: network.spec.internal,
        // An engine that leaves its swarm disconnects all containers from attachable networks (see `swarm_leave`).
        attachable: false,
        enable_ipv4: None,
        enable_ipv6,
        ipam: Ipam { driver: DRIVER.into(), config: config.collect(), options: id_option() },
        options,
        labels: network.spec.labels.clone().into_iter().collect(),
    }
}
