//! Enters the names of this node's networks into the directory, each as soon as its endpoint can be reached.

use crate::served::SharedDirectory;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use swarm_model::{
    Change, Endpoint, EndpointId, LocalNetwork, NetworkId, NodeAssignment, Revision, SandboxId,
};
use swarm_overlay::dns::{DirectoryChange, ZoneChange};

/// Endpoints that are assigned but may not be reachable yet. Their names are answered once the kernel has their entries, so that the
/// first packet to them arrives.
type Unrevealed = VecDeque<(Revision, Endpoint)>;

#[derive(Default)]
pub(crate) struct Zones {
    pub(crate) directory: Arc<SharedDirectory>,
    /// Locked until the directory has the changes, which keeps them in order.
    unrevealed: Mutex<Unrevealed>,
}

impl Zones {
    /// Replaces everything by a complete assignment.
    pub(crate) fn reset(&self, assigned: &NodeAssignment) {
        let mut unrevealed = self.unrevealed.lock();
        unrevealed.clear();
        self.directory.change([DirectoryChange::complete_assignment(assigned)]);
    }

    /// Applies the changes that have led to `assigned`. New names are answered only after [`Zones::reveal`].
    /// Removed names are no longer answered.
    pub(crate) fn follow(&self, assigned: &NodeAssignment, changes: &[Change]) {
        let mut unrevealed = self.unrevealed.lock();
        let mut due = Vec::new();
        for change in changes {
            due.extend(self.translate(change, assigned, &mut unrevealed));
        }
        self.directory.change(due);
    }

    /// Returns the part of a change that counts at once, and notes the rest in `unrevealed`.
    fn translate(
        &self,
        change: &Change,
        assigned: &NodeAssignment,
        unrevealed: &mut Unrevealed,
    ) -> Option<DirectoryChange> {
        let of_zone = match change {
            Change::PutNetwork(network) => {
                ZoneChange::put_network(network.id, &network.spec, assigned.uses_esp(network))
            }
            Change::DropNetwork(id) => {
                unrevealed.retain(|(_, endpoint)| endpoint.network != *id);
                ZoneChange::DropNetwork(*id)
            }
            Change::PutEndpoint(endpoint) => {
                unrevealed.push_back((assigned.revision, endpoint.clone()));
                // If the endpoint's names are answered already, it can be reached. So its readiness counts at once.
                ZoneChange::SetReadiness(endpoint.id, endpoint.readiness)
            }
            Change::DropEndpoint(id) => {
                unrevealed.retain(|(_, endpoint)| endpoint.id != *id);
                ZoneChange::DropEndpoint(*id)
            }
            Change::PutStackService(service) => ZoneChange::PutService(service.clone()),
            Change::DropStackService(network, id) => ZoneChange::DropService(*network, *id),
            Change::PutTask(task) => {
                let caller = self.directory.read().callers().caller_for(task);
                return Some(DirectoryChange::Caller(task.id.sandbox(), caller));
            }
            Change::DropTask(id) => return Some(DirectoryChange::Caller(id.sandbox(), None)),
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
            | Change::Edge(_) => return None,
        };
        Some(DirectoryChange::Cluster(of_zone))
    }

    /// Begins to answer the names of endpoints assigned up to this revision, because the kernel has their entries.
    pub(crate) fn reveal(&self, revision: Revision) {
        let mut unrevealed = self.unrevealed.lock();
        let count = unrevealed.iter().take_while(|(since, _)| *since <= revision).count();
        self.directory.change(unrevealed.drain(..count).map(revealed));
    }

    /// Begins to answer this sandbox's own names, because the kernel has all entries for the sandbox. They need not wait until other
    /// endpoints can be reached.
    pub(crate) fn reveal_own(&self, sandbox: SandboxId) {
        let mut unrevealed = self.unrevealed.lock();
        let (own, others): (Unrevealed, Unrevealed) =
            unrevealed.drain(..).partition(|(_, endpoint)| endpoint.sandbox == sandbox);
        *unrevealed = others;
        self.directory.change(own.into_iter().map(revealed));
    }

