//! Determines the names of containers on their networks. As in Docker, these are name, aliases and the beginning of the id.

use super::api::{ConnectedContainer, ContainerDetails, EndpointSettings};
use crate::sandbox::ContainerNames;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use swarm_model::{Alias, DnsName, NetworkId};
use swarm_overlay::dns::SearchedNetwork;

/// The network that a container joins if no network is specified.
pub(super) const DEFAULT_NETWORK: &str = "bridge";
/// How many characters of its id Docker uses as a container's name.
const SHORT_ID_LEN: usize = 12;

/// A container's names, by its address on each of its networks. Text that is not a DNS name is left out, because nobody
/// could look it up.
pub(super) fn names(container: &ContainerDetails) -> Vec<(IpAddr, ContainerNames)> {
    let address_and_names = |settings: &EndpointSettings| {
        let address = settings.ip_address.parse().ok()?;
        let others = settings.aliases.iter().chain(&settings.dns_names).map(String::as_str);
        Some((address, container_names(&container.id, container.name.trim_start_matches('/'), others)?))
    };
    container.network_settings.networks.values().filter_map(address_and_names).collect()
}

/// The names of a container that is being started, from the engine's description of the network. That description does not contain the
/// container's aliases.
pub(super) fn names_of_starting(
    id: &str,
    connected: &ConnectedContainer,
) -> Option<(IpAddr, ContainerNames)> {
    let address = connected.ipv4_address.split('/').next()?.parse().ok()?;
    Some((address, container_names(id, &connected.name, std::iter::empty())?))
}

/// The endpoint's name is the container's own and never derived from it: `db.prod` and `db-prod` are two containers. A name that an
/// endpoint cannot have becomes an alias, and then the beginning of the id is the endpoint's name.
fn container_names<'g>(
    id: &str,
    name: &str,
    others: impl Iterator<Item = &'g str>,
) -> Option<ContainerNames> {
    let short: String = id.chars().take(SHORT_ID_LEN).collect();
    let short_id: DnsName = short.parse().ok()?;
    let own: DnsName = name.parse().unwrap_or_else(|_| short_id.clone());
    let mut aliases: Vec<DnsName> = Vec::new();
    let mut candidates: Vec<&str> = vec![name];
    for other in others {
        candidates.push(other);
    }
    candidates.push(&short);
    for candidate in candidates {
        if let Ok(Alias(alias)) = candidate.parse()
            && alias != own
            && !aliases.contains(&alias)
        {
            aliases.push(alias);
        }
    }
    Some(ContainerNames { name: own, aliases, short_id })
}

/// A container's names on the engine's own networks, by the ids of these networks. `is_ours`: whether this address is on a network of the
/// cluster.
pub(super) fn names_on_engine_networks(
    container: &ContainerDetails,
    is_ours: impl Fn(IpAddr) -> bool,
) -> BTreeMap<String, Vec<String>> {
    let own = [container.name.trim_start_matches('/'), container.id.get(..SHORT_ID_LEN).unwrap_or_default()];
    let network_and_names = |(name, settings): (&String, &EndpointSettings)| {
        let address = settings.ip_address.parse().ok()?;
        // The engine resolves no names on its default network.
        if name == DEFAULT_NETWORK || is_ours(address) {
            return None;
        }
        let others = settings.aliases.iter().chain(&settings.dns_names).map(String::as_str);
        Some((settings.network_id.clone(), others.chain(own).map(str::to_owned).collect()))
    };
    container.network_settings.networks.iter().filter_map(network_and_names).collect()
}

/// A container's networks in the order in which its engine searches them for a name. That is the order in which the engine chooses the
/// default gateway: the highest priority first, then external before internal networks, then more gateways first, then by name.
/// `cluster_network_of` returns the cluster's network of an address, and whether the network is internal.
pub(super) fn search_order(
    container: &ContainerDetails,
    cluster_network_of: impl Fn(IpAddr) -> Option<(NetworkId, bool)>,
) -> Vec<SearchedNetwork> {
    let with_sort_key = |(name, settings): (&String, &EndpointSettings)| {
        let cluster_network = cluster_network_of(settings.ip_address.parse().ok()?);
        let priority = settings.options.gateway_priority.as_i64().unwrap_or_default();
        let gateways = [&settings.gateway, &settings.ipv6_gateway];
        let gateway_count = gateways.into_iter().filter(|gateway| !gateway.is_empty()).count();
        let is_internal = cluster_network.map_or(gateway_count == 0, |(_, is_internal)| is_internal);
        let network = match cluster_network {
            Some((id, _)) => SearchedNetwork::OfCluster(id),
            None => SearchedNetwork::OfEngine {
                id: settings.network_id.clone(),
                name: name.clone(),
                links: links(settings),
            },
        };
        let sort_key = (Reverse(priority), is_internal, Reverse(gateway_count), name.clone());
        Some((sort_key, network))
    };
    let mut all: Vec<_> = container.network_settings.networks.iter().filter_map(with_sort_key).collect();
    all.sort_by(|(one, _), (other, _)| one.cmp(other));
    all.into_iter().map(|(_, network)| network).collect()
}

