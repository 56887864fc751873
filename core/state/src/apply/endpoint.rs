//! Rules for endpoints. All endpoints of a command are planned first (addresses, MACs, names); then either all or none are
//! created.

use super::growth::Growth;
use super::{Step, names, ports, task_names};
use crate::limits::{
    MAX_ENDPOINTS, MAX_ENDPOINTS_PER_COMMAND, MAX_ENDPOINTS_PER_HOST, MAX_RELEASES_PER_COMMAND, REST_MS,
    SHORT_REST_MS,
};
use crate::pool::{FreeAddress, find_address, is_reserved};
use crate::size;
use crate::{CreateEndpoints, LabelEndpoint, NameEndpoint, NewEndpoint, Refusal, Reply};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::{
    Availability, DISCOVERY_LEVEL, Discovery, DnsName, ENCRYPTION_LEVEL, Endpoint, EndpointId, GROWTH_LEVEL,
    MacAddr, Network, Node, NodeId, NodeState, Subnet, TASKS_PREFIX, VirtualAddress, mac_for_id, mac_for_ip,
};

/// One endpoint of a command, in the order asked for.
enum Planned {
    /// The endpoint already exists as asked for. The number is the revision that created or last renamed it.
    Existing(Arc<Endpoint>, u64),
    New {
        endpoint: Arc<Endpoint>,
        /// Addresses that were allocated automatically. The next search continues after them.
        found: Vec<FreeAddress>,
    },
}

impl Planned {
    fn as_new(&self) -> Option<&Endpoint> {
        match self {
            Self::Existing(..) => None,
            Self::New { endpoint, .. } => Some(endpoint),
        }
    }
}

pub fn create(step: &mut Step<'_>, create: &CreateEndpoints) -> Result<Reply, Refusal> {
    create_all(step, &Wanted { node: create.node, endpoints: &create.endpoints, discovery: None })
}

/// Creates the endpoints of a task. Its networks need not be attachable.
pub fn create_for_task(
    step: &mut Step<'_>,
    node: NodeId,
    endpoints: &[NewEndpoint],
    discovery: Discovery,
) -> Result<(), Refusal> {
    create_all(step, &Wanted { node, endpoints, discovery: Some(discovery) }).map(drop)
}

/// Endpoints to create on one node.
struct Wanted<'a> {
    node: NodeId,
    endpoints: &'a [NewEndpoint],
    /// How the task's names are resolved; `None` if the endpoints do not belong to a task.
    discovery: Option<Discovery>,
}

fn create_all(step: &mut Step<'_>, wanted: &Wanted<'_>) -> Result<Reply, Refusal> {
    if wanted.endpoints.len() > MAX_ENDPOINTS_PER_COMMAND {
        return Err(Refusal::TooMany { what: "endpoints".into(), limit: MAX_ENDPOINTS_PER_COMMAND });
    }
    let (planned, growth) = Growth::plan(step.state, |growth| plan_all(step, wanted, growth))?;
    let added = planned.iter().filter_map(Planned::as_new).count();
    if step.state.tables.endpoints.len() + added > MAX_ENDPOINTS {
        return Err(Refusal::Limit { what: "endpoints".into(), limit: MAX_ENDPOINTS });
    }
    growth.commit(step);
    Ok(commit(step, planned))
}

/// Plans all endpoints of a command, on the networks as they are after `growth`.
fn plan_all(step: &Step<'_>, wanted: &Wanted<'_>, growth: &Growth) -> Result<Vec<Planned>, Refusal> {
    let mut planned = Vec::new();
    for new in wanted.endpoints {
        let entry = match step.state.tables.endpoints.get(&new.id) {
            Some(placed) => check_existing(wanted.node, new, &placed.endpoint, placed.revision)?,
            None => {
                let network = growth.network(&new.network).or_else(|| step.state.open_network(&new.network));
                let network = network.ok_or_else(|| Refusal::NetworkNotFound(new.network.to_string()))?;
                let (node, discovery, before) = (wanted.node, wanted.discovery, planned.as_slice());
                plan(&Placement { step, network, node, discovery, before }, new)?
            }
        };
        planned.push(entry);
    }
    Ok(planned)
}

fn commit(step: &mut Step<'_>, planned: Vec<Planned>) -> Reply {
    let mut revision = 0;
    let mut endpoints = Vec::new();
    for entry in planned {
        match entry {
            Planned::Existing(endpoint, row_revision) => {
                revision = row_revision.max(revision);
                endpoints.push(endpoint);
            }
            Planned::New { endpoint, found } => {
                revision = step.index;
                step.state.move_cursors(endpoint.network, &found);
                step.state.insert_endpoint(Arc::clone(&endpoint), &mut step.events);
                endpoints.push(endpoint);
            }
        }
    }
    Reply::Endpoints { endpoints, revision }
}

