//! What only this host knows about names: where each sandbox searches, and the names on the networks of Docker and Podman.
//!
//! A starting daemon takes this from the standby, because it needs some time to learn it again. That standby may be of another release, so a
//! new field needs a default.

use super::podman::{PodmanNetwork, PodmanNetworks};
use super::{ContainerNetworks, EngineNames, SearchedNetwork};
use crate::resolv_conf::SearchFirst;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use serde::{Deserialize, Serialize};
use swarm_model::{NetworkId, SandboxId};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct HostNames {
    sandboxes: BTreeMap<SandboxId, Search>,
    engine: EngineNames,
    podman: Vec<Arc<PodmanNetwork>>,
}

/// See [`SearchChange`] for the fields.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Search {
    networks: Vec<NetworkId>,
    engine_order: Vec<SearchedNetwork>,
    domains: Option<SearchFirst>,
    podman_container: Option<String>,
    copied_resolvers: Option<Vec<IpAddr>>,
    #[serde(default)]
    has_engine_egress: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum HostChange {
    Replace(HostNames),
    /// Keeps what is known about the sandbox already.
    AddSandbox(SandboxId),
    /// Ignored for a sandbox that was dropped.
    Search(SandboxId, SearchChange),
    DropSandbox(SandboxId),
    PutContainer(String, ContainerNetworks),
    DropContainer(String),
    PodmanNetworks(Vec<Arc<PodmanNetwork>>),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum SearchChange {
    /// The sandbox's networks, both cluster and local ones. Names are searched in this order.
    Networks(Vec<NetworkId>),
    /// The engine's search order for a container, including the engine's own networks.
    EngineOrder(Vec<SearchedNetwork>),
    /// From the `resolv.conf` of an engine's container.
    Domains(SearchFirst),
    /// Podman's ID of the container.
    PodmanContainer(String),
    /// The host's resolvers that Docker has copied for the container. The first report counts, because later ones may no longer know them.
    CopiedResolvers(Vec<IpAddr>),
    /// Whether Docker has connected the container to a network that is not internal.
    EngineEgress(bool),
}

impl HostNames {
    pub fn engine(&self) -> &EngineNames {
        &self.engine
    }

    pub fn sandboxes(&self) -> impl Iterator<Item = SandboxId> {
        self.sandboxes.keys().copied()
    }

    pub fn networks(&self, sandbox: SandboxId) -> &[NetworkId] {
        self.sandboxes.get(&sandbox).map_or(&[], |search| &search.networks)
    }

    pub fn podman_networks(&self, sandbox: SandboxId) -> Option<PodmanNetworks> {
        PodmanNetworks::of_container(self.sandboxes.get(&sandbox)?.podman_container.as_ref()?, &self.podman)
    }

    pub(super) fn domains(&self, sandbox: SandboxId) -> Option<&SearchFirst> {
        self.sandboxes.get(&sandbox)?.domains.as_ref()
    }

    pub(super) fn engine_order(&self, sandbox: SandboxId) -> &[SearchedNetwork] {
        self.sandboxes.get(&sandbox).map_or(&[], |search| &search.engine_order)
    }

    pub(super) fn copied_resolvers(&self, sandbox: SandboxId) -> Option<&[IpAddr]> {
        self.sandboxes.get(&sandbox)?.copied_resolvers.as_deref()
    }

    pub(super) fn has_engine_egress(&self, sandbox: SandboxId) -> bool {
        self.sandboxes.get(&sandbox).is_some_and(|search| search.has_engine_egress)
    }

    pub(super) fn networks_to_search(&self, sandbox: SandboxId, name: &str) -> Vec<NetworkId> {
        let Some(search) = self.sandboxes.get(&sandbox) else { return Vec::new() };
        self.engine.networks_to_search(name, &search.networks, &search.engine_order)
    }

    pub(super) fn apply(&mut self, change: HostChange) {
        match change {
            HostChange::Replace(names) => *self = names,
            HostChange::AddSandbox(id) => {
                self.sandboxes.entry(id).or_default();
            }
            HostChange::Search(id, change) => {
                if let Some(search) = self.sandboxes.get_mut(&id) {
                    search.apply(change);
                }
            }
            HostChange::DropSandbox(id) => drop(self.sandboxes.remove(&id)),
            HostChange::PutContainer(id, networks) => self.engine.set(&id, networks),
            HostChange::DropContainer(id) => self.engine.remove(&id),
            HostChange::PodmanNetworks(networks) => self.podman = networks,
        }
    }
}

impl Search {
    fn apply(&mut self, change: SearchChange) {
        match change {
            SearchChange::Networks(networks) => self.networks = networks,
            SearchChange::EngineOrder(order) => self.engine_order = order,
            SearchChange::Domains(domains) => self.domains = Some(domains),
            SearchChange::PodmanContainer(id) => self.podman_container = Some(id),
            SearchChange::CopiedResolvers(servers) => {
                self.copied_resolvers.get_or_insert(servers);
            }
            SearchChange::EngineEgress(has_egress) => self.has_engine_egress = has_egress,
        }
    }
}
