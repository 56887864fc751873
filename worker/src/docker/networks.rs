//! Compares the networks that an engine should have with those it has.

use super::api::{CreateNetwork, EngineNetwork, Ipam, IpamConfig};
use super::{DRIVER, NETWORK_OPTION};
use std::collections::{BTreeSet, HashMap};
use swarm_model::{Network, NetworkId};

/// The network option that says how often the engine announces a new interface's addresses. Docker 28 fails to start a container if it
/// cannot announce an IPv6 address, as on an interface with IPv6 disabled. swarmd announces addresses itself.
const ANNOUNCEMENTS_OPTION: &str = "com.docker.network.advertise_addr_nmsgs";

#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    /// The engine's ids of networks to remove.
    pub(super) remove: Vec<String>,
    pub(super) create: Vec<CreateNetwork>,
    /// Names of networks that the engine cannot get, because its own networks have them.
    pub(super) taken: Vec<String>,
}

/// Decides which networks to remove and create. The caller must remove first: a new network may have the name of a removed one.
pub(super) fn plan(offered: &[&Network], held: &[EngineNetwork]) -> Plan {
    let mut plan = Plan::default();
    let mut kept_ids: BTreeSet<NetworkId> = BTreeSet::new();
    let mut foreign_names = BTreeSet::new();
    for existing in held {
        if existing.driver != DRIVER {
            foreign_names.insert(existing.name.clone());
            continue;
        }
        match id_of(existing).filter(|id| offered.iter().any(|network| network.id == *id)) {
            // The engine keeps only the first of its networks with this id.
            Some(id) if !kept_ids.contains(&id) => {
                kept_ids.insert(id);
            }
            _ => plan.remove.push(existing.id.clone()),
        }
    }
    for network in offered.iter().filter(|network| !kept_ids.contains(&network.id)) {
        if foreign_names.contains(network.name().as_str()) {
            plan.taken.push(network.name().to_string());
        } else {
            plan.create.push(request(network));
        }
    }
    plan
}

/// The cluster's id of one of the engine's networks.
pub(super) fn id_of(held: &EngineNetwork) -> Option<NetworkId> {
    held.options.get(NETWORK_OPTION)?.parse().ok()
}

fn request(network: &Network) -> CreateNetwork {
    let id_option = || HashMap::from([(NETWORK_OPTION.to_owned(), network.id.to_string())]);
    let config = network
        .subnets
        .iter()
        .map(|subnet| IpamConfig { subnet: subnet.cidr.to_string(), gateway: subnet.gateway.to_string() });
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
        enable_ipv6,
        ipam: Ipam { driver: DRIVER.into(), config: config.collect(), options: id_option() },
        options,
        labels: network.spec.labels.clone().into_iter().collect(),
    }
}
