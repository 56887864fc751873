//! Indices over the tables, for fast lookups. They are never stored: `state` updates them, and rebuilds them from a snapshot.

use crate::mount_index::MountIndex;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use ipnet::IpNet;
use swarm_model::{
    DnsName, Endpoint, EndpointId, HostPort, MacAddr, Network, NetworkId, NodeId, Revision, SecretOrConfigId,
    SecretOrConfigKind, ServiceId, Slot, SlotId, Task, TaskId, Vni, Volume,
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Indices {
    pub network_names: BTreeMap<DnsName, NetworkId>,
    pub vnis: BTreeMap<Vni, NetworkId>,
    /// Each subnet by its first address. Subnets are disjoint, so an overlap check only needs to look at the neighbors in this
    /// order.
    pub subnets: BTreeMap<IpAddr, (IpNet, NetworkId)>,
    /// Networks that are assigned to every node.
    pub predefined: BTreeSet<NetworkId>,
    pub endpoint_names: BTreeMap<(NetworkId, DnsName), EndpointId>,
    pub addresses: BTreeMap<(NetworkId, IpAddr), EndpointId>,
    pub macs: BTreeMap<(NetworkId, MacAddr), EndpointId>,
    /// Which endpoints each node has on each network, sorted. No empty maps or lists. Most nodes have one endpoint on a network, so
    /// this is a `Vec`: a `BTreeSet` would allocate room for eleven.
    pub presence: BTreeMap<NetworkId, BTreeMap<NodeId, Vec<EndpointId>>>,
    /// The networks on which a node has endpoints. No empty sets.
    pub networks_of: BTreeMap<NodeId, BTreeSet<NetworkId>>,
    /// The endpoints that publish a port. No empty sets.
    pub ports: BTreeMap<HostPort, BTreeSet<EndpointId>>,
    /// The endpoints that have a policy. No empty sets.
    pub protected: BTreeMap<NetworkId, BTreeSet<EndpointId>>,
    /// The virtual IP of each alias that has one.
    pub virtuals: BTreeMap<(NetworkId, DnsName), SharedAddress>,
    pub virtual_ips: BTreeMap<(NetworkId, IpAddr), DnsName>,
    pub service_names: BTreeMap<DnsName, ServiceId>,
    /// The services that have HTTP routes.
    pub routed_services: BTreeSet<ServiceId>,
    pub mounts: MountIndex,
    /// The size of all specs that services keep.
    pub spec_bytes: usize,
    /// The tasks of each service, also of a service that has been removed. No empty sets.
    pub tasks_of: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    /// The tasks on each node. No empty sets.
    pub tasks_on: BTreeMap<NodeId, BTreeSet<TaskId>>,
    /// How many tasks run or will run on each node. No zeros.
    pub live_tasks: BTreeMap<NodeId, usize>,
    /// The tasks that wait for the nodes to acknowledge rules without them.
    pub handing_over: BTreeSet<TaskId>,
    /// The tasks in each slot. No empty sets.
    pub tasks_in: BTreeMap<(ServiceId, SlotId), BTreeSet<TaskId>>,
    /// The live tasks that may not start yet.
    pub held_tasks: BTreeSet<TaskId>,
    /// How many tasks and slots have each version of a service. No zeros.
    pub version_uses: BTreeMap<(ServiceId, Revision), usize>,
    /// For each volume on a node, the tasks that have been told to stop and may still use it. No empty sets.
    pub closing_volumes: BTreeMap<(NodeId, String), BTreeSet<TaskId>>,
    /// For each name of a volume, the services and slots that have a record of it. No empty maps or sets.
    pub volume_slots: BTreeMap<String, BTreeMap<DnsName, BTreeSet<u32>>>,
    pub file_names: BTreeMap<(SecretOrConfigKind, String), SecretOrConfigId>,
}

/// The virtual IP of an alias, and the endpoints that have the alias. Never without endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedAddress {
    pub ip: Ipv4Addr,
    pub endpoints: BTreeSet<EndpointId>,
}