    /// True if one of these networks leads to the external network.
    pub(crate) fn lead_outside(&self, networks: &[NetworkId]) -> bool {
        self.directory.read().lead_outside(networks)
    }

    /// Begins to answer the names of an endpoint on a local network. Call it once the endpoint can be reached.
    pub(crate) fn put_local(&self, network: &LocalNetwork, endpoint: &Endpoint) {
        let changes = [
            ZoneChange::put_network(network.id, &network.spec, false),
            ZoneChange::PutEndpoint(Box::new(endpoint.clone())),
        ];
        self.directory.change(changes.map(DirectoryChange::Local));
    }

    /// Keeps only these endpoints on the host's local networks, and removes networks that have no endpoint left.
    pub(crate) fn keep_own(&self, endpoints: &BTreeMap<EndpointId, Endpoint>) {
        let gone: Vec<EndpointId> =
            self.directory.read().local_endpoints().filter(|id| !endpoints.contains_key(id)).collect();
        if !gone.is_empty() {
            let changes =
                gone.into_iter().map(ZoneChange::DropEndpoint).chain([ZoneChange::DropEmptyNetworks]);
            self.directory.change(changes.map(DirectoryChange::Local));
        }
    }
}

fn revealed((_, endpoint): (Revision, Endpoint)) -> DirectoryChange {
    DirectoryChange::Cluster(ZoneChange::PutEndpoint(Box::new(endpoint)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{Driver, Id, Network, NetworkSpec, Readiness, Vni, mac_for_ip};
    use swarm_overlay::dns::{Answer, HostChange, Kind, Questioner, SearchChange};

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
            is_fallback: false,
        }
    }

    fn ask(zones: &Zones, name: &str) -> Vec<String> {
        let sandbox = Id::from_random([9; 16]);
        zones.directory.change_host(HostChange::AddSandbox(sandbox));
        zones.directory.change_host(HostChange::Search(sandbox, SearchChange::Networks(vec![network().id])));
        let from = Questioner { sandbox, engine_domains: None, turn: &|_, _| 0 };
        match zones.directory.read().answer(&from, name, Kind::A).0 {
            Answer::Addresses(all) => all.iter().map(ToString::to_string).collect(),
            _ => Vec::new(),
        }
    }

    /// The managers do not tell this host of an endpoint that is released while this host is not on the network.
    fn at(revision: Revision) -> NodeAssignment {
        NodeAssignment { revision, ..NodeAssignment::default() }
    }

    #[test]
    fn name_is_forgotten_with_its_network() {
        let zones = Zones::default();
        let join = || [Change::PutNetwork(network()), Change::PutEndpoint(endpoint(5, Readiness::Ready))];
        zones.follow(&at(1), &join());
        zones.follow(&at(2), &[Change::DropNetwork(network().id)]);
        zones.follow(&at(3), &join()[..1]);
        zones.reveal(3);
        assert_eq!(ask(&zones, "e5"), Vec::<String>::new(), "it was not revealed when the network was left");
        zones.follow(&at(4), &join());
        zones.reveal(4);
        assert_eq!(ask(&zones, "e5"), ["10.0.1.5"]);
        zones.follow(&at(5), &[Change::DropNetwork(network().id), Change::PutNetwork(network())]);
        zones.reveal(5);
        assert_eq!(ask(&zones, "e5"), Vec::<String>::new());
    }

    #[test]
    fn readiness_counts_before_the_kernel_has_the_revision() {
        let zones = Zones::default();
        let put = |number, readiness| Change::PutEndpoint(endpoint(number, readiness));
        let network = Change::PutNetwork(network());
        zones.follow(&at(1), &[network, put(5, Readiness::Ready), put(6, Readiness::Ready)]);
        zones.reveal(1);
        zones.follow(&at(2), &[put(5, Readiness::Stopping)]);
        assert_eq!(ask(&zones, "all"), ["10.0.1.6"]);
        zones.reveal(2);
        assert_eq!(ask(&zones, "all"), ["10.0.1.6"]);
        zones.follow(&at(3), &[put(5, Readiness::Ready)]);
        assert_eq!(ask(&zones, "all").len(), 2);
    }
}