/// The names that a container has given to others: the second parts of `container:name`.
fn links(settings: &EndpointSettings) -> Vec<String> {
    let links = settings.options.links.as_array().into_iter().flatten().filter_map(Value::as_str);
    links.filter_map(|link| link.rsplit(':').next()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(name: &str, address: &str) -> Option<(String, ContainerNames)> {
        let there =
            ConnectedContainer { name: name.into(), ipv4_address: address.into(), ..Default::default() };
        names_of_starting("0123456789abcdef0123", &there)
            .map(|(address, called)| (address.to_string(), called))
    }

    /// A container's networks with address, gateway and priority.
    fn on(networks: &[(&str, &str, &str, i64)]) -> ContainerDetails {
        let networks = networks.iter().map(|(name, address, gateway, priority)| {
            let settings = serde_json::json!({
                "NetworkID": name.to_uppercase(), "IPAddress": address, "Gateway": gateway, "GwPriority": priority,
                "Aliases": ["db"], "Links": ["other:cache"]
            });
            ((*name).to_owned(), settings)
        });
        let networks = networks.collect::<serde_json::Map<_, _>>();
        let found = serde_json::json!({ "Id": "0123456789abcdef", "Name": "/shop-db", "NetworkSettings": { "Networks": networks } });
        serde_json::from_value(found).unwrap()
    }

    #[test]
    fn networks_are_searched_in_the_engines_order() {
        let id = |ip: IpAddr| match ip {
            IpAddr::V4(ip) if ip.octets()[0] == 10 => {
                Some((swarm_model::Id::from_random([ip.octets()[2]; 16]), ip.octets()[2] == 3))
            }
            _ => None,
        };
        let order = |networks: &[(&str, &str, &str, i64)]| {
            let shown = |network: &SearchedNetwork| match network {
                SearchedNetwork::OfCluster(found) => {
                    (1..=3).find(|n| *found == swarm_model::Id::from_random([*n; 16])).unwrap().to_string()
                }
                SearchedNetwork::OfEngine { id, links, .. } => format!("{id} {}", links.join(" ")),
            };
            search_order(&on(networks), id).iter().map(shown).collect::<Vec<_>>().join(", ")
        };
        let own = ("shop", "172.19.0.2", "172.19.0.1", 0);
        assert_eq!(order(&[("a", "10.0.2.5", "", 0), own]), "SHOP cache, 2", "it leads outside by itself");
        assert_eq!(order(&[("b", "10.0.1.5", "", 0), ("a", "10.0.2.5", "", 0)]), "2, 1", "by name");
        assert_eq!(
            order(&[("a", "10.0.3.5", "", 0), ("b", "10.0.1.5", "", 0)]),
            "1, 3",
            "internal ones come last"
        );
        assert_eq!(
            order(&[("a", "10.0.1.5", "", 1), own]),
            "1, SHOP cache",
            "the user's priority comes first"
        );
    }

    #[test]
    fn containers_have_no_names_on_the_default_network() {
        let found =
            on(&[("bridge", "172.17.0.2", "", 0), ("shop", "172.19.0.2", "", 0), ("a", "10.0.1.5", "", 0)]);
        let names = names_on_engine_networks(&found, |ip| ip.to_string().starts_with("10."));
        let expected = ["db", "shop-db", "0123456789ab"].map(str::to_owned).to_vec();
        assert_eq!(names, BTreeMap::from([("SHOP".to_owned(), expected)]));
    }

    #[test]
    fn starting_container_has_its_name_and_short_id() {
        let (address, called) = given("festive_morse", "10.0.1.5/24").unwrap();
        assert_eq!((address.as_str(), called.name.as_str()), ("10.0.1.5", "festive_morse"));
        assert_eq!(called.aliases.iter().map(ToString::to_string).collect::<Vec<_>>(), ["0123456789ab"]);
        assert_eq!(given("web", ""), None);
    }

    #[test]
    fn names_with_dot_and_dash_stay_two_names() {
        let all = |name: &str| {
            let (_, ContainerNames { name, aliases, .. }) = given(name, "10.0.1.5/24").unwrap();
            [name].into_iter().chain(aliases).map(|name| name.to_string()).collect::<Vec<_>>()
        };
        let (dot, dash) = (all("db.prod"), all("db-prod"));
        assert!(dot.contains(&"db.prod".into()) && !dot.contains(&"db-prod".into()), "{dot:?}");
        assert!(dash.contains(&"db-prod".into()) && !dash.contains(&"db.prod".into()), "{dash:?}");
    }
}
