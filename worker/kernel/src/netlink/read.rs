//! Parses the bodies of rtnetlink messages (dumps and notifications) into values.

use super::uapi::*;
use super::wire::{attr, attrs, text, u16_at, u32_at};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr};
use swarm_model::{MacAddr, MacvlanMode, Vni};
use swarm_overlay::blocking_routes::{RefusalKind, RefusingRoute, RefusingRule};
use swarm_overlay::{ROUTE_PROTOCOL, Route};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Link {
    pub index: u32,
    pub name: String,
    pub alias: String,
    pub kind: String,
    pub mac: Option<MacAddr>,
    pub mtu: u32,
    pub up: bool,
    /// This notification says that the link has just gone down. It may be up again by now.
    pub fell: bool,
    pub loopback: bool,
    /// The link neither sends nor answers ARP requests.
    pub no_arp: bool,
    /// The link can send: the carrier is on and the kernel has processed that.
    pub operational: bool,
    /// The sysctl `disable_ipv6` is set, so the link can have no IPv6 address or route.
    pub is_ipv6_disabled: bool,
    pub master: Option<u32>,
    /// Index of a veth's other end, or of a macvlan interface's parent, in that interface's namespace.
    pub peer: Option<u32>,
    pub vxlan: Option<VxlanInfo>,
    pub bridge: Option<BridgeInfo>,
    pub port: Option<BridgePortInfo>,
    pub macvlan: Option<MacvlanMode>,
}

