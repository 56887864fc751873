//! Checks whether a network of this host may be created, and chooses its subnets.

use super::LocalRefusal;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_model::{
    DnsName, Driver, HOST_BRIDGE, HOST_NETWORKS, HostRoutes, IpamConfig, LocalNetwork, MacvlanMode, Network,
    NetworkId, NetworkSpec, Parent, Subnet, check_network_name, default_gateway, overlaps,
};

/// The ranges that subnets are taken from, in this order. They avoid the cluster's default pools, the gateway bridge's
/// candidates, the ranges that Docker uses first, and the low part of 192.168.0.0/16, which routers for homes and small
/// offices use.
pub(super) const POOLS: [Ipv4Net; 2] = [
    Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 128, 0), 17),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 16, 0, 0), 16),
];
const PREFIX: u8 = 24;
/// The maximum number of networks of one host, without the predefined one.
const MAX_NETWORKS: usize = 256;

/// A request for a new network.
pub struct NetworkRequest {
    pub id: NetworkId,
    pub spec: NetworkSpec,
    pub created_ms: u64,
}

/// Networks and routes that a new network must not conflict with.
pub struct ExistingNetworks<'a> {
    pub own: &'a BTreeMap<NetworkId, LocalNetwork>,
    /// The cluster's networks that this host knows.
    pub cluster: &'a BTreeMap<NetworkId, Network>,
    pub routes: &'a HostRoutes,
}

pub fn plan(request: NetworkRequest, existing: &ExistingNetworks<'_>) -> Result<LocalNetwork, LocalRefusal> {
    let NetworkRequest { id, spec, created_ms } = request;
    spec.check().and_then(|()| spec.check_text()).map_err(LocalRefusal::Invalid)?;
    check_options(&spec)?;
    let parent = parent(&spec)?;
    existing.check_name(&spec.name)?;
    let created = existing.own.values().filter(|network| !network.is_predefined()).count();
    if created >= MAX_NETWORKS && spec.name.as_str() != HOST_BRIDGE {
        return Err(LocalRefusal::Limit(MAX_NETWORKS));
    }
    let subnets = existing.subnets(id, &spec)?;
    // The last assigned address of each subnet: none yet.
    let last = subnets.iter().map(|_| None).collect();
    Ok(LocalNetwork { id, spec, subnets, parent, last, created_ms })
}

fn check_options(spec: &NetworkSpec) -> Result<(), LocalRefusal> {
    let (driver, known, expected): (_, &[&str], _) = match spec.driver {
        Driver::Overlay => return Err(LocalRefusal::NotOfHost),
        Driver::Bridge => ("bridge", &["mtu"], "mtu=N"),
        Driver::Macvlan => {
            ("macvlan", &["mtu", "parent", "macvlan_mode"], "parent=INTERFACE, macvlan_mode=MODE or mtu=N")
        }
    };
    let unknown = spec.options.keys().find(|option| !known.contains(&option.as_str()));
    let overlay_option = if spec.encrypted {
        Some("encrypted")
    } else if spec.vni.is_some() {
        Some("vni")
    } else {
        None
    };
    match unknown.map(String::as_str).or(overlay_option) {
        Some(option) => {
            Err(LocalRefusal::Option { option: option.chars().take(80).collect(), driver, expected })
        }
        None => Ok(()),
    }
}

/// The parent interface of a macvlan network; `None` for a bridge.
fn parent(spec: &NetworkSpec) -> Result<Option<Parent>, LocalRefusal> {
    if spec.driver != Driver::Macvlan {
        return Ok(None);
    }
    let ifname = spec.options.get("parent").ok_or(LocalRefusal::NoParent)?;
    // The kernel accepts interface names of up to 15 bytes, without spaces and slashes.
    let plain = |c: char| c.is_ascii_graphic() && c != '/';
    if !(1..=15).contains(&ifname.len()) || !ifname.chars().all(plain) {
        return Err(LocalRefusal::Parent(ifname.chars().take(80).collect()));
    }
    let mode = spec.options.get("macvlan_mode").map_or(Ok(MacvlanMode::Bridge), |mode| mode.parse());
    let mode = mode.map_err(|e| LocalRefusal::Mode(e.to_string()))?;
    if spec.internal {
        return Err(LocalRefusal::InternalMacvlan);
    }
    if spec.ipam.iter().all(|config| config.subnet.is_none()) {
        return Err(LocalRefusal::NoSubnet);
    }
    Ok(Some(Parent { ifname: ifname.clone(), mode }))
}

