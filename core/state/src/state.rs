//! The state: the tables and their indices, kept consistent. Nodes, networks and endpoints are added and removed only by functions
//! here. Whether a change is allowed is decided in `apply`.

use crate::Event;
use crate::indices::Indices;
use crate::limits::REST_MS;
use crate::pool::{FreeAddress, KeptAddress, Leases};
use crate::size;
use crate::tables::rows::Row;
use crate::tables::{EndpointRow, Tables, VolumeKey};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use swarm_model::{
    DATA_PATH_LEVEL, EdgeAssignment, Endpoint, EndpointId, Member, Network, NetworkId, Node, NodeId,
    NodeState, PathTarget, REACHABILITY_LEVEL, READINESS_LEVEL, Readiness, Revision, SecretOrConfig,
    SecretOrConfigId, Service, ServiceId, Slot, SlotId, Task, TaskId, VirtualAddress, Volume,
};

/// The replicated state. `clone` and `snapshot` copy pointers to rows, not rows.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct State {
    pub(crate) tables: Tables,
    pub(crate) indices: Indices,
    /// Derived from the tables, like the indices.
    pub(crate) edge: Option<Arc<EdgeAssignment>>,
}

// Never print the tables: they contain the CA's key.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("applied", &self.tables.applied)
            .field("nodes", &self.tables.nodes.len())
            .field("networks", &self.tables.networks.len())
            .field("endpoints", &self.tables.endpoints.len())
            .finish_non_exhaustive()
    }
}

impl State {
    pub(crate) fn from_tables(tables: Tables) -> Self {
        let indices = tables.build_indices();
        let mut state = Self { tables, indices, edge: None };
        state.edge = state.derive_edge();
        state
    }

    /// Replaces a node's record and adds events for what has changed.
    pub(crate) fn put_node(&mut self, node: Node, events: &mut Vec<Event>) {
        let id = node.id;
        let before = self.tables.nodes.get(&id);
        let peer_changed = before.is_some_and(|old| {
            old.hostname != node.hostname
                || self.vtep(old) != self.vtep(&node)
                || old.is_vacated() != node.is_vacated()
                || old.is_absent() != node.is_absent()
                || (old.features >= DATA_PATH_LEVEL) != (node.features >= DATA_PATH_LEVEL)
        });
        let incarnation_changed = before.is_some_and(|old| old.incarnation != node.incarnation);
        let managers_changed = before.and_then(|old| old.manager.as_ref()) != node.manager.as_ref();
        let role_changed = before.is_none_or(|old| old.role != node.role);
        let member_changed = before.and_then(|old| self.member(old)) != self.member(&node);
        let edge_changed = self.edge.is_some()
            && before.and_then(|old| self.edge_checks_logins(old)) != self.edge_checks_logins(&node);
        self.tables.nodes.insert(id, Arc::new(node));
        events.push(Event::NodeChanged(id));
        if edge_changed {
            events.push(Event::EdgeNodeChanged(id));
        }
        if role_changed {
            events.push(Event::RoleChanged(id));
        }
        if peer_changed {
            events.push(Event::PeerChanged(id));
        }
        if incarnation_changed {
            events.push(Event::IncarnationChanged(id));
        }
        if managers_changed {
            events.push(Event::ManagersChanged);
        }
        if member_changed {
            events.push(Event::MemberChanged(id));
        }
    }

    /// Removes a node with its endpoints and its session. The node must not be a member of Raft.
    pub(crate) fn remove_node(&mut self, id: NodeId, events: &mut Vec<Event>) {
        for endpoint in self.endpoint_ids_of_node(&id) {
            self.remove_endpoint(endpoint, events);
        }
        self.remove_tasks_on(id, events);
        self.tables.sessions.remove(&id);
        let was_member = self.tables.nodes.remove(&id).is_some_and(|node| self.member(&node).is_some());
        events.push(Event::NodeRemoved(id));
        if was_member {
            events.push(Event::MemberChanged(id));
        }
    }

    pub(crate) fn insert_network(&mut self, network: Network, events: &mut Vec<Event>) -> Arc<Network> {
        let network = Arc::new(network);
        self.indices.add_network(&network);
        self.tables.leases.insert(network.id, Arc::new(Leases::for_network(&network)));
        self.tables.networks.insert(network.id, Arc::clone(&network));
        events.push(Event::NetworkCreated(network.id));
        network
    }

