//! Everything that the name servers of one host answer from.
//!
//! The daemon and the standby each have a copy. It changes only through [`Directory::apply`], so the same changes keep both equal.

use super::zone_table::NetworkZone;
use super::{
    Answer, Caller, Callers, HostChange, HostNames, Kind, Order, ZoneChange, ZoneTable, answer,
    answer_searched,
};
use crate::resolv_conf::SearchFirst;
use alloc::boxed::Box;
use serde::{Deserialize, Serialize};
use swarm_model::{AvoidedNodes, EndpointId, NetworkId, NodeAssignment, SandboxId};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Directory {
    cluster: ZoneTable,
    /// The networks of this host alone, which are not in the assignment.
    local: ZoneTable,
    callers: Callers,
    avoided: AvoidedNodes,
    host: HostNames,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum DirectoryChange {
    Replace(Box<Directory>),
    ReplaceCluster(ZoneTable, Callers),
    Cluster(ZoneChange),
    Local(ZoneChange),
    Caller(SandboxId, Option<Caller>),
    Avoided(AvoidedNodes),
    Host(HostChange),
}

impl DirectoryChange {
    pub fn complete_assignment(assigned: &NodeAssignment) -> Self {
        let mut callers = Callers::default();
        for task in assigned.tasks.values() {
            callers.put(task);
        }
        Self::ReplaceCluster(ZoneTable::of(assigned), callers)
    }
}

/// The sandbox that a query comes from.
pub struct Questioner<'a> {
    pub sandbox: SandboxId,
    /// Set for a container of the Docker engine: the host's search domains, which apply until the container's own are known.
    pub engine_domains: Option<&'a SearchFirst>,
    /// See [`Order::turn`].
    pub turn: &'a dyn Fn(&str, Kind) -> u64,
}

impl Directory {
    pub fn apply(&mut self, change: DirectoryChange) {
        match change {
            DirectoryChange::Replace(directory) => *self = *directory,
            DirectoryChange::ReplaceCluster(zones, callers) => {
                self.cluster = zones;
                self.callers = callers;
            }
            DirectoryChange::Cluster(change) => self.cluster.apply(change),
            DirectoryChange::Local(change) => self.local.apply(change),
            DirectoryChange::Caller(sandbox, caller) => self.callers.set(sandbox, caller),
            DirectoryChange::Avoided(nodes) => self.avoided = nodes,
            DirectoryChange::Host(change) => self.host.apply(change),
        }
    }

    pub fn host(&self) -> &HostNames {
        &self.host
    }

    pub fn callers(&self) -> &Callers {
        &self.callers
    }

    pub fn local_endpoints(&self) -> impl Iterator<Item = EndpointId> {
        self.local.endpoints()
    }

    /// True if one of these networks leads to the external network.
    pub fn lead_outside(&self, networks: &[NetworkId]) -> bool {
        self.zones(networks).any(|network| !network.is_internal)
    }

    /// Looks up a name, in lower case and without the last dot. Also returns whether an unknown name may be forwarded.
    pub fn answer(&self, from: &Questioner<'_>, name: &str, kind: Kind) -> (Answer, bool) {
        let no_domains = SearchFirst::default();
        let domains = self.host.domains(from.sandbox).or(from.engine_domains).unwrap_or(&no_domains);
        let ask_cluster =
            |name: &str| answer_searched(name, domains, |name| self.answer_exact(from, name, kind));
        match self.host.podman_networks(from.sandbox) {
            Some(podman) => podman.answer(name, kind, ask_cluster),
            None => ask_cluster(name),
        }
    }

    fn answer_exact(&self, from: &Questioner<'_>, name: &str, kind: Kind) -> (Answer, bool) {
        let networks = self.host.networks_to_search(from.sandbox, name);
        let zones = self.zones(&networks).map(|network| &network.zone);
        let order = Order { turn: &|| (from.turn)(name, kind), avoided: &self.avoided };
        // A container may also be on a network of its engine. Only the forwarder can find that out.
        let may_forward = from.engine_domains.is_some() || self.lead_outside(&networks);
        (answer(zones, self.callers.get(&from.sandbox), name, kind, order), may_forward)
    }

    fn zones(&self, networks: &[NetworkId]) -> impl Iterator<Item = &NetworkZone> + Clone {
        networks.iter().filter_map(|id| self.cluster.get(id).or_else(|| self.local.get(id)))
    }
}
