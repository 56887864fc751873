//! Derives the engine's macvlan networks from its config-only networks.
//!
//! The settings are copied. With `ConfigFrom` the engine would accept no label, and the network could not be told from a user's own.

use super::NETWORK_OPTION;
use super::api::{CreateNetwork, EngineNetwork};
use std::collections::{BTreeSet, HashMap};
use swarm_engine::MACVLAN_DRIVER;
use swarm_model::{MAX_CONFIG_NETWORK_NAME, MAX_CONFIG_NETWORKS, MacvlanNetwork};

/// The labels with the name and the engine's ID of the config-only network that was copied.
const CONFIG_NAME_LABEL: &str = "swarm.config-from";
const CONFIG_ID_LABEL: &str = "swarm.config-from.id";

/// The config-only networks for which this node takes tasks. A copy counts too, so that tasks stay while an operator replaces the original.
pub(super) fn config_names(held: &[EngineNetwork]) -> BTreeSet<String> {
    let originals = held.iter().filter(|network| network.config_only).map(|network| &network.name);
    let copies = held.iter().filter(|network| network.is_of_cluster());
    let copied = copies.filter_map(|network| network.labels.get(CONFIG_NAME_LABEL));
    let names: BTreeSet<&String> =
        originals.chain(copied).filter(|name| name.len() <= MAX_CONFIG_NETWORK_NAME).collect();
    names.into_iter().take(MAX_CONFIG_NETWORKS).cloned().collect()
}

pub(super) fn find_config<'h>(
    network: &MacvlanNetwork,
    held: &'h [EngineNetwork],
) -> Option<&'h EngineNetwork> {
    held.iter().find(|held| held.config_only && held.name == network.config_from)
}

/// `None` if the engine lacks the config-only network.
pub(super) fn request(network: &MacvlanNetwork, held: &[EngineNetwork]) -> Option<CreateNetwork> {
    let config = find_config(network, held)?;
    let labels = [
        (NETWORK_OPTION, network.id.as_str()),
        (CONFIG_NAME_LABEL, config.name.as_str()),
        (CONFIG_ID_LABEL, config.id.as_str()),
    ];
    Some(CreateNetwork {
        name: network.name.to_string(),
        driver: MACVLAN_DRIVER.into(),
        internal: false,
        attachable: false,
        enable_ipv4: config.enable_ipv4.filter(|is_enabled| !is_enabled),
        enable_ipv6: config.enable_ipv6,
        ipam: config.ipam.clone(),
        options: config.options.clone(),
        labels: HashMap::from(labels.map(|(label, value)| (label.to_owned(), value.to_owned()))),
    })
}

/// True if `existing` was copied from a config-only network that has been replaced since.
pub(super) fn is_outdated(existing: &EngineNetwork, wanted: &CreateNetwork) -> bool {
    existing.driver == MACVLAN_DRIVER
        && existing.labels.get(CONFIG_ID_LABEL) != wanted.labels.get(CONFIG_ID_LABEL)
}
