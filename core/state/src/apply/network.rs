//! Rules for networks. Subnets, gateways and VNIs are allocated here. Only unused networks can be removed.

use super::{Step, closing_networks, names, ownership, quota, task_endpoints};
use crate::limits::{MAX_ENDPOINTS_NAMED, MAX_NETWORKS};
use crate::pool::{Cursors, default_gateway, first_of_size, next_ipv4, next_ipv6, next_vni};
use crate::size;
use crate::{CreateNetwork, EndpointRef, Refusal, Reply};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use ipnet::IpNet;
use swarm_model::{
    ClusterSettings, Driver, Endpoint, HOST_NETWORKS, IpamConfig, Network, NetworkId, NetworkSpec,
    SERVICES_LEVEL, SIZED_SUBNETS_LEVEL, Service, SpecError, Subnet, Vni, overlaps,
};

/// A network that can be created, and where the next searches for subnets and a VNI begin.
pub struct NetworkPlan {
    pub network: Network,
    cursors: Cursors,
}

pub fn create(step: &mut Step<'_>, create: &CreateNetwork) -> Result<Reply, Refusal> {
    let Some(cluster) = step.state.tables.cluster.clone() else { return Err(Refusal::NoCluster) };
    if let Some(reply) = closing_networks::reopen(step, create) {
        return reply;
    }
    let plan = plan(step, &cluster.settings, create)?;
    quota::check_network(step, &plan.network)?;
    step.state.note_manager_routes(&create.avoid);
    Ok(commit(step, plan))
}

/// Checks the request and allocates, but changes nothing.
pub fn plan(
    step: &Step<'_>,
    settings: &ClusterSettings,
    create: &CreateNetwork,
) -> Result<NetworkPlan, Refusal> {
    let spec = &create.spec;
    check_spec(step, spec).map_err(|e| Refusal::Invalid(e.to_string()))?;
    size::check_object("the network", size::of_network(spec))?;
    check_new_network(step, create.id, spec)?;
    if create.is_ingress
        && let Some(present) = step.state.indices.predefined.first()
    {
        // The message is the same as Docker's.
        return Err(Refusal::Invalid(format!("ingress-network ({present}) is already present")));
    }
    if create.is_ingress && spec.driver != Driver::Overlay {
        return Err(Refusal::Invalid("the ingress network must be an overlay network".into()));
    }
    let mut cursors = step.state.tables.cursors.clone();
    let vni = choose_vni(step, spec.vni, &mut cursors)?;
    let mut allocator = SubnetAllocator { step, settings, avoid: &create.avoid, cursors, chosen: Vec::new() };
    let subnets = if spec.driver == Driver::Overlay { allocator.subnets(spec)? } else { Vec::new() };
    let cursors = allocator.cursors;
    let created_ms = step.wall_ms;
    let network = Network {
        id: create.id,
        spec: spec.clone(),
        vni,
        subnets,
        predefined: create.is_ingress,
        stack: ownership::first_owner(step.state, &spec.labels),
        created_ms,
    };
    Ok(NetworkPlan { network, cursors })
}

pub fn commit(step: &mut Step<'_>, NetworkPlan { network, cursors }: NetworkPlan) -> Reply {
    step.state.tables.cursors = cursors;
    Reply::Network(step.state.insert_network(network, &mut step.events))
}

/// An older leader proposes a subnet without an address and then rejects it, so every manager must reject it at that level.
fn check_spec(step: &Step<'_>, spec: &NetworkSpec) -> Result<(), SpecError> {
    spec.check()?;
    match spec.sized_subnets().next() {
        Some(subnet) if step.state.feature_level() < SIZED_SUBNETS_LEVEL => {
            Err(SpecError::NotUnicast { subnet })
        }
        _ => Ok(()),
    }
}