/// Answers a request for an id that exists. The endpoint must be the one that was asked for.
fn check_existing(
    node: NodeId,
    new: &NewEndpoint,
    existing: &Arc<Endpoint>,
    row_revision: u64,
) -> Result<Planned, Refusal> {
    let same_location =
        existing.node == node && existing.network == new.network && existing.sandbox == new.sandbox;
    let same_request = existing.name == new.name
        && existing.aliases == new.aliases
        && existing.ports == new.ports
        && [new.ip, new.second_ip].into_iter().flatten().all(|ip| existing.ips().any(|held| held == ip))
        && new.mac.is_none_or(|mac| existing.mac == mac);
    if same_location && same_request {
        Ok(Planned::Existing(Arc::clone(existing), row_revision))
    } else {
        Err(Refusal::EndpointIdTaken(new.id))
    }
}

/// Endpoints exist only on overlay networks.
pub fn check_overlay(network: &Network) -> Result<(), Refusal> {
    if network.spec.config_from.is_some() {
        return Err(Refusal::Invalid(format!(
            "only Docker containers can use macvlan network \"{}\"; create a local network with `swarmctl network create -d macvlan --opt parent=INTERFACE`",
            network.name()
        )));
    }
    Ok(())
}

/// `State::check_task_endpoints` must make each check here that depends on neither the node nor the free addresses.
fn plan(placement: &Placement<'_>, new: &NewEndpoint) -> Result<Planned, Refusal> {
    let Placement { step, network, node, .. } = *placement;
    check_overlay(network)?;
    if !placement.is_for_task() {
        ports::check_network(network, new)?;
    }
    size::check_object("the endpoint", size::of_endpoint(new))?;
    placement.check_node(new)?;
    placement.check_encryption()?;
    names::check_endpoint(step.state, new)?;
    placement.check_free(new)?;
    ports::check(step.state, new, placement.is_for_task(), placement.planned())?;
    let (addresses, mut found) = placement.addresses(new)?;
    let virtuals = placement.virtuals(&new.aliases, &new.virtuals, &addresses, &mut found)?;
    let mac = placement.mac(new, &addresses)?;
    let endpoint = Arc::new(Endpoint {
        id: new.id,
        network: network.id,
        node,
        sandbox: new.sandbox,
        name: new.name.clone(),
        aliases: new.aliases.clone(),
        addresses,
        mac,
        created_ms: step.wall_ms,
        ports: new.ports.clone(),
        virtuals,
        readiness: new.readiness,
        labels: new.labels.as_ref().and_then(|labels| labels.on_network(network.predefined)),
        is_ipv6_disabled: false,
        route_target: new.route_target.clone(),
        is_fallback: false,
    });
    Ok(Planned::New { endpoint, found })
}

/// Where a new endpoint is to be created: its node and network, and the endpoints planned before it by the same command.
pub struct Placement<'a> {
    pub step: &'a Step<'a>,
    pub network: &'a Network,
    node: NodeId,
    /// How the task's names are resolved; `None` if the endpoint does not belong to a task.
    discovery: Option<Discovery>,
    before: &'a [Planned],
}

