//! Adds subnets to networks that are in use: on request, and from the pools when a network is full.

use super::Step;
use super::network::{SubnetAllocator, subnet};
use crate::limits::MAX_SUBNETS;
use crate::pool::next_ipv4;
use crate::{AddSubnet, Refusal, Reply, State};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use ipnet::IpNet;
use swarm_model::{FIRST_RELEASED_LEVEL, GROWTH_LEVEL, IpamConfig, Network, NetworkId, NetworkSpec};

/// Adding a subnet that the network has already changes nothing.
pub fn add_subnet(step: &mut Step<'_>, add: &AddSubnet) -> Result<Reply, Refusal> {
    let Some(cluster) = &step.state.tables.cluster else { return Err(Refusal::NoCluster) };
    let found = step.state.open_network(&add.network);
    let mut network = found.ok_or_else(|| Refusal::NetworkNotFound(add.network.to_string()))?.clone();
    if let Some(config) = &network.spec.config_from {
        return Err(Refusal::Invalid(format!(
            "network \"{}\" has no subnets of its own; change the config-only network \"{config}\" on each node",
            network.name()
        )));
    }
    let wanted = IpNet::V4(add.subnet);
    if network.subnets.iter().any(|subnet| subnet.cidr == wanted) {
        return Ok(Reply::Network(Arc::new(network)));
    }
    let config = IpamConfig { subnet: Some(wanted), ..IpamConfig::default() };
    let alone = NetworkSpec { ipam: Vec::from([config.clone()]), ..network.spec.clone() };
    alone.check().map_err(|e| Refusal::Invalid(e.to_string()))?;
    if !has_room_for_subnet(&network) {
        return Err(Refusal::Limit {
            what: format!("subnets on network {}", network.name()),
            limit: MAX_SUBNETS,
        });
    }
    let (settings, cursors) = (&cluster.settings, step.state.tables.cursors.clone());
    let mut allocator = SubnetAllocator { step, settings, avoid: &add.avoid, cursors, chosen: Vec::new() };
    let cidr = match config.given_subnet() {
        Some(given) => allocator.check_given(given).map(|()| given)?,
        None => allocator.take_of_size(wanted)?,
    };
    network.subnets.push(subnet(cidr, &config)?);
    step.state.note_manager_routes(&add.avoid);
    step.state.grow_network(network.clone(), &mut step.events);
    Ok(Reply::Network(Arc::new(network)))
}

/// `ingress` has no limit, because every node may need an address there, and only routers send on it.
fn has_room_for_subnet(network: &Network) -> bool {
    network.predefined || network.subnets.len() < MAX_SUBNETS
}

impl State {
    pub(crate) fn note_manager_routes(&mut self, routes: &[IpNet]) {
        if self.feature_level() >= GROWTH_LEVEL {
            self.tables.manager_routes = routes.to_vec();
        }
    }

    /// True if the network would get another IPv4 subnet from the pools if it were full.
    pub fn can_grow(&self, network: &Network) -> bool {
        self.next_subnet_of(network, self.tables.cursors.ipv4_block, &[]).is_some()
    }

    /// Also returns the next cursor. `chosen`: subnets that the state does not have yet.
    fn next_subnet_of(&self, network: &Network, cursor: u64, chosen: &[IpNet]) -> Option<(IpNet, u64)> {
        // Managers below these levels reject the endpoint instead.
        let level = if network.predefined { FIRST_RELEASED_LEVEL } else { GROWTH_LEVEL };
        if self.feature_level() < level || !network.grows_by_itself() || !has_room_for_subnet(network) {
            return None;
        }
        // An older node cannot start a task in an added subnet, and the planner would not avoid that node.
        if !network.predefined
            && self.nodes().any(|node| node.engine.is_some() && node.features < GROWTH_LEVEL)
        {
            return None;
        }
        let mut avoid: Vec<IpNet> = self.nodes().map(|node| IpNet::from(node.data_path_addr)).collect();
        let settings = &self.cluster()?.settings;
        let search = |avoid: &[IpNet]| next_ipv4(settings, cursor, &self.indices, chosen, avoid).ok();
        // A node without an address on `ingress` is worse than an overlap with a route.
        let last_resort = network.predefined.then(|| search(&avoid)).flatten();
        avoid.extend(&self.tables.manager_routes);
        search(&avoid).or(last_resort)
    }
}

/// The networks that grow for the endpoints of one command. Nothing changes before [`Self::commit`].
pub struct Growth {
    networks: BTreeMap<NetworkId, Network>,
    ipv4_cursor: u64,
}

impl Growth {
    pub fn none(state: &State) -> Self {
        Self { networks: BTreeMap::new(), ipv4_cursor: state.tables.cursors.ipv4_block }
    }

    /// Calls `plan` until it succeeds, or fails for another reason than a full network that can grow. A network grows once per command.
    pub fn plan<T>(state: &State, plan: impl Fn(&Self) -> Result<T, Refusal>) -> Result<(T, Self), Refusal> {
        let mut growth = Self::none(state);
        loop {
            match plan(&growth) {
                Ok(planned) => return Ok((planned, growth)),
                Err(refusal) => growth.make_room(state, &refusal).ok_or(refusal)?,
            }
        }
    }

    pub fn network(&self, id: &NetworkId) -> Option<&Network> {
        self.networks.get(id)
    }

    fn make_room(&mut self, state: &State, refusal: &Refusal) -> Option<()> {
        let full = match refusal {
            Refusal::IngressFull { .. } => state.ingress(),
            Refusal::AddressesExhausted { network, .. } => state.network_named(network),
            _ => None,
        };
        let mut network = full.filter(|network| !self.networks.contains_key(&network.id))?.clone();
        let chosen: Vec<IpNet> =
            self.networks.values().flat_map(|grown| &grown.subnets).map(|subnet| subnet.cidr).collect();
        let (cidr, cursor) = state.next_subnet_of(&network, self.ipv4_cursor, &chosen)?;
        network.subnets.push(subnet(cidr, &IpamConfig::default()).ok()?);
        self.ipv4_cursor = cursor;
        self.networks.insert(network.id, network);
        Some(())
    }

    pub fn commit(self, step: &mut Step<'_>) {
        step.state.tables.cursors.ipv4_block = self.ipv4_cursor;
        self.networks.into_values().for_each(|network| step.state.grow_network(network, &mut step.events));
    }
}