/// Removes a value from one of the sets, and the set if it is empty then.
fn remove_from_set<K: Ord, V: Ord>(sets: &mut BTreeMap<K, BTreeSet<V>>, key: K, value: V) {
    if let Some(set) = sets.get_mut(&key) {
        set.remove(&value);
        if set.is_empty() {
            sets.remove(&key);
        }
    }
}

/// Decrements a count, and removes the count if it is zero then.
fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K) {
    if let Some(count) = counts.get_mut(&key) {
        *count = count.saturating_sub(1);
        if *count == 0 {
            counts.remove(&key);
        }
    }
}

/// The keys under which a task is in `closing_volumes`.
fn closing_volumes(task: &Task) -> impl Iterator<Item = (NodeId, String)> {
    let volumes: &[String] = if task.is_stopping() && !task.is_held { &task.volumes } else { &[] };
    volumes.iter().map(|name| (task.node, name.clone()))
}

impl Indices {
    pub fn add_task(&mut self, task: &Task) {
        self.tasks_of.entry(task.service).or_default().insert(task.id);
        self.tasks_on.entry(task.node).or_default().insert(task.id);
        if task.hands_over && !task.status.state.is_final() {
            self.handing_over.insert(task.id);
        }
        self.tasks_in.entry((task.service, task.slot_id())).or_default().insert(task.id);
        *self.version_uses.entry((task.service, task.version)).or_default() += 1;
        if task.is_live() {
            *self.live_tasks.entry(task.node).or_default() += 1;
            if task.is_held {
                self.held_tasks.insert(task.id);
            }
        }
        for key in closing_volumes(task) {
            self.closing_volumes.entry(key).or_default().insert(task.id);
        }
    }

    pub fn remove_task(&mut self, task: &Task) {
        remove_from_set(&mut self.tasks_of, task.service, task.id);
        remove_from_set(&mut self.tasks_on, task.node, task.id);
        self.handing_over.remove(&task.id);
        remove_from_set(&mut self.tasks_in, (task.service, task.slot_id()), task.id);
        count_down(&mut self.version_uses, (task.service, task.version));
        if task.is_live() {
            count_down(&mut self.live_tasks, task.node);
            self.held_tasks.remove(&task.id);
        }
        closing_volumes(task).for_each(|key| remove_from_set(&mut self.closing_volumes, key, task.id));
    }

    pub fn add_slot(&mut self, slot: &Slot) {
        *self.version_uses.entry((slot.service, slot.version)).or_default() += 1;
    }

    pub fn remove_slot(&mut self, slot: &Slot) {
        count_down(&mut self.version_uses, (slot.service, slot.version));
    }

    pub fn add_volume(&mut self, volume: &Volume) {
        let services = self.volume_slots.entry(volume.name.clone()).or_default();
        services.entry(volume.service.clone()).or_default().insert(volume.slot);
    }

    pub fn remove_volume(&mut self, volume: &Volume) {
        let Some(services) = self.volume_slots.get_mut(&volume.name) else { return };
        remove_from_set(services, volume.service.clone(), volume.slot);
        if services.is_empty() {
            self.volume_slots.remove(&volume.name);
        }
    }

    pub fn add_network(&mut self, network: &Network) {
        self.network_names.insert(network.name().clone(), network.id);
        self.vnis.insert(network.vni, network.id);
        for subnet in &network.subnets {
            self.subnets.insert(subnet.cidr.network(), (subnet.cidr, network.id));
        }
        if network.predefined {
            self.predefined.insert(network.id);
        }
    }

    pub fn remove_network(&mut self, network: &Network) {
        self.network_names.remove(network.name());
        self.vnis.remove(&network.vni);
        for subnet in &network.subnets {
            self.subnets.remove(&subnet.cidr.network());
        }
        self.predefined.remove(&network.id);
    }