impl Placement<'_> {
    fn is_for_task(&self) -> bool {
        self.discovery.is_some()
    }

    /// The endpoints that this command has already planned on this network.
    pub fn planned(&self) -> impl Iterator<Item = &Endpoint> + Clone {
        self.before.iter().filter_map(Planned::as_new).filter(|planned| planned.network == self.network.id)
    }

    /// True if this alias gets a virtual IP here.
    pub fn gives_virtual_address(&self, alias: &DnsName) -> bool {
        match self.discovery {
            None => self.network.spec.gives_virtual_addresses(),
            Some(Discovery::Tasks) => false,
            Some(Discovery::VirtualAddress) => {
                let has_virtuals =
                    !self.network.predefined || self.step.state.feature_level() >= DISCOVERY_LEVEL;
                has_virtuals && !alias.as_str().starts_with(TASKS_PREFIX)
            }
        }
    }

    /// Rejects a node that does not know encrypted networks, because it would send packets unencrypted.
    fn check_encryption(&self) -> Result<(), Refusal> {
        let is_too_old = |node: &&Node| self.network.spec.encrypted && node.features < ENCRYPTION_LEVEL;
        match self.step.state.node(&self.node).filter(is_too_old) {
            None => Ok(()),
            Some(node) => Err(Refusal::NoEncryption {
                network: self.network.name().clone(),
                host: node.hostname.clone(),
                features: node.features,
            }),
        }
    }

    /// A paused or drained node takes no new sandboxes and containers, but its existing ones may restart. Routers are always
    /// allowed: every node forwards connections.
    fn check_node(&self, new: &NewEndpoint) -> Result<(), Refusal> {
        let node = self.step.state.node(&self.node);
        let node = node.ok_or_else(|| Refusal::NodeNotFound(self.node.to_string()))?;
        if node.status.state == NodeState::Disconnected {
            return Err(Refusal::NodeLeft(node.id));
        }
        match node.availability {
            Availability::Active => {}
            Availability::Pause | Availability::Drain if new.is_router || new.existed => {}
            availability @ (Availability::Pause | Availability::Drain) => {
                return Err(Refusal::NodeUnavailable { host: node.hostname.clone(), availability });
            }
        }
        let existing = self.step.state.indices.count_on(self.network.id, self.node) + self.planned().count();
        if existing < MAX_ENDPOINTS_PER_HOST {
            return Ok(());
        }
        let (network, host) = (self.network.name().clone(), node.hostname.clone());
        Err(Refusal::HostFull { network, host, limit: MAX_ENDPOINTS_PER_HOST })
    }

    /// The endpoint's id and name must not be taken, not even by the same command.
    fn check_free(&self, new: &NewEndpoint) -> Result<(), Refusal> {
        if self.before.iter().filter_map(Planned::as_new).any(|planned| planned.id == new.id) {
            return Err(Refusal::EndpointIdTaken(new.id));
        }
        let id = self.step.state.indices.endpoint_names.get(&(self.network.id, new.name.clone()));
        let stored = id.and_then(|id| self.step.state.endpoint(id));
        let holder = stored.or_else(|| self.planned().find(|planned| planned.name == new.name));
        match holder.map(|endpoint| endpoint.node) {
            None => Ok(()),
            Some(node) => {
                let (network, host) = (self.network.name().clone(), self.step.host(node));
                Err(Refusal::EndpointNameTaken { name: new.name.clone(), network, host })
            }
        }
    }

    /// One address of each family that the network has, IPv4 first. Also returns those that were allocated automatically.
    fn addresses(&self, new: &NewEndpoint) -> Result<(Vec<IpNet>, Vec<FreeAddress>), Refusal> {
        let requested = [new.ip, new.second_ip].into_iter().flatten().map(|ip| self.check_requested(ip));
        let requested: Vec<IpNet> = requested.collect::<Result<_, _>>()?;
        // The endpoint keeps this list, so it gets no spare capacity. Most endpoints have one address.
        let (mut addresses, mut found) = (Vec::with_capacity(1), Vec::new());
        for ipv4 in [true, false] {
            let is_of_family = |net: &IpNet| net.addr().is_ipv4() == ipv4;
            if let Some(address) = requested.iter().copied().find(is_of_family) {
                addresses.push(address);
            } else if self.network.subnets.iter().any(|subnet| is_of_family(&subnet.cidr)) {
                // Unless a MAC was asked for, it is derived from the first address.
                let with_mac = new.mac.is_none() && addresses.is_empty();
                let is_kept = |ip| self.is_kept_for(&new.aliases, ip);
                let next = self.next_free_except(ipv4, with_mac, &is_kept)?;
                addresses.push(next.address);
                found.push(next);
            }
        }
        Ok((addresses, found))
    }

    /// Checks an address that was asked for explicitly. Such an address can be used at once, even if it was released only a moment
    /// ago.
    pub fn check_requested(&self, ip: IpAddr) -> Result<IpNet, Refusal> {
        let name = || self.network.name().clone();
        let Some(subnet) = self.network.subnets.iter().find(|subnet| subnet.cidr.contains(&ip)) else {
            return Err(Refusal::AddressOutside { ip, network: name(), subnets: self.cidrs() });
        };
        if is_reserved(subnet, ip) {
            return Err(Refusal::AddressReserved { ip, network: name() });
        }
        if let Some(holder) = self.holder(ip) {
            let (user, host) = (holder.name.clone(), self.step.host(holder.node));
            return Err(Refusal::AddressTaken { ip, network: name(), user, host });
        }
        // Cannot fail: the prefix length comes from the subnet.
        Ok(IpNet::new(ip, subnet.cidr.prefix_len()).unwrap_or(subnet.cidr))
    }

    /// Finds the next free address, except those for which `also_taken` is true. With `with_mac` the MAC derived from it must be free
    /// too.
    pub fn next_free_except(
        &self,
        ipv4: bool,
        with_mac: bool,
        also_taken: &dyn Fn(IpAddr) -> bool,
    ) -> Result<FreeAddress, Refusal> {
        let tables = &self.step.state.tables;
        let Some(leases) = tables.leases.get(&self.network.id) else {
            return Err(Refusal::NetworkNotFound(self.network.id.to_string()));
        };
        let taken = |ip| {
            also_taken(ip)
                || self.holder(ip).is_some()
                || (with_mac && self.mac_holder(mac_for_ip(ip)).is_some())
        };
        let mut as_of_ms = tables.clock.ms;
        let mut found = find_address(self.network, leases, ipv4, as_of_ms, &taken);
        // A released address rests for `REST_MS` before it is reused. Reusing it early is better than leaving a task unplaced, so
        // the second search is made as of a later time, at which addresses that have rested for `SHORT_REST_MS` are free. The
        // state's clock does not change. The rule applies only from `SLOTS_LEVEL`, the feature level that `has_slots` tests.
        let may_reuse_early = self.is_for_task() && self.step.state.has_slots();
        if found.is_err() && may_reuse_early {
            as_of_ms = as_of_ms.saturating_add(REST_MS - SHORT_REST_MS);
            found = find_address(self.network, leases, ipv4, as_of_ms, &taken);
        }
        found.map_err(|full| {
            let network = self.network.name().clone();
            match full.resting {
                0 if self.network.predefined => Refusal::IngressFull { network, subnets: self.cidrs() },
                0 => Refusal::AddressesExhausted { network, subnets: self.cidrs() },
                resting => {
                    let wait_ms = full.first_free_ms.saturating_sub(as_of_ms);
                    Refusal::AddressesResting { network, resting, wait_ms }
                }
            }
        })
    }

    fn mac(&self, new: &NewEndpoint, addresses: &[IpNet]) -> Result<MacAddr, Refusal> {
        // Policies recognize callers by their MACs. A node with outdated rules must not take this endpoint for an earlier one.
        let has_policy = self.step.state.indices.protected.contains_key(&self.network.id);
        let derived = || {
            addresses.first().map(|net| if has_policy { mac_for_id(new.id) } else { mac_for_ip(net.addr()) })
        };
        let Some(mac) = new.mac.or_else(derived) else {
            let (network, subnets) = (self.network.name().clone(), self.cidrs());
            return Err(Refusal::AddressesExhausted { network, subnets });
        };
        if !mac.is_unicast() {
            return Err(Refusal::MacUnusable(mac));
        }
        match self.mac_holder(mac) {
            None => Ok(mac),
            Some(user) => {
                Err(Refusal::MacTaken { mac, network: self.network.name().clone(), user: user.name.clone() })
            }
        }
    }

    pub fn holder(&self, ip: IpAddr) -> Option<&Endpoint> {
        let state = &*self.step.state;
        let id = state.indices.holder(self.network.id, ip);
        let has_address = |planned: &&Endpoint| planned.has_address(ip);
        id.and_then(|id| state.endpoint(&id)).or_else(|| self.planned().find(has_address))
    }

    fn mac_holder(&self, mac: MacAddr) -> Option<&Endpoint> {
        let state = &*self.step.state;
        let placed = state.indices.macs.get(&(self.network.id, mac)).and_then(|id| state.endpoint(id));
        placed.or_else(|| self.planned().find(|planned| planned.mac == mac))
    }

    fn cidrs(&self) -> Vec<IpNet> {
        self.network.subnets.iter().map(|subnet: &Subnet| subnet.cidr).collect()
    }
}

