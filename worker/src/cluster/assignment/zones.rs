//! Keeps the DNS zones of all networks of this node.

use parking_lot::RwLock;
use std::collections::{BTreeMap, HashMap, VecDeque};
use swarm_model::{
    Change, Endpoint, EndpointId, LocalNetwork, NetworkId, NetworkSpec, NodeAssignment, Revision, SandboxId,
    ServiceId, StackService,
};
use swarm_overlay::dns::{Answer, Callers, Kind, Order, Zone, answer};

/// Follows the assignment change by change. One endpoint's change costs the same on a small and on a large network.
#[derive(Default)]
pub(crate) struct Zones {
    table: RwLock<Table>,
    /// Names on networks of this host alone, which are not in the assignment.
    local: RwLock<Table>,
}

#[derive(Default)]
struct Table {
    networks: HashMap<NetworkId, NetworkZone>,
    /// The network whose zone has an endpoint's names. They are removed from that zone when the endpoint is removed or moves to another network.
    network_of: HashMap<EndpointId, NetworkId>,
    /// Endpoints that are assigned but may not be reachable yet. Their names are answered once the kernel has their entries, so that the
    /// first packet to them arrives.
    unrevealed: VecDeque<(Revision, Endpoint)>,
    callers: Callers,
}

struct NetworkZone {
    zone: Zone,
    internal: bool,
}

impl Zones {
    /// Replaces everything by a complete assignment.
    pub(crate) fn reset(&self, assigned: &NodeAssignment) {
        let mut table = Table::default();
        assigned.networks.values().for_each(|network| table.put_network(network.id, &network.spec));
        assigned.endpoints.values().for_each(|endpoint| table.put(endpoint));
        assigned
            .stack_services
            .values()
            .flat_map(BTreeMap::values)
            .for_each(|service| table.put_service(service));
        assigned.tasks.values().for_each(|task| table.callers.put(task));
        *self.table.write() = table;
    }

    /// Applies changes. New names are answered only after [`Zones::reveal`]. Removed names are no longer answered.
    pub(crate) fn follow(&self, revision: Revision, changes: &[Change]) {
        let mut table = self.table.write();
        for change in changes {
            match change {
                Change::PutNetwork(network) => table.put_network(network.id, &network.spec),
                Change::DropNetwork(id) => table.drop_network(*id),
                Change::PutEndpoint(endpoint) => {
                    // If the endpoint's names are answered already, it can be reached. So its readiness counts at once.
                    table.set_readiness(endpoint);
                    table.unrevealed.push_back((revision, endpoint.clone()));
                }
                Change::DropEndpoint(id) => {
                    table.unrevealed.retain(|(_, endpoint)| endpoint.id != *id);
                    table.drop_endpoint(*id);
                }
                Change::PutStackService(service) => table.put_service(service),
                Change::DropStackService(network, id) => table.drop_service(*network, *id),
                Change::PutTask(task) => table.callers.put(task),
                Change::DropTask(id) => table.callers.drop_task(*id),
                Change::PutPeer(_)
                | Change::DropPeer(_)
                | Change::Managers(_)
                | Change::Settings(_)
                | Change::Role(_)
                | Change::PutMember(_)
                | Change::DropMember(_)
                | Change::PutPair(_)
                | Change::DropPair(_)
                | Change::PutRetired(_)
                | Change::DropRetired(..)
                | Change::Edge(_) => {}
            }
        }
    }

    /// Begins to answer the names of endpoints assigned up to this revision, because the kernel has their entries.
    pub(crate) fn reveal(&self, revision: Revision) {
        let mut table = self.table.write();
        while table.unrevealed.front().is_some_and(|(since, _)| *since <= revision) {
            if let Some((_, endpoint)) = table.unrevealed.pop_front() {
                table.put(&endpoint);
            }
        }
    }

    /// Begins to answer this sandbox's own names, because the kernel has all entries for the sandbox. They need not wait until other
    /// endpoints can be reached.
    pub(crate) fn reveal_own(&self, sandbox: SandboxId) {
        let mut table = self.table.write();
        let (own, others): (VecDeque<_>, VecDeque<_>) =
            table.unrevealed.drain(..).partition(|(_, endpoint)| endpoint.sandbox == sandbox);
        table.unrevealed = others;
        own.iter().for_each(|(_, endpoint)| table.put(endpoint));
    }

    /// Looks up a name on a sandbox's networks. Also returns whether an unknown name may be forwarded: only if one of
    /// them leads to the external network.
    pub(crate) fn ask(
        &self,
        (sandbox, networks): (SandboxId, &[NetworkId]),
        name: &str,
        kind: Kind,
        order: Order<'_>,
    ) -> (Answer, bool) {
        let (table, local) = (self.table.read(), self.local.read());
        let zones =
            || networks.iter().filter_map(|id| table.networks.get(id).or_else(|| local.networks.get(id)));
        let has_egress = zones().any(|network| !network.internal);
        let caller = table.callers.get(&sandbox);
        (answer(zones().map(|network| &network.zone), caller, name, kind, order), has_egress)
    }

    /// True if one of these networks leads to the external network.
    pub(crate) fn lead_outside(&self, networks: &[NetworkId]) -> bool {
        let (table, local) = (self.table.read(), self.local.read());
        let mut zones =
            networks.iter().filter_map(|id| table.networks.get(id).or_else(|| local.networks.get(id)));
        zones.any(|network| !network.internal)
    }

    /// Begins to answer the names of an endpoint on a local network. Call it once the endpoint can be reached.
    pub(crate) fn put_local(&self, network: &LocalNetwork, endpoint: &Endpoint) {
        let mut local = self.local.write();
        local.put_network(network.id, &network.spec);
        local.put(endpoint);
    }