impl ExistingNetworks<'_> {
    /// The name `bridge` is accepted, because the predefined network of that name is created through this check too.
    fn check_name(&self, name: &DnsName) -> Result<(), LocalRefusal> {
        let key = name.key();
        let is_reserved = HOST_NETWORKS.contains(&key.as_str()) && key != HOST_BRIDGE;
        if is_reserved || check_network_name(&key).is_err() {
            return Err(LocalRefusal::Reserved(name.clone()));
        }
        if self.own.values().any(|network| network.name() == name) {
            return Err(LocalRefusal::NameTaken { name: name.clone(), of_cluster: false });
        }
        if self.cluster.values().any(|network| network.name() == name) {
            return Err(LocalRefusal::NameTaken { name: name.clone(), of_cluster: true });
        }
        Ok(())
    }

    /// The requested subnets in their order, then a free one for each family that has none.
    fn subnets(&self, id: NetworkId, spec: &NetworkSpec) -> Result<Vec<Subnet>, LocalRefusal> {
        let mut subnets: Vec<Subnet> = Vec::new();
        for config in &spec.ipam {
            if let Some(cidr) = config.subnet {
                self.check_given(cidr, spec.driver)?;
                subnets.push(subnet(cidr, config)?);
            }
        }
        let has_ipv4 = subnets.iter().any(|subnet| subnet.cidr.addr().is_ipv4());
        let has_ipv6 = subnets.iter().any(|subnet| subnet.cidr.addr().is_ipv6());
        if spec.driver == Driver::Bridge && !has_ipv4 {
            let given: Vec<IpNet> = subnets.iter().map(|subnet| subnet.cidr).collect();
            subnets.push(subnet(self.free_subnet(&given)?, &IpamConfig::default())?);
        }
        if spec.driver == Driver::Bridge && spec.ipv6 && !has_ipv6 {
            subnets.push(subnet(unique_local(id), &IpamConfig::default())?);
        }
        Ok(subnets)
    }

    /// A requested subnet may overlap with a route of the host: the operator may know better. It may not overlap with
    /// the gateway's subnet, because sandboxes are on that bridge too.
    fn check_given(&self, subnet: IpNet, driver: Driver) -> Result<(), LocalRefusal> {
        if let Some((other, network)) = self.networks().find(|(net, _)| overlaps(net, &subnet)) {
            return Err(LocalRefusal::Overlap { subnet, other, network: Some(network.clone()) });
        }
        if driver != Driver::Macvlan
            && let Some(gateway) = self.routes.gateway
            && overlaps(&gateway, &subnet)
        {
            return Err(LocalRefusal::Overlap { subnet, other: gateway, network: None });
        }
        Ok(())
    }

    /// Every subnet, with the name of its network.
    fn networks(&self) -> impl Iterator<Item = (IpNet, &DnsName)> {
        let own = self.own.values().flat_map(|n| n.subnets.iter().map(|s| (s.cidr, n.name())));
        own.chain(self.cluster.values().flat_map(|n| n.subnets.iter().map(|s| (s.cidr, n.name()))))
    }

    fn free_subnet(&self, given: &[IpNet]) -> Result<IpNet, LocalRefusal> {
        let blocks = POOLS.iter().filter_map(|pool| pool.subnets(PREFIX).ok()).flatten().map(IpNet::V4);
        let routes = self.routes.destinations.iter().copied().chain(self.routes.gateway);
        let taken: Vec<IpNet> =
            self.networks().map(|(net, _)| net).chain(given.iter().copied()).chain(routes).collect();
        let mut free = blocks.filter(|block| !taken.iter().any(|net| overlaps(net, block)));
        free.next().ok_or(LocalRefusal::NoFreeSubnet)
    }
}

fn subnet(cidr: IpNet, config: &IpamConfig) -> Result<Subnet, LocalRefusal> {
    let aux_addresses = config.aux_addresses.clone();
    let gateway: Option<IpAddr> = config.gateway.or_else(|| default_gateway(&cidr, &aux_addresses));
    let gateway = gateway.ok_or(LocalRefusal::NoGateway(cidr))?;
    Ok(Subnet { cidr, gateway, ip_range: config.ip_range, aux_addresses })
}

/// A unique local /64 (RFC 4193 §3.2.2), derived from the network's random id.
fn unique_local(id: NetworkId) -> IpNet {
    let hash = id.as_str().bytes().fold(0u64, |sum, c| sum.wrapping_mul(36).wrapping_add(c.into()));
    // 56 bits go between the prefix fd00::/8 and the interface's 64 bits. The shift mixes in the bits that the mask cuts off.
    let bits = (hash ^ (hash >> 29)) & ((1 << 56) - 1);
    let address = Ipv6Addr::from((0xfd << 120) | (u128::from(bits) << 64));
    Ipv6Net::new(address, 64).map(IpNet::V6).unwrap_or_default()
}