/// Gives an endpoint other names and another sandbox, because a container engine asks for an endpoint before it says which
/// container the endpoint is for. Its addresses and its MAC stay. Repeating the command changes nothing. The endpoint of a task keeps
/// its name and its sandbox.
pub fn rename(step: &mut Step<'_>, named: &NameEndpoint) -> Result<Reply, Refusal> {
    let placed = step.state.tables.endpoints.get(&named.endpoint);
    let placed = placed.ok_or_else(|| Refusal::EndpointNotFound(named.endpoint.to_string()))?;
    let existing = Arc::clone(&placed.endpoint);
    if existing.node != named.node {
        return Err(Refusal::EndpointElsewhere { endpoint: existing.id });
    }
    if step.state.task_with(&existing).is_some() {
        return task_names::set(step, named, existing, placed.revision);
    }
    let plan = |growth: &Growth| renamed_virtuals(step, named, &existing, growth);
    // Older managers do not even let `ingress` grow for this command.
    let ((virtuals, found), growth) = match step.state.feature_level() {
        ..GROWTH_LEVEL => (plan(&Growth::none(step.state))?, Growth::none(step.state)),
        _ => Growth::plan(step.state, plan)?,
    };
    let new = Endpoint {
        sandbox: named.sandbox,
        name: named.name.clone(),
        aliases: named.aliases.clone(),
        virtuals,
        ..Endpoint::clone(&existing)
    };
    if new == *existing {
        return Ok(Reply::Endpoints { endpoints: Vec::from([existing]), revision: placed.revision });
    }
    size::check_object("the endpoint", size::of_names(&new.name, &new.aliases))?;
    // An alias may be equal to the name of another sandbox followed by its network (`web.lab1`). It is accepted here, because an
    // engine does not know which names are allowed and nobody would see a rejection. Such a name always means the other sandbox
    // (`swarm_overlay::dns`).
    names::check(step.state, new.names())?;
    let holder = step.state.indices.endpoint_names.get(&(new.network, new.name.clone()));
    let holder = holder.filter(|id| **id != new.id).and_then(|id| step.state.endpoint(id));
    if let (Some(other), Some(network)) = (holder, step.state.network(&new.network)) {
        let (network, host) = (network.name().clone(), step.host(other.node));
        return Err(Refusal::EndpointNameTaken { name: new.name, network, host });
    }
    let new = Arc::new(new);
    growth.commit(step);
    step.state.move_cursors(new.network, &found);
    step.state.rename_endpoint(Arc::clone(&new), &mut step.events);
    Ok(Reply::Endpoints { endpoints: Vec::from([new]), revision: step.index })
}

