//! The names on a container engine's own networks. A container can be on them and on the cluster's networks.
//!
//! The first network that knows a name answers, in the engine's order. Otherwise a container's `db` could be that of another project, which
//! only shares a network of the cluster with it.

use crate::resolv_conf::without_domain;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{NetworkId, SandboxId};

/// One of a container's networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SearchedNetwork {
    OfCluster(NetworkId),
    OfEngine {
        /// The engine's id.
        id: String,
        #[serde(default)]
        name: String,
        /// Names that only this container knows there (`docker run --link`).
        links: Vec<String>,
    },
}

impl SearchedNetwork {
    /// Returns `db` for `db.shop`, if this is the engine's network `shop`.
    pub(super) fn without_engine_domain<'n>(&self, name: &'n str) -> Option<&'n str> {
        match self {
            Self::OfCluster(_) => None,
            Self::OfEngine { name: network, .. } => without_domain(name, &network.to_ascii_lowercase()),
        }
    }
}

/// What the engine has said about its running containers, by their ids.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct EngineNames(BTreeMap<String, ContainerNetworks>);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ContainerNetworks {
    /// `None` if the container is on no network of the cluster.
    pub sandbox: Option<SandboxId>,
    pub order: Vec<SearchedNetwork>,
    /// The container's own names on each network of the engine.
    pub names: BTreeMap<String, Vec<String>>,
}

impl EngineNames {
    pub(super) fn set(&mut self, container: &str, networks: ContainerNetworks) {
        self.0.insert(container.into(), networks);
    }

    /// The order in which a container's networks are searched; empty if the engine has not described it yet.
    pub fn order(&self, sandbox: SandboxId) -> Vec<SearchedNetwork> {
        let found = self.0.values().find(|container| container.sandbox == Some(sandbox));
        found.map(|container| container.order.clone()).unwrap_or_default()
    }

    pub(super) fn remove(&mut self, container: &str) {
        self.0.remove(container);
    }

    pub fn containers(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    fn has(&self, network: &SearchedNetwork, name: &str) -> bool {
        let SearchedNetwork::OfEngine { id, links, .. } = network else { return false };
        let names = self.0.values().filter_map(|container| container.names.get(id)).flatten();
        links.iter().chain(names).any(|known| known.eq_ignore_ascii_case(name))
    }

    /// True if one of the engine's networks in `order` has this name, which may be qualified with the network.
    pub(super) fn knows(&self, name: &str, order: &[SearchedNetwork]) -> bool {
        let forms = |network: &SearchedNetwork| [name].into_iter().chain(network.without_engine_domain(name));
        order.iter().any(|network| forms(network).any(|form| self.has(network, form)))
    }

    /// Which of the cluster's networks are searched for a name, in order: those before the first network of the engine that has it.
    /// `attached`: the container's networks of the cluster. `order`: all its networks, as far as the engine has described them.
    pub(super) fn networks_to_search(
        &self,
        name: &str,
        attached: &[NetworkId],
        order: &[SearchedNetwork],
    ) -> Vec<NetworkId> {
        let mut found: Vec<NetworkId> = Vec::with_capacity(attached.len());
        for network in order {
            match network {
                SearchedNetwork::OfCluster(id) if attached.contains(id) => found.push(*id),
                SearchedNetwork::OfEngine { .. } if self.has(network, name) => return found,
                SearchedNetwork::OfCluster(_) | SearchedNetwork::OfEngine { .. } => {}
            }
        }
        let undescribed = attached.iter().filter(|id| !found.contains(id)).copied().collect::<Vec<_>>();
        found.extend(undescribed);
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use alloc::vec;
    use swarm_model::Id;

    #[test]
    fn engine_answers_for_names_on_earlier_networks_of_its_own() {
        let [first, second, new] = [1, 2, 3].map(|n| Id::from_random([n; 16]));
        let of_engine = |id: &str, links: &[&str]| SearchedNetwork::OfEngine {
            id: id.into(),
            name: id.into(),
            links: links.iter().map(ToString::to_string).collect(),
        };
        let order = [
            SearchedNetwork::OfCluster(first),
            of_engine("shop", &["cache"]),
            SearchedNetwork::OfCluster(second),
            of_engine("last", &[]),
        ];
        let mut names = EngineNames::default();
        let on = |network: &str, name: &str| ContainerNetworks {
            names: BTreeMap::from([(network.into(), vec![name.into()])]),
            ..ContainerNetworks::default()
        };
        names.set("a", on("shop", "db"));
        names.set("b", on("last", "mail"));
        names.set("c", on("elsewhere", "web"));
        let searched = |name| names.networks_to_search(name, &[second, new, first], &order);
        assert_eq!(searched("db"), [first]);
        assert_eq!(searched("cache"), [first]);
        assert_eq!(searched("mail"), [first, second]);
        assert_eq!(searched("web"), [first, second, new]);
        names.remove("a");
        assert_eq!(names.networks_to_search("db", &[second, new, first], &order), [first, second, new]);
        assert_eq!(names.networks_to_search("db", &[second, first], &[]), [second, first]);
    }
}