    /// Keeps only these endpoints on the host's local networks, and removes networks that have no endpoint left.
    pub(crate) fn keep_own(&self, endpoints: &BTreeMap<EndpointId, Endpoint>) {
        let gone: Vec<EndpointId> =
            self.local.read().network_of.keys().filter(|id| !endpoints.contains_key(id)).copied().collect();
        if gone.is_empty() {
            return;
        }
        let mut local = self.local.write();
        gone.into_iter().for_each(|id| local.drop_endpoint(id));
        local.networks.retain(|_, network| !network.zone.is_empty());
    }
}

impl Table {
    fn put_network(&mut self, id: NetworkId, spec: &NetworkSpec) {
        // A network never changes after it was created. So an existing one is kept, with its endpoints.
        self.networks
            .entry(id)
            .or_insert_with(|| NetworkZone { zone: Zone::new(&spec.name), internal: spec.internal });
    }

    fn put(&mut self, endpoint: &Endpoint) {
        if self.network_of.get(&endpoint.id).is_some_and(|network| *network != endpoint.network) {
            self.drop_endpoint(endpoint.id);
        }
        if let Some(network) = self.networks.get_mut(&endpoint.network) {
            network.zone.put(endpoint);
            self.network_of.insert(endpoint.id, endpoint.network);
        }
    }

    fn put_service(&mut self, service: &StackService) {
        if let Some(network) = self.networks.get_mut(&service.network) {
            network.zone.put_service(service);
        }
    }

    fn drop_service(&mut self, network: NetworkId, id: ServiceId) {
        if let Some(network) = self.networks.get_mut(&network) {
            network.zone.drop_service(id);
        }
    }

    /// Also forgets the endpoints on it. The next changes do not mention them, even if this host joins the network again.
    fn drop_network(&mut self, id: NetworkId) {
        self.networks.remove(&id);
        self.network_of.retain(|_, network| *network != id);
        self.unrevealed.retain(|(_, endpoint)| endpoint.network != id);
    }

    fn set_readiness(&mut self, endpoint: &Endpoint) {
        if let Some(network) = self.networks.get_mut(&endpoint.network) {
            network.zone.set_readiness(endpoint.id, endpoint.readiness);
        }
    }

    fn drop_endpoint(&mut self, id: EndpointId) {
        let network = self.network_of.remove(&id);
        if let Some(network) = network.and_then(|network| self.networks.get_mut(&network)) {
            network.zone.drop_endpoint(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{Driver, Id, Network, Readiness, Vni, mac_for_ip};

    fn network() -> Network {
        let spec = NetworkSpec::new("n".parse().unwrap(), Driver::Overlay);
        let vni = Vni::new(4096).unwrap();
        Network {
            id: Id::from_random([1; 16]),
            spec,
            vni,
            subnets: Vec::new(),
            predefined: false,
            stack: None,
            created_ms: 0,
        }
    }

    fn endpoint(number: u8, readiness: Readiness) -> Endpoint {
        let ip = std::net::IpAddr::from([10, 0, 1, number]);
        Endpoint {
            id: Id::from_random([number; 16]),
            network: network().id,
            node: Id::from_random([number; 16]),
            sandbox: Id::from_random([number; 16]),
            name: format!("e{number}").parse().unwrap(),
            aliases: vec!["all".parse().unwrap()],
            addresses: vec![format!("{ip}/24").parse().unwrap()],
            mac: mac_for_ip(ip),
            created_ms: 0,
            ports: Vec::new(),
            virtuals: Vec::new(),
            readiness,
            labels: None,
            is_ipv6_disabled: false,
            route_target: None,
        }
    }

    fn ask(zones: &Zones, name: &str) -> Vec<String> {
        let order = Order { turn: &|| 0, last: &|_| false };
        match zones.ask((Id::from_random([9; 16]), &[network().id]), name, Kind::A, order).0 {
            Answer::Addresses(all) => all.iter().map(ToString::to_string).collect(),
            _ => Vec::new(),
        }
    }

    /// The managers do not tell this host of an endpoint that is released while this host is not on the network.
    #[test]
    fn name_is_forgotten_with_its_network() {
        let zones = Zones::default();
        let join = || [Change::PutNetwork(network()), Change::PutEndpoint(endpoint(5, Readiness::Ready))];
        zones.follow(1, &join());
        zones.follow(2, &[Change::DropNetwork(network().id)]);
        zones.follow(3, &join()[..1]);
        zones.reveal(3);
        assert_eq!(ask(&zones, "e5"), Vec::<String>::new(), "it was not revealed when the network was left");
        zones.follow(4, &join());
        zones.reveal(4);
        assert_eq!(ask(&zones, "e5"), ["10.0.1.5"]);
        zones.follow(5, &[Change::DropNetwork(network().id), Change::PutNetwork(network())]);
        zones.reveal(5);
        assert_eq!(ask(&zones, "e5"), Vec::<String>::new());
    }

    #[test]
    fn readiness_counts_before_the_kernel_has_the_revision() {
        let zones = Zones::default();
        let put = |number, readiness| Change::PutEndpoint(endpoint(number, readiness));
        let network = Change::PutNetwork(network());
        zones.follow(1, &[network, put(5, Readiness::Ready), put(6, Readiness::Ready)]);
        zones.reveal(1);
        zones.follow(2, &[put(5, Readiness::Stopping)]);
        assert_eq!(ask(&zones, "all"), ["10.0.1.6"]);
        zones.reveal(2);
        assert_eq!(ask(&zones, "all"), ["10.0.1.6"]);
        zones.follow(3, &[put(5, Readiness::Ready)]);
        assert_eq!(ask(&zones, "all").len(), 2);
    }
}