/// The virtual IPs for an endpoint's new aliases, and those of them that were newly allocated.
fn renamed_virtuals(
    step: &Step<'_>,
    named: &NameEndpoint,
    existing: &Endpoint,
    growth: &Growth,
) -> Result<(Vec<VirtualAddress>, Vec<FreeAddress>), Refusal> {
    let network = growth.network(&existing.network).or_else(|| step.state.network(&existing.network));
    let network = network.ok_or_else(|| Refusal::NetworkNotFound(existing.network.to_string()))?;
    let mut found = Vec::new();
    let placement = Placement { step, network, node: existing.node, discovery: None, before: &[] };
    let virtuals = placement.virtuals(&named.aliases, &[], &existing.addresses, &mut found)?;
    Ok((virtuals, found))
}

/// The endpoints of a task have the labels of its service, and its node cannot change them.
pub fn label(
    step: &mut Step<'_>,
    LabelEndpoint { node, endpoint: id, labels }: &LabelEndpoint,
) -> Result<Reply, Refusal> {
    let existing = step.state.endpoint(id).ok_or_else(|| Refusal::EndpointNotFound(id.to_string()))?;
    if existing.node != *node {
        return Err(Refusal::EndpointElsewhere { endpoint: *id });
    }
    if step.state.task_with(existing).is_some() {
        return Err(Refusal::Invalid("the endpoint of a task has the labels of its service".into()));
    }
    size::check_object(
        "the endpoint",
        size::of_names(&existing.name, &existing.aliases) + size::of_labels(labels),
    )?;
    step.state.label_endpoint(*id, labels, &mut step.events);
    let row = step.state.tables.endpoints.get(id).ok_or_else(|| Refusal::EndpointNotFound(id.to_string()))?;
    Ok(Reply::Endpoints { endpoints: Vec::from([Arc::clone(&row.endpoint)]), revision: row.revision })
}

pub fn release(step: &mut Step<'_>, node: NodeId, ids: &[EndpointId]) -> Result<Reply, Refusal> {
    if ids.len() > MAX_RELEASES_PER_COMMAND {
        return Err(Refusal::TooMany { what: "endpoints".into(), limit: MAX_RELEASES_PER_COMMAND });
    }
    let existing = || ids.iter().filter_map(|id| step.state.endpoint(id));
    if let Some(foreign) = existing().find(|endpoint| endpoint.node != node) {
        return Err(Refusal::EndpointElsewhere { endpoint: foreign.id });
    }
    // The endpoints of a task are released when it has ended.
    let released: Vec<EndpointId> = existing()
        .filter(|endpoint| step.state.task_with(endpoint).is_none())
        .map(|endpoint| endpoint.id)
        .collect();
    let revision = if released.is_empty() { 0 } else { step.index };
    for id in released {
        step.state.remove_endpoint(id, &mut step.events);
    }
    Ok(Reply::Released { revision })
}