impl Link {
    /// False for loopback and dummy links: they may hold addresses, but packets leave by another link.
    pub fn can_send(&self) -> bool {
        !self.loopback && self.kind != "dummy"
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VxlanInfo {
    pub vni: Vni,
    pub port: u16,
    pub local: IpAddr,
    pub learning: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BridgeInfo {
    pub stp: bool,
    pub forward_delay: u32,
    pub snooping: bool,
    /// The bridge passes its frames to the IP firewall, whatever the namespace's sysctls say.
    pub nf_call: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BridgePortInfo {
    /// Learning, or any kind of flooding, is on.
    pub open: bool,
    pub neigh_suppress: bool,
    pub isolated: bool,
    pub hairpin: bool,
}

/// `IFF_LOOPBACK`.
const IFF_LOOPBACK: u32 = 8;

/// Reads the body of a link message.
pub fn link(body: &[u8]) -> Option<Link> {
    // `ifinfomsg` has 16 bytes: the index at byte 4, the flags at 8, and the mask of changed flags at 12.
    let (index, flags) = (u32_at(body, 4)?, u32_at(body, 8)?);
    let (up, loopback) = (flags & IFF_UP != 0, flags & IFF_LOOPBACK != 0);
    // A dump marks no flag as changed; the notification of a new link marks them all.
    let changed = u32_at(body, 12)?;
    let is_new_link = changed == u32::MAX;
    let fell = !up && changed & IFF_UP != 0 && !is_new_link;
    let no_arp = flags & IFF_NOARP != 0;
    let mut link = Link { index, up, fell, loopback, no_arp, ..Link::default() };
    for (kind, value) in attrs(body, 16) {
        match kind {
            IFLA_IFNAME => link.name = text(value).to_owned(),
            IFLA_IFALIAS => link.alias = text(value).to_owned(),
            IFLA_ADDRESS => link.mac = value.try_into().ok().map(MacAddr),
            IFLA_MTU => link.mtu = u32_at(value, 0)?,
            IFLA_OPERSTATE => link.operational = value.first().is_some_and(|v| OPERATIONAL.contains(v)),
            IFLA_MASTER => link.master = u32_at(value, 0),
            IFLA_LINK => link.peer = u32_at(value, 0),
            IFLA_LINKINFO => link_info(&mut link, value),
            IFLA_AF_SPEC => link.is_ipv6_disabled = is_ipv6_disabled(value),
            _ => {}
        }
    }
    Some(link)
}

fn is_ipv6_disabled(families: &[u8]) -> bool {
    let settings = attr(families, 0, AF_INET6.into()).and_then(|ipv6| attr(ipv6, 0, INET6_CONF));
    let value = settings.and_then(|all| u32_at(all, DEVCONF_DISABLE_IPV6 * size_of::<u32>()));
    value.is_some_and(|value| value != 0)
}

fn link_info(link: &mut Link, info: &[u8]) {
    link.kind = attr(info, 0, INFO_KIND).map(text).unwrap_or_default().to_owned();
    let data = attr(info, 0, INFO_DATA).unwrap_or_default();
    match link.kind.as_str() {
        "vxlan" => link.vxlan = vxlan_info(data),
        "bridge" => link.bridge = Some(bridge_info(data)),
        "macvlan" => link.macvlan = macvlan_mode(data),
        _ => {}
    }
    if attr(info, 0, INFO_SLAVE_KIND).map(text) == Some("bridge") {
        link.port = attr(info, 0, INFO_SLAVE_DATA).map(port_info);
    }
}

fn macvlan_mode(data: &[u8]) -> Option<MacvlanMode> {
    match attr(data, 0, MACVLAN_MODE).and_then(|v| u32_at(v, 0))? {
        MACVLAN_PRIVATE => Some(MacvlanMode::Private),
        MACVLAN_VEPA => Some(MacvlanMode::Vepa),
        MACVLAN_BRIDGE => Some(MacvlanMode::Bridge),
        MACVLAN_PASSTHRU => Some(MacvlanMode::Passthru),
        _ => None,
    }
}

fn vxlan_info(data: &[u8]) -> Option<VxlanInfo> {
    let local = attr(data, 0, VXLAN_LOCAL).or_else(|| attr(data, 0, VXLAN_LOCAL6)).and_then(ip);
    Some(VxlanInfo {
        vni: attr(data, 0, VXLAN_ID).and_then(|v| u32_at(v, 0)).and_then(Vni::from_kernel)?,
        port: attr(data, 0, VXLAN_PORT).and_then(|v| u16_at(v, 0)).map(u16::from_be)?,
        local: local.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        learning: is_set(data, VXLAN_LEARNING),
    })
}

fn bridge_info(data: &[u8]) -> BridgeInfo {
    let number = |kind| attr(data, 0, kind).and_then(|v| u32_at(v, 0)).unwrap_or_default();
    BridgeInfo {
        stp: number(BR_STP_STATE) != 0,
        forward_delay: number(BR_FORWARD_DELAY),
        snooping: is_set(data, BR_MCAST_SNOOPING),
        nf_call: BR_NF_CALL.into_iter().any(|kind| is_set(data, kind)),
    }
}

fn port_info(data: &[u8]) -> BridgePortInfo {
    let openings = [BRPORT_LEARNING, BRPORT_UNICAST_FLOOD, BRPORT_MCAST_FLOOD, BRPORT_BCAST_FLOOD];
    BridgePortInfo {
        open: openings.into_iter().any(|kind| is_set(data, kind)),
        neigh_suppress: is_set(data, BRPORT_NEIGH_SUPPRESS),
        isolated: is_set(data, BRPORT_ISOLATED),
        hairpin: is_set(data, BRPORT_HAIRPIN),
    }
}

fn is_set(data: &[u8], kind: u16) -> bool {
    attr(data, 0, kind).and_then(|v| v.first()).is_some_and(|v| *v != 0)
}

pub fn ip(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

/// An address and the index of its interface.
pub fn address(body: &[u8]) -> Option<(u32, IpNet)> {
    // `ifaddrmsg` has 8 bytes: the prefix length at byte 1, the flags at 2, and the index at 4.
    let (length, index) = (*body.get(1)?, u32_at(body, 4)?);
    let address = attr(body, 8, IFA_LOCAL).or_else(|| attr(body, 8, IFA_ADDRESS)).and_then(ip)?;
    Some((index, IpNet::new(address, length).ok()?))
}

/// Whether the kernel does not use this address, because another machine had it already. It checks this only for IPv6.
pub fn is_refused_address(body: &[u8]) -> bool {
    body.get(2).is_some_and(|flags| flags & DAD_FAILED != 0)
}

/// A route of the main table that carries our protocol number, and the index of its interface.
pub fn route(body: &[u8]) -> Option<(u32, Route)> {
    // `rtmsg` has the table at byte 4, the protocol at 5, and the type at 7.
    let ours =
        *body.get(5)? == ROUTE_PROTOCOL && *body.get(4)? == TABLE_MAIN && *body.get(7)? == ROUTE_UNICAST;
    if !ours {
        return None;
    }
    let RouteWithHops { to, hops, .. } = route_with_hops(body)?;
    hops.first().map(|hop| (hop.interface, Route { to, via: hop.via }))
}

fn refusal_kind(number: u8) -> Option<RefusalKind> {
    match number {
        ROUTE_BLACKHOLE => Some(RefusalKind::Blackhole),
        ROUTE_UNREACHABLE => Some(RefusalKind::Unreachable),
        ROUTE_PROHIBIT => Some(RefusalKind::Prohibit),
        _ => None,
    }
}

/// A route that refuses packets.
pub fn refusing_route(body: &[u8]) -> Option<RefusingRoute> {
    // `rtmsg` has the family at byte 0, the prefix length at 1, the table at 4, and the type at 7.
    let (family, length) = (*body.first()?, *body.get(1)?);
    let kind = refusal_kind(*body.get(7)?)?;
    let unspecified = if family == AF_INET { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let to = attr(body, ROUTE_HEADER, RTA_DST).and_then(ip).unwrap_or(unspecified);
    let table = attr(body, ROUTE_HEADER, RTA_TABLE).and_then(|value| u32_at(value, 0));
    let table = table.unwrap_or_else(|| body.get(4).copied().unwrap_or_default().into());
    Some(RefusingRoute { kind, to: IpNet::new(to, length).ok()?, table })
}

/// A routing rule that refuses packets. `None` if it has a selector that is not evaluated here, such as a packet mark.
pub fn refusing_rule(body: &[u8]) -> Option<RefusingRule> {
    const UNDERSTOOD: [u16; 9] = [
        FRA_DST,
        FRA_SRC,
        FRA_PRIORITY,
        FRA_SUPPRESS_IFGROUP,
        FRA_SUPPRESS_PREFIXLEN,
        FRA_TABLE,
        FRA_PROTOCOL,
        FRA_IP_PROTO,
        FRA_DPORT_RANGE,
    ];
    // `fib_rule_hdr` has 12 bytes: two prefix lengths and the type of service from byte 1, the action at 7, and the flags at 8.
    let (to_length, from_length, type_of_service) = (*body.get(1)?, *body.get(2)?, *body.get(3)?);
    let (kind, flags) = (refusal_kind(*body.get(7)?)?, u32_at(body, 8)?);
    // Kernels since 6.15 add a mask to the port. A mask of all ones does not change what the rule matches.
    let is_whole_port = |kind, mask: &[u8]| kind == FRA_DPORT_MASK && u16_at(mask, 0) == Some(u16::MAX);
    let is_understood =
        attrs(body, 12).all(|(kind, value)| UNDERSTOOD.contains(&kind) || is_whole_port(kind, value));
    if !is_understood || type_of_service != 0 || flags & RULE_INVERTED != 0 {
        return None;
    }
    let value = |kind| attr(body, 12, kind);
    let net = |kind, length| IpNet::new(value(kind).and_then(ip)?, length).ok();
    let ports = value(FRA_DPORT_RANGE).and_then(|range| Some(u16_at(range, 0)?..=u16_at(range, 2)?));
    Some(RefusingRule {
        priority: value(FRA_PRIORITY).and_then(|value| u32_at(value, 0)).unwrap_or_default(),
        kind,
        from: net(FRA_SRC, from_length),
        to: net(FRA_DST, to_length),
        protocol: value(FRA_IP_PROTO).and_then(|value| value.first().copied()),
        ports,
    })
}

/// An interface's index, and its setting `forwarding`. `None` for notifications about other settings.
pub fn forwarding(body: &[u8]) -> Option<(u32, u32)> {
    let number = |kind| attr(body, 4, kind).and_then(|value| u32_at(value, 0));
    Some((number(SETTINGS_INDEX)?, number(SETTINGS_FORWARDING)?))
}

/// Like [`forwarding`]. `None` also for the notification about a new interface, which lists all of its settings.
pub fn changed_forwarding(body: &[u8]) -> Option<(u32, u32)> {
    let lists_other_settings = attr(body, 4, SETTINGS_SOURCE_CHECK).is_some();
    if lists_other_settings { None } else { forwarding(body) }
}

/// One entry of a neighbor or forwarding table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Neighbour {
    pub family: u8,
    pub index: u32,
    pub state: u16,
    pub flags: u8,
    /// The neighbor's address; for a forwarding entry, that of the other host.
    pub to: Option<IpAddr>,
    pub mac: Option<MacAddr>,
    /// The entry is in the bridge's table, not in the device's own.
    pub in_bridge: bool,
}

impl Neighbour {
    /// True for an entry of a bridge's table like those that swarmd adds. The others are the bridge's own (permanent), or
    /// were learned.
    pub fn is_static(&self) -> bool {
        self.state & NUD_NOARP != 0 && self.state & NUD_PERMANENT == 0
    }
}

/// Reads the body of a neighbor message: the 12 bytes of `ndmsg`, then attributes.
pub fn neighbour(body: &[u8]) -> Option<Neighbour> {
    Some(Neighbour {
        family: *body.first()?,
        index: u32_at(body, 4)?,
        state: u16_at(body, 8)?,
        flags: *body.get(10)?,
        to: attr(body, 12, NDA_DST).and_then(ip),
        mac: attr(body, 12, NDA_LLADDR).and_then(|v| v.try_into().ok()).map(MacAddr),
        in_bridge: attr(body, 12, NDA_MASTER).is_some(),
    })
}

/// A unicast or local route. Routes that drop packets are left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteWithHops {
    pub to: IpNet,
    /// The namespace itself has these addresses.
    pub is_local: bool,
    pub hops: Vec<NextHop>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NextHop {
    /// Index of the outgoing interface.
    pub interface: u32,
    /// The router. An IPv4 route can lead to a router with an IPv6 address.
    pub via: Option<IpAddr>,
}

/// The size of `struct rtmsg`.
pub const ROUTE_HEADER: usize = 12;

/// `None` if the route drops packets, or is for broadcasts or multicasts.
pub fn route_with_hops(body: &[u8]) -> Option<RouteWithHops> {
    let (family, length, kind) = (*body.first()?, *body.get(1)?, *body.get(7)?);
    if ![ROUTE_UNICAST, ROUTE_LOCAL].contains(&kind) {
        return None;
    }
    let unspecified = if family == AF_INET { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let to = attr(body, ROUTE_HEADER, RTA_DST).and_then(ip).unwrap_or(unspecified);
    let single = attr(body, ROUTE_HEADER, RTA_OIF).and_then(|index| u32_at(index, 0));
    let single = single.map(|interface| NextHop { interface, via: router(body, ROUTE_HEADER) });
    let several = attr(body, ROUTE_HEADER, RTA_MULTIPATH).map(next_hops).unwrap_or_default();
    let hops = single.into_iter().chain(several).collect();
    Some(RouteWithHops { to: IpNet::new(to, length).ok()?, is_local: kind == ROUTE_LOCAL, hops })
}

/// The router in a route or next hop whose attributes begin after `skip` bytes.
pub fn router(bytes: &[u8], skip: usize) -> Option<IpAddr> {
    // `RTA_VIA` has a router of the other IP version: two bytes for its family, then its address.
    let other_family = || attr(bytes, skip, RTA_VIA).and_then(|via| ip(via.get(2..)?));
    attr(bytes, skip, RTA_GATEWAY).and_then(ip).or_else(other_family)
}

/// Parses a list of `struct rtnexthop`. Each has its total length at byte 0 and its interface at byte 4, followed by attributes.
pub fn next_hops(mut list: &[u8]) -> Vec<NextHop> {
    const HEADER: usize = 8;
    let mut hops = Vec::new();
    while let Some(length) = u16_at(list, 0).map(usize::from).filter(|length| *length >= HEADER) {
        let Some((hop, interface)) = list.get(..length).zip(u32_at(list, 4)) else { break };
        hops.push(NextHop { interface, via: router(hop, HEADER) });
        list = list.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    hops
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(body: Vec<u8>) {
            drop((link(&body), address(&body), is_refused_address(&body), route(&body), neighbour(&body), forwarding(&body)));
            let _ = (refusing_route(&body), refusing_rule(&body));
        }
    }
}
