//! The zones of several networks. One endpoint's change costs the same on a small and on a large network.

use super::Zone;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};
use swarm_model::{
    DnsName, Endpoint, EndpointId, NetworkId, NetworkSpec, NodeAssignment, Readiness, ServiceId, StackService,
};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ZoneTable {
    networks: BTreeMap<NetworkId, NetworkZone>,
    /// The network whose zone has an endpoint's names.
    network_of: BTreeMap<EndpointId, NetworkId>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct NetworkZone {
    pub(super) zone: Zone,
    pub(super) is_internal: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ZoneChange {
    /// A network never changes after it was created, so an existing one is kept, with its endpoints.
    PutNetwork {
        id: NetworkId,
        name: DnsName,
        is_internal: bool,
        is_encrypted: bool,
    },
    /// Also forgets the endpoints on it. The next changes do not mention them, even if this host joins the network again.
    DropNetwork(NetworkId),
    DropEmptyNetworks,
    PutEndpoint(Box<Endpoint>),
    SetReadiness(EndpointId, Readiness),
    DropEndpoint(EndpointId),
    PutService(StackService),
    DropService(NetworkId, ServiceId),
}

impl ZoneChange {
    pub fn put_network(id: NetworkId, spec: &NetworkSpec, uses_esp: bool) -> Self {
        Self::PutNetwork { id, name: spec.name.clone(), is_internal: spec.internal, is_encrypted: uses_esp }
    }
}

impl ZoneTable {
    pub(super) fn of(assigned: &NodeAssignment) -> Self {
        let mut table = Self::default();
        for network in assigned.networks.values() {
            table.apply(ZoneChange::put_network(network.id, &network.spec, assigned.uses_esp(network)));
        }
        for endpoint in assigned.endpoints.values() {
            table.put_endpoint(endpoint);
        }
        for service in assigned.stack_services.values().flat_map(BTreeMap::values) {
            table.apply(ZoneChange::PutService(service.clone()));
        }
        table
    }

    pub(super) fn get(&self, id: &NetworkId) -> Option<&NetworkZone> {
        self.networks.get(id)
    }

    pub(super) fn endpoints(&self) -> impl Iterator<Item = EndpointId> {
        self.network_of.keys().copied()
    }

    pub(super) fn apply(&mut self, change: ZoneChange) {
        match change {
            ZoneChange::PutNetwork { id, name, is_internal, is_encrypted } => {
                let zone = Zone { is_encrypted, ..Zone::new(&name) };
                self.networks.entry(id).or_insert(NetworkZone { zone, is_internal });
            }
            ZoneChange::DropNetwork(id) => {
                self.networks.remove(&id);
                self.network_of.retain(|_, network| *network != id);
            }
            ZoneChange::DropEmptyNetworks => self.networks.retain(|_, network| !network.zone.is_empty()),
            ZoneChange::PutEndpoint(endpoint) => self.put_endpoint(&endpoint),
            ZoneChange::SetReadiness(id, readiness) => {
                if let Some(zone) = self.zone_with(id) {
                    zone.set_readiness(id, readiness);
                }
            }
            ZoneChange::DropEndpoint(id) => self.drop_endpoint(id),
            ZoneChange::PutService(service) => {
                if let Some(zone) = self.zone(service.network) {
                    zone.put_service(&service);
                }
            }
            ZoneChange::DropService(network, id) => {
                if let Some(zone) = self.zone(network) {
                    zone.drop_service(id);
                }
            }
        }
    }

    fn put_endpoint(&mut self, endpoint: &Endpoint) {
        // It may have moved to another network.
        self.drop_endpoint(endpoint.id);
        if let Some(zone) = self.zone(endpoint.network) {
            zone.put(endpoint);
            self.network_of.insert(endpoint.id, endpoint.network);
        }
    }

    fn drop_endpoint(&mut self, id: EndpointId) {
        if let Some(zone) = self.zone_with(id) {
            zone.drop_endpoint(id);
        }
        self.network_of.remove(&id);
    }

    fn zone(&mut self, id: NetworkId) -> Option<&mut Zone> {
        self.networks.get_mut(&id).map(|network| &mut network.zone)
    }

    fn zone_with(&mut self, endpoint: EndpointId) -> Option<&mut Zone> {
        self.zone(*self.network_of.get(&endpoint)?)
    }
}