    /// Replaces a network's record by one with more subnets.
    pub(crate) fn grow_network(&mut self, network: Network, events: &mut Vec<Event>) {
        let network = Arc::new(network);
        self.indices.add_network(&network);
        if let Some(leases) = self.tables.leases.get_mut(&network.id) {
            Arc::make_mut(leases).last.resize(network.subnets.len(), None);
        }
        events.push(Event::NetworkGrown(network.id));
        self.tables.networks.insert(network.id, network);
    }

    /// The network must have no endpoints.
    pub(crate) fn remove_network(&mut self, id: NetworkId, events: &mut Vec<Event>) {
        if let Some(network) = self.tables.networks.remove(&id) {
            self.indices.remove_network(&network);
            self.tables.leases.remove(&id);
            self.tables.closing_networks.remove(&id);
            events.push(Event::NetworkRemoved { network: id, was_predefined: network.predefined });
        }
    }

    /// The next searches on that network begin after the addresses found.
    pub(crate) fn move_cursors(&mut self, network: NetworkId, found: &[FreeAddress]) {
        if let Some(leases) = self.tables.leases.get_mut(&network) {
            let leases = Arc::make_mut(leases);
            found.iter().for_each(|free| leases.move_cursor(free.subnet, free.address.addr()));
        }
    }

    fn take_address(&mut self, network: NetworkId, ip: IpAddr, events: &mut Vec<Event>) {
        self.end_retirement(network, ip, events);
        if let Some(leases) = self.tables.leases.get_mut(&network) {
            Arc::make_mut(leases).take(ip, self.tables.clock.ms);
        }
    }

    pub(crate) fn insert_endpoint(&mut self, endpoint: Arc<Endpoint>, events: &mut Vec<Event>) {
        let (id, network, node) = (endpoint.id, endpoint.network, endpoint.node);
        let virtuals = endpoint.virtuals.iter().map(|vip| vip.ip.into());
        endpoint.ips().chain(virtuals).for_each(|ip| self.take_address(network, ip, events));
        let is_first_on_network = self.indices.add(&endpoint);
        let row = EndpointRow { endpoint, revision: self.tables.applied };
        self.tables.endpoints.insert(id, Arc::new(row));
        events.push(Event::EndpointCreated { endpoint: id, network, node });
        if is_first_on_network {
            events.push(Event::PresenceChanged { network, node });
        }
    }

    /// Gives an endpoint other names. Besides the names, only its sandbox, its labels, its IPv6 setting and its virtual IPs may have changed.
    pub(crate) fn rename_endpoint(&mut self, endpoint: Arc<Endpoint>, events: &mut Vec<Event>) {
        let (id, network, node) = (endpoint.id, endpoint.network, endpoint.node);
        let Some(before) = self.tables.endpoints.get(&id).map(|row| Arc::clone(&row.endpoint)) else {
            return;
        };
        self.indices.remove(&before);
        self.indices.add(&endpoint);
        endpoint.virtuals.iter().for_each(|vip| self.take_address(network, vip.ip.into(), events));
        self.free_virtuals(&before);
        let row = EndpointRow { endpoint, revision: self.tables.applied };
        self.tables.endpoints.insert(id, Arc::new(row));
        events.push(Event::EndpointNamed { endpoint: id, network, node });
    }

    pub(crate) fn set_readiness(&mut self, id: EndpointId, readiness: Readiness, events: &mut Vec<Event>) {
        let Some(row) = self.tables.endpoints.get_mut(&id) else { return };
        let EndpointRow { endpoint, .. } = Arc::make_mut(row);
        let (network, node) = (endpoint.network, endpoint.node);
        Arc::make_mut(endpoint).readiness = readiness;
        events.push(Event::EndpointReadinessChanged { endpoint: id, network, node });
    }

    pub(crate) fn set_ipv6_disabled(
        &mut self,
        id: EndpointId,
        is_ipv6_disabled: bool,
        events: &mut Vec<Event>,
    ) {
        let Some(row) = self.tables.endpoints.get(&id) else { return };
        let endpoint = Endpoint { is_ipv6_disabled, ..Endpoint::clone(&row.endpoint) };
        self.rename_endpoint(Arc::new(endpoint), events);
    }