    /// Adds an endpoint. Returns true if it is the node's first endpoint on that network.
    pub fn add(&mut self, endpoint: &Endpoint) -> bool {
        let Endpoint { id, network, node, .. } = *endpoint;
        self.endpoint_names.insert((network, endpoint.name.clone()), id);
        self.macs.insert((network, endpoint.mac), id);
        for ip in endpoint.ips() {
            self.addresses.insert((network, ip), id);
        }
        for port in &endpoint.ports {
            self.ports.entry(port.host_port()).or_default().insert(id);
        }
        if endpoint.policy().is_some() {
            self.protected.entry(network).or_default().insert(id);
        }
        for vip in &endpoint.virtuals {
            self.virtual_ips.insert((network, vip.ip.into()), vip.alias.clone());
            let entry = self.virtuals.entry((network, vip.alias.clone()));
            let shared = entry.or_insert_with(|| SharedAddress { ip: vip.ip, endpoints: BTreeSet::new() });
            shared.endpoints.insert(id);
        }
        let on_node = self.presence.entry(network).or_default().entry(node).or_default();
        if let Err(position) = on_node.binary_search(&id) {
            on_node.reserve_exact(1);
            on_node.insert(position, id);
        }
        self.networks_of.entry(node).or_default().insert(network)
    }

    /// Removes an endpoint. Returns true if it was the node's last endpoint on that network.
    pub fn remove(&mut self, endpoint: &Endpoint) -> bool {
        let Endpoint { id, network, node, .. } = *endpoint;
        self.endpoint_names.remove(&(network, endpoint.name.clone()));
        self.macs.remove(&(network, endpoint.mac));
        for ip in endpoint.ips() {
            self.addresses.remove(&(network, ip));
        }
        for port in endpoint.ports.iter().map(|port| port.host_port()) {
            remove_from_set(&mut self.ports, port, id);
        }
        remove_from_set(&mut self.protected, network, id);
        endpoint.virtuals.iter().for_each(|vip| self.remove_virtual(network, &vip.alias, id));
        let was_last = self.remove_presence(network, node, id);
        if was_last {
            remove_from_set(&mut self.networks_of, node, network);
        }
        was_last
    }

    fn remove_virtual(&mut self, network: NetworkId, alias: &DnsName, id: EndpointId) {
        let key = (network, alias.clone());
        let Some(shared) = self.virtuals.get_mut(&key) else { return };
        shared.endpoints.remove(&id);
        if shared.endpoints.is_empty() {
            let ip = shared.ip.into();
            self.virtuals.remove(&key);
            self.virtual_ips.remove(&(network, ip));
        }
    }

    /// The endpoint that has an address, as its own or as the virtual IP of an alias.
    pub fn holder(&self, network: NetworkId, ip: IpAddr) -> Option<EndpointId> {
        let of_alias = || {
            let alias = self.virtual_ips.get(&(network, ip))?;
            self.virtuals.get(&(network, alias.clone()))?.endpoints.first().copied()
        };
        self.addresses.get(&(network, ip)).copied().or_else(of_alias)
    }

    /// Returns true if it was the node's last endpoint on that network.
    fn remove_presence(&mut self, network: NetworkId, node: NodeId, id: EndpointId) -> bool {
        let Some(nodes) = self.presence.get_mut(&network) else { return false };
        let Some(on_node) = nodes.get_mut(&node) else { return false };
        if let Ok(position) = on_node.binary_search(&id) {
            on_node.remove(position);
        }
        if !on_node.is_empty() {
            return false;
        }
        nodes.remove(&node);
        if nodes.is_empty() {
            self.presence.remove(&network);
        }
        true
    }

    /// The subnet in use that overlaps `wanted`.
    pub fn overlapping(&self, wanted: &IpNet) -> Option<(IpNet, NetworkId)> {
        let (first, last) = (wanted.network(), wanted.broadcast());
        let inside = self.subnets.range(first..=last).next();
        let around = self.subnets.range(..first).next_back().filter(|(_, (net, _))| net.contains(&first));
        inside.or(around).map(|(_, found)| *found)
    }

    /// How many endpoints a node has on a network.
    pub fn count_on(&self, network: NetworkId, node: NodeId) -> usize {
        self.presence.get(&network).and_then(|nodes| nodes.get(&node)).map_or(0, Vec::len)
    }
}