fn check_new_network(step: &Step<'_>, id: NetworkId, spec: &NetworkSpec) -> Result<(), Refusal> {
    let tables = &step.state.tables;
    if tables.networks.contains_key(&id) {
        return Err(Refusal::NetworkExists(id));
    }
    if HOST_NETWORKS.contains(&spec.name.key().as_str()) {
        return Err(Refusal::NetworkNameReserved(spec.name.clone()));
    }
    names::check(step.state, core::iter::once(&spec.name))?;
    if let Some(id) = step.state.indices.network_names.get(&spec.name) {
        return Err(Refusal::NetworkNameTaken { name: spec.name.clone(), id: *id });
    }
    if tables.networks.len() >= MAX_NETWORKS {
        return Err(Refusal::Limit { what: "networks".into(), limit: MAX_NETWORKS });
    }
    match spec.driver {
        Driver::Overlay => Ok(()),
        Driver::Macvlan if spec.config_from.is_some() => check_config_unused(step, spec),
        Driver::Bridge | Driver::Macvlan => Err(Refusal::DriverNotOfCluster(spec.driver)),
    }
}

/// An engine can have only one network with the subnets of a config-only network.
fn check_config_unused(step: &Step<'_>, spec: &NetworkSpec) -> Result<(), Refusal> {
    match step.state.networks().find(|network| network.spec.config_from == spec.config_from) {
        Some(user) => Err(Refusal::Invalid(format!(
            "network \"{}\" already uses this config-only network; use that network, or another config-only network",
            user.name()
        ))),
        None => Ok(()),
    }
}

fn choose_vni(step: &Step<'_>, requested: Option<Vni>, cursors: &mut Cursors) -> Result<Vni, Refusal> {
    let used = &step.state.indices.vnis;
    let Some(vni) = requested else {
        let (vni, next) = next_vni(cursors.vni, used).ok_or(Refusal::VnisExhausted)?;
        cursors.vni = next;
        return Ok(vni);
    };
    match used.get(&vni) {
        Some(holder) => Err(Refusal::VniTaken { vni, network: step.network_name(*holder) }),
        None => Ok(vni),
    }
}

/// Allocates the subnets of one network, one after the other.
pub struct SubnetAllocator<'a> {
    pub step: &'a Step<'a>,
    pub settings: &'a ClusterSettings,
    pub avoid: &'a [IpNet],
    pub cursors: Cursors,
    /// Chosen so far.
    pub chosen: Vec<IpNet>,
}

impl SubnetAllocator<'_> {
    /// The subnets asked for, in their order. If none of them has an address family that the network needs, a subnet of that
    /// family is taken from the pools.
    fn subnets(&mut self, spec: &NetworkSpec) -> Result<Vec<Subnet>, Refusal> {
        for net in spec.given_subnets() {
            self.check_given(net)?;
            self.chosen.push(net);
        }
        let mut subnets = Vec::new();
        for config in &spec.ipam {
            let net = match (config.given_subnet(), config.sized_subnet()) {
                (Some(given), _) => given,
                (None, Some(size)) => self.take_of_size(size)?,
                (None, None) => self.take_ipv4()?,
            };
            subnets.push(subnet(net, config)?);
        }
        if !subnets.iter().any(|subnet| subnet.cidr.addr().is_ipv4()) {
            subnets.push(subnet(self.take_ipv4()?, &IpamConfig::default())?);
        }
        if spec.ipv6 && !subnets.iter().any(|subnet| subnet.cidr.addr().is_ipv6()) {
            subnets.push(subnet(self.take_ipv6()?, &IpamConfig::default())?);
        }
        Ok(subnets)
    }

    /// A subnet given by the user may lie in a default pool; automatic allocation then skips it. It must not overlap another
    /// network, or a network that the proposer wants to avoid.
    pub fn check_given(&self, net: IpNet) -> Result<(), Refusal> {
        if let Some((other, holder)) = self.step.state.indices.overlapping(&net) {
            let network = self.step.network_name(holder);
            return Err(Refusal::SubnetOverlap { subnet: net, other, network });
        }
        // A default route does not mean that addresses are in use.
        match self.avoid.iter().find(|route| route.prefix_len() > 0 && overlaps(route, &net)) {
            Some(route) => Err(Refusal::SubnetOverlapsRoute { subnet: net, route: *route }),
            None => Ok(()),
        }
    }

    pub fn take_of_size(&mut self, size: IpNet) -> Result<IpNet, Refusal> {
        let net = first_of_size(self.settings, size, &self.step.state.indices, &self.chosen, self.avoid)?;
        self.chosen.push(net);
        Ok(net)
    }

    fn take_ipv4(&mut self) -> Result<IpNet, Refusal> {
        let indices = &self.step.state.indices;
        let (net, next) =
            next_ipv4(self.settings, self.cursors.ipv4_block, indices, &self.chosen, self.avoid)?;
        self.cursors.ipv4_block = next;
        self.chosen.push(net);
        Ok(net)
    }

    fn take_ipv6(&mut self) -> Result<IpNet, Refusal> {
        let indices = &self.step.state.indices;
        let (net, next) =
            next_ipv6(self.settings, self.cursors.ipv6_block, indices, &self.chosen, self.avoid)?;
        self.cursors.ipv6_block = next;
        self.chosen.push(net);
        Ok(net)
    }
}