    /// Removes an endpoint. Its addresses begin to rest.
    pub(crate) fn remove_endpoint(&mut self, id: EndpointId, events: &mut Vec<Event>) {
        let Some(row) = self.tables.endpoints.remove(&id) else { return };
        let endpoint = &row.endpoint;
        let (network, node) = (endpoint.network, endpoint.node);
        let last = self.indices.remove(endpoint);
        if let Some(leases) = self.tables.leases.get_mut(&network) {
            let (leases, now_ms) = (Arc::make_mut(leases), self.tables.clock.ms);
            endpoint.ips().for_each(|ip| leases.rest(ip, now_ms, now_ms.saturating_add(REST_MS)));
        }
        self.free_virtuals(endpoint);
        self.retire_released(endpoint, events);
        events.push(Event::EndpointReleased { endpoint: id, network, node });
        if last {
            events.push(Event::PresenceChanged { network, node });
        }
    }
}

impl State {
    pub(crate) fn put_service(&mut self, service: Service, events: &mut Vec<Event>) {
        events.push(Event::ServiceChanged(service.id));
        events.extend(self.stack_events(self.service(&service.id), Some(&service)));
        self.indices.service_names.insert(service.spec.name.clone(), service.id);
        self.indices.mounts.replace(self.tables.services.get(&service.id).map(|before| &**before), &service);
        self.indices.spec_bytes += size::of_versions(&service);
        if service.is_routed() {
            self.indices.routed_services.insert(service.id);
        } else {
            self.indices.routed_services.remove(&service.id);
        }
        let (id, labels) = (service.id, self.labels_of_tasks(&service));
        let Some(before) = self.tables.services.insert(id, Arc::new(service)) else { return };
        self.indices.spec_bytes -= size::of_versions(&before);
        if self.labels_of_tasks(&before) != labels {
            self.label_tasks(id, events);
        }
    }

    /// Removes a service. Its tasks stay.
    pub(crate) fn remove_service(&mut self, id: ServiceId, events: &mut Vec<Event>) {
        if let Some(service) = self.tables.services.remove(&id) {
            self.indices.service_names.remove(&service.spec.name);
            self.indices.routed_services.remove(&id);
            self.indices.mounts.remove(&service);
            self.indices.spec_bytes -= size::of_versions(&service);
            events.push(Event::ServiceChanged(id));
            events.extend(self.stack_events(Some(&service), None));
        }
    }

    /// Adds a secret or config, or replaces its record. Its kind and name do not change.
    pub(crate) fn put_secret_or_config(&mut self, file: SecretOrConfig, events: &mut Vec<Event>) {
        events.push(Event::FileChanged(file.id));
        self.indices.file_names.insert((file.kind, file.name.clone()), file.id);
        self.tables.files.insert(file.id, Arc::new(file));
    }

    pub(crate) fn remove_file(&mut self, id: SecretOrConfigId, events: &mut Vec<Event>) {
        if let Some(file) = self.tables.files.remove(&id) {
            self.indices.file_names.remove(&(file.kind, file.name.clone()));
            events.push(Event::FileChanged(id));
        }
    }

    /// Removes the specs and container records of a service's earlier versions that no task or slot uses.
    pub(crate) fn forget_unused_versions(&mut self, id: ServiceId) {
        let keeps_stable_version = self.has_data_rules();
        let Some(service) = self.tables.services.get_mut(&id) else { return };
        // New slots get this version while a rollout is paused.
        let stable = service.stable_version().filter(|_| keeps_stable_version);
        let of_open_run = service.runs.open().map(|run| run.version);
        let is_used = |version: &Revision| {
            [of_open_run, stable].contains(&Some(*version))
                || self.indices.version_uses.contains_key(&(id, *version))
        };
        let rollback_versions =
            [&service.previous, &service.last_changed].map(|kept| kept.as_ref().map(|kept| kept.version));
        let current = service.version;
        let needs_container = |version: &Revision| {
            *version == current || is_used(version) || rollback_versions.contains(&Some(*version))
        };
        let known = [current].into_iter().chain(service.earlier.keys().copied().filter(is_used));
        let known = known.chain(rollback_versions.into_iter().flatten());
        let is_known =
            |container: &Revision| known.clone().any(|version| service.container_of(version) == *container);
        let gated = service.gates.awaiting_hook.union(&service.gates.awaiting_promotion);
        let forgotten: Vec<Revision> = gated.copied().filter(|container| !is_known(container)).collect();
        // Checked first, because `make_mut` copies a service that a snapshot shares.
        let is_all_needed =
            service.earlier.keys().all(is_used) && service.containers.keys().all(needs_container);
        if !is_all_needed || !forgotten.is_empty() {
            let service = Arc::make_mut(service);
            let before = size::of_versions(service);
            service.earlier.retain(|version, _| is_used(version));
            service.containers.retain(|version, _| needs_container(version));
            service.gates.awaiting_hook.retain(|container| !forgotten.contains(container));
            service.gates.awaiting_promotion.retain(|container| !forgotten.contains(container));
            self.indices.spec_bytes -= before - size::of_versions(service);
        }
    }

    pub(crate) fn put_slot(&mut self, slot: Slot) {
        self.remove_slot(slot.service, slot.id);
        self.indices.add_slot(&slot);
        self.tables.slots.insert(slot.key(), Arc::new(slot));
    }

    pub(crate) fn remove_slot(&mut self, service: ServiceId, id: SlotId) {
        if let Some(slot) = self.tables.slots.remove(&(service, id)) {
            self.indices.remove_slot(&slot);
        }
    }

    pub(crate) fn put_volume(&mut self, volume: Volume, events: &mut Vec<Event>) {
        events.push(Event::VolumesChanged);
        self.indices.add_volume(&volume);
        self.tables.volumes.insert(volume.key(), Arc::new(volume));
    }

    pub(crate) fn remove_volume(&mut self, key: &VolumeKey, events: &mut Vec<Event>) {
        if let Some(volume) = self.tables.volumes.remove(key) {
            events.push(Event::VolumesChanged);
            self.indices.remove_volume(&volume);
        }
    }

    /// Adds a task, or replaces its record. Its service and its node do not change.
    pub(crate) fn put_task(&mut self, task: Task, events: &mut Vec<Event>) {
        events.push(Event::TaskChanged { task: task.id, node: task.node });
        if let Some(before) = self.tables.tasks.get(&task.id) {
            self.indices.remove_task(before);
        }
        self.indices.add_task(&task);
        self.tables.tasks.insert(task.id, Arc::new(task));
    }

    /// Its endpoints must have been removed.
    pub(crate) fn remove_task(&mut self, id: TaskId, events: &mut Vec<Event>) {
        if let Some(task) = self.tables.tasks.remove(&id) {
            self.indices.remove_task(&task);
            events.push(Event::TaskChanged { task: id, node: task.node });
        }
    }

    /// Removes the tasks and slots on a node that is no longer a member, after its endpoints have been removed. The records of its
    /// volumes stay, except those of global services.
    pub(crate) fn remove_tasks_on(&mut self, node: NodeId, events: &mut Vec<Event>) {
        self.tables.global_volumes.retain(|(_, holder), _| *holder != node);
        for task in self.task_ids_on(&node) {
            let Some(task) = self.tables.tasks.get(&task).cloned() else { continue };
            // A container may have run without being reported.
            let may_have_run = !task.is_held && !task.status.state.is_final();
            self.remove_task(task.id, events);
            self.settle_volume_claims(&task, may_have_run, events);
        }
        for service in self.tables.services.keys().copied().collect::<Vec<_>>() {
            self.remove_slot(service, SlotId::Node(node));
            self.forget_unused_versions(service);
        }
    }

    /// Frees each virtual IP that `before` had and that no endpoint has now, after the endpoint was removed or renamed. From
    /// `READINESS_LEVEL` on, the alias keeps the address for its next endpoint. Below it the address rests, as on older managers.
    fn free_virtuals(&mut self, before: &Endpoint) {
        let network = before.network;
        let aliases_keep_addresses = self.feature_level() >= READINESS_LEVEL;
        let Some(leases) = self.tables.leases.get_mut(&network) else { return };
        let since_ms = self.tables.clock.ms;
        let is_free = |ip: IpAddr| !self.indices.virtual_ips.contains_key(&(network, ip));
        for VirtualAddress { alias, ip } in before.virtuals.iter().filter(|vip| is_free(vip.ip.into())) {
            let leases = Arc::make_mut(leases);
            if aliases_keep_addresses {
                leases.kept.insert(KeptAddress { alias: alias.clone(), ip: *ip, since_ms });
            } else {
                leases.rest((*ip).into(), since_ms, since_ms.saturating_add(REST_MS));
            }
        }
    }

    /// The node as a gossip member. `None` if it has left.
    pub fn member(&self, node: &Node) -> Option<Member> {
        let addr = self.gossip_addr(node);
        let answers_checks = node.features.min(self.feature_level()) >= REACHABILITY_LEVEL;
        let path_target = answers_checks
            .then(|| PathTarget { hostname: node.hostname.clone(), data_path_addr: self.vtep(node) });
        (node.status.state != NodeState::Disconnected).then_some(Member {
            node: node.id,
            addr,
            path_target,
            is_cut_off: node.is_cut_off,
            tunnel: node.member_tunnel().map(Box::new),
        })
    }
}