pub fn subnet(cidr: IpNet, config: &IpamConfig) -> Result<Subnet, Refusal> {
    let aux_addresses = config.aux_addresses.clone();
    let gateway = config.gateway.or_else(|| default_gateway(&cidr, &aux_addresses));
    let gateway = gateway.ok_or(Refusal::NoGateway(cidr))?;
    Ok(Subnet { cidr, gateway, ip_range: config.ip_range, aux_addresses })
}

pub fn remove(step: &mut Step<'_>, id: NetworkId) -> Result<Reply, Refusal> {
    let network = step.state.open_network(&id).ok_or_else(|| Refusal::NetworkNotFound(id.to_string()))?;
    let name = network.name().clone();
    let is_ingress = network.predefined;
    if is_ingress && step.state.feature_level() < SERVICES_LEVEL {
        return Err(Refusal::NetworkPredefined(name));
    }
    let publishes =
        |service: &&Service| is_ingress && !(service.ports.is_empty() && service.spec.routes.is_empty());
    let needed_by = step.state.services_on(&id).next().or_else(|| step.state.services().find(publishes));
    if let Some(service) = needed_by {
        return Err(Refusal::NetworkOfService { network: name, service: service.spec.name.clone() });
    }
    let mut left_over = Vec::new();
    let mut users: Vec<EndpointRef> = Vec::new();
    for endpoint in step.state.endpoints_on(&id) {
        // The nodes' routers do not keep `ingress` in use: without published ports they have nothing to forward.
        let is_router = is_ingress && !endpoint.is_ingress_target();
        if is_router || step.state.is_left_over(endpoint) {
            left_over.push(endpoint.id);
        } else {
            users.push(endpoint_ref(step, endpoint));
        }
    }
    if !users.is_empty() {
        // A network that can be closed counts as removed now, and disappears when its stopping tasks have exited.
        if closing_networks::close(step, id) {
            return Ok(Reply::Removed { network: id, name });
        }
        users.sort_by(|left, right| left.endpoint.cmp(&right.endpoint));
        let more = users.len().saturating_sub(MAX_ENDPOINTS_NAMED);
        users.truncate(MAX_ENDPOINTS_NAMED);
        return Err(Refusal::NetworkInUse { network: name, users, more });
    }
    left_over.into_iter().for_each(|endpoint| task_endpoints::release_endpoint(step, endpoint));
    step.state.remove_network(id, &mut step.events);
    Ok(Reply::Removed { network: id, name })
}

fn endpoint_ref(step: &Step<'_>, endpoint: &Endpoint) -> EndpointRef {
    EndpointRef { endpoint: endpoint.name.clone(), host: step.host(endpoint.node) }
}

pub fn prune(step: &mut Step<'_>) -> Reply {
    let state = &mut step.state;
    let needed: BTreeSet<NetworkId> = state
        .services()
        .flat_map(|service| &service.spec.networks)
        .map(|attachment| attachment.network)
        .collect();
    let is_used = |id: &NetworkId| needed.contains(id) || state.indices.presence.contains_key(id);
    // The cluster does not know the standalone containers on a macvlan network.
    let may_have_containers =
        |network: &Network| network.spec.config_from.is_some() && network.spec.attachable;
    let unused =
        |network: &&Network| !network.predefined && !is_used(&network.id) && !may_have_containers(network);
    let pruned: Vec<_> = state.networks().filter(unused).map(|n| (n.id, n.name().clone())).collect();
    for (id, _) in &pruned {
        state.remove_network(*id, &mut step.events);
    }
    let mut names: Vec<_> = pruned.into_iter().map(|(_, name)| name).collect();
    names.sort();
    Reply::Pruned(names)
}
