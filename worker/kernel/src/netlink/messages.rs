//! Builds rtnetlink requests about links, addresses, routes, neighbor and forwarding entries.

use super::read::Link;
use super::uapi::*;
use super::wire::Messages;
use ipnet::IpNet;
use std::net::IpAddr;
use std::os::fd::RawFd;
use swarm_model::{MacAddr, MacvlanMode, Protocol};
use swarm_overlay::blocking_routes::VxlanFlow;
use swarm_overlay::{Bridge, PortLink, PortName, ROUTE_METRIC, ROUTE_PROTOCOL, Route, Vxlan};

/// `ifinfomsg`.
pub fn link_header(index: u32, flags: u32, change: u32) -> [u8; 16] {
    let mut header = [0; 16];
    header[4..8].copy_from_slice(&index.to_ne_bytes());
    header[8..12].copy_from_slice(&flags.to_ne_bytes());
    header[12..16].copy_from_slice(&change.to_ne_bytes());
    header
}

/// `ifinfomsg` that sets a link up.
const UP: [u8; 16] = {
    let [a, b, c, d] = IFF_UP.to_ne_bytes();
    [0, 0, 0, 0, 0, 0, 0, 0, a, b, c, d, a, b, c, d]
};

pub fn attr_ip(messages: &mut Messages, kind: u16, ip: IpAddr) {
    match ip {
        IpAddr::V4(ip) => messages.attr(kind, &ip.octets()),
        IpAddr::V6(ip) => messages.attr(kind, &ip.octets()),
    };
}

pub fn family(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { AF_INET } else { AF_INET6 }
}

pub fn get_link(messages: &mut Messages, name: &str) {
    messages.begin(GET_LINK, 0, &link_header(0, 0, 0)).attr_text(IFLA_IFNAME, name);
}

pub fn get_link_at(messages: &mut Messages, index: u32) {
    messages.begin(GET_LINK, 0, &link_header(index, 0, 0));
}

/// Creates a bridge and sets it up. It gets a MAC of its own: a bridge that takes over a port's MAC loses all its neighbor entries
/// whenever ports change.
pub fn add_bridge(messages: &mut Messages, name: &str, bridge: &Bridge) {
    messages.begin(NEW_LINK, CREATE | EXCLUSIVE, &link_header(0, 0, 0)).attr_text(IFLA_IFNAME, name);
    messages.attr_u32(IFLA_MTU, bridge.mtu).attr(IFLA_ADDRESS, &bridge.mac.0);
    bridge_info(messages);
    no_link_local(messages, name);
    set_up(messages, name);
}

/// Sets a bridge's MTU and options. `mac` is `None` unless it must change: setting it, even to the same value, deletes every neighbor
/// entry on the bridge.
pub fn set_bridge(messages: &mut Messages, name: &str, mtu: u32, mac: Option<MacAddr>) {
    messages.begin(NEW_LINK, 0, &UP).attr_text(IFLA_IFNAME, name).attr_u32(IFLA_MTU, mtu);
    if let Some(mac) = mac {
        messages.attr(IFLA_ADDRESS, &mac.0);
    }
    bridge_info(messages);
}

fn bridge_info(messages: &mut Messages) {
    let info = messages.open(IFLA_LINKINFO);
    messages.attr(INFO_KIND, b"bridge");
    let data = messages.open(INFO_DATA);
    messages.attr_u32(BR_STP_STATE, 0).attr_u32(BR_FORWARD_DELAY, 0).attr_u8(BR_MCAST_SNOOPING, 0);
    for kind in BR_NF_CALL {
        messages.attr_u8(kind, 0);
    }
    messages.close(data);
    messages.close(info);
}

pub fn set_up(messages: &mut Messages, name: &str) {
    messages.begin(NEW_LINK, 0, &UP).attr_text(IFLA_IFNAME, name);
}

/// Keeps the kernel from adding a link-local IPv6 address. The kernel refuses this where IPv6 is off; callers may ignore that error.
pub fn no_link_local(messages: &mut Messages, name: &str) {
    messages.begin(NEW_LINK, 0, &link_header(0, 0, 0)).attr_text(IFLA_IFNAME, name);
    let spec = messages.open(IFLA_AF_SPEC);
    let inet6 = messages.open(u16::from(AF_INET6));
    messages.attr_u8(INET6_ADDR_GEN_MODE, GEN_MODE_NONE);
    messages.close(inet6);
    messages.close(spec);
}

/// Creates a VXLAN device in the namespace `namespace`. Its UDP socket is in the namespace of the netlink socket that sends this message.
pub fn add_vxlan(messages: &mut Messages, name: &str, vxlan: &Vxlan, namespace: RawFd) {
    messages.begin(NEW_LINK, CREATE | EXCLUSIVE, &link_header(0, 0, 0));
    messages.attr_text(IFLA_IFNAME, name).attr_u32(IFLA_MTU, vxlan.mtu);
    messages.attr_u32(IFLA_NET_NS_FD, namespace.cast_unsigned());
    let info = messages.open(IFLA_LINKINFO);
    messages.attr(INFO_KIND, b"vxlan");
    let data = messages.open(INFO_DATA);
    messages.attr_u32(VXLAN_ID, vxlan.vni.get()).attr(VXLAN_PORT, &vxlan.port.to_be_bytes());
    let local = if vxlan.local.is_ipv4() { VXLAN_LOCAL } else { VXLAN_LOCAL6 };
    attr_ip(messages, local, vxlan.local);
    messages.attr_u8(VXLAN_LEARNING, 0);
    messages.close(data);
    messages.close(info);
}

/// Attaches the device to the bridge. The bridge answers ARP and NDP from its neighbor entries (`neigh_suppress`), floods no frames to the
/// device, and learns no addresses from it.
pub fn set_vxlan(messages: &mut Messages, name: &str, mtu: u32, bridge: u32) {
    no_link_local(messages, name);
    messages.begin(NEW_LINK, 0, &UP).attr_text(IFLA_IFNAME, name);
    messages.attr_u32(IFLA_MTU, mtu).attr_u32(IFLA_MASTER, bridge);
    messages.begin(NEW_LINK, 0, &link_header(0, 0, 0)).attr_text(IFLA_IFNAME, name);
    port_info(messages, |m| {
        m.attr_u8(BRPORT_LEARNING, 0).attr_u8(BRPORT_UNICAST_FLOOD, 0).attr_u8(BRPORT_MCAST_FLOOD, 0);
        m.attr_u8(BRPORT_BCAST_FLOOD, 0).attr_u8(BRPORT_NEIGH_SUPPRESS, 1);
    });
}

fn port_info(messages: &mut Messages, fill: impl FnOnce(&mut Messages)) {
    let info = messages.open(IFLA_LINKINFO);
    messages.attr(INFO_SLAVE_KIND, b"bridge");
    let data = messages.open(INFO_SLAVE_DATA);
    fill(messages);
    messages.close(data);
    messages.close(info);
}

/// Creates a port: a veth pair with its host end on the bridge, if one is given, and the other end in the sandbox with its final name and
/// MAC.
pub fn add_port(
    messages: &mut Messages,
    port: PortName,
    link: &PortLink,
    bridge: Option<u32>,
    sandbox: RawFd,
) {
    messages.begin(NEW_LINK, CREATE | EXCLUSIVE, &link_header(0, 0, 0));
    messages.attr_text(IFLA_IFNAME, port.as_str()).attr_u32(IFLA_MTU, link.host_mtu);
    if let Some(bridge) = bridge {
        messages.attr_u32(IFLA_MASTER, bridge);
    }
    let info = messages.open(IFLA_LINKINFO);
    messages.attr(INFO_KIND, b"veth");
    let data = messages.open(INFO_DATA);
    let peer = messages.open(VETH_PEER);
    messages.raw(&link_header(0, 0, 0));
    messages.attr_text(IFLA_IFNAME, &link.inside.ifname).attr(IFLA_ADDRESS, &link.mac.0);
    messages.attr_u32(IFLA_MTU, link.mtu).attr_u32(IFLA_NET_NS_FD, sandbox.cast_unsigned());
    messages.close(peer);
    messages.close(data);
    messages.close(info);
}

/// Creates a macvlan interface in the sandbox with its final name and MAC. `parent` is the index of the parent interface.
pub fn add_macvlan(messages: &mut Messages, link: &PortLink, parent: u32, mode: MacvlanMode, sandbox: RawFd) {
    messages.begin(NEW_LINK, CREATE | EXCLUSIVE, &link_header(0, 0, 0));
    messages.attr_text(IFLA_IFNAME, &link.inside.ifname).attr(IFLA_ADDRESS, &link.mac.0);
    messages.attr_u32(IFLA_LINK, parent).attr_u32(IFLA_NET_NS_FD, sandbox.cast_unsigned());
    if link.mtu > 0 {
        messages.attr_u32(IFLA_MTU, link.mtu);
    }
    macvlan_info(messages, mode);
}

/// Creates the macvlan interface that connects an exposed port to its bridge, in the namespace `overlay`. `end` is the index of the host
/// end.
pub fn add_exposed_plug(messages: &mut Messages, port: PortName, end: u32, mtu: u32, overlay: RawFd) {
    messages.begin(NEW_LINK, CREATE | EXCLUSIVE, &link_header(0, 0, 0));
    messages.attr_text(IFLA_IFNAME, port.as_str()).attr_u32(IFLA_MTU, mtu);
    messages.attr_u32(IFLA_LINK, end).attr_u32(IFLA_NET_NS_FD, overlay.cast_unsigned());
    macvlan_info(messages, MacvlanMode::Passthru);
}

/// Begins a change of an interface. `new_name` is `None` unless the name differs: while an interface is up, kernels before 6.2 refuse
/// even the name that it has.
pub fn change_link(messages: &mut Messages, index: u32, new_name: Option<&str>) {
    messages.begin(NEW_LINK, 0, &link_header(index, 0, 0));
    if let Some(name) = new_name {
        messages.attr_text(IFLA_IFNAME, name);
    }
}

/// Sets name, alias and MTU of an exposed port's host end.
pub fn set_exposed_end(messages: &mut Messages, port: PortName, end: &Link, mtu: u32) {
    change_link(messages, end.index, Some(port.as_str()).filter(|name| *name != end.name));
    messages.attr(IFLA_IFALIAS, port.ifalias().as_bytes()).attr_u32(IFLA_MTU, mtu);
}

pub fn set_up_without_arp(messages: &mut Messages, index: u32) {
    messages.begin(NEW_LINK, 0, &link_header(index, IFF_UP | IFF_NOARP, IFF_UP | IFF_NOARP));
}

fn macvlan_info(messages: &mut Messages, mode: MacvlanMode) {
    let info = messages.open(IFLA_LINKINFO);
    messages.attr(INFO_KIND, b"macvlan");
    let data = messages.open(INFO_DATA);
    messages.attr_u32(
        MACVLAN_MODE,
        match mode {
            MacvlanMode::Private => MACVLAN_PRIVATE,
            MacvlanMode::Vepa => MACVLAN_VEPA,
            MacvlanMode::Bridge => MACVLAN_BRIDGE,
            MacvlanMode::Passthru => MACVLAN_PASSTHRU,
        },
    );
    messages.close(data);
    messages.close(info);
}

/// Sets up the interface of a port that is on the bridge: alias, MTU, bridge, isolation and hairpin mode.
pub fn set_port_host(messages: &mut Messages, port: PortName, link: &PortLink, bridge: u32) {
    let name = port.as_str();
    no_link_local(messages, name);
    messages.begin(NEW_LINK, 0, &UP).attr_text(IFLA_IFNAME, name);
    messages.attr(IFLA_IFALIAS, port.ifalias().as_bytes()).attr_u32(IFLA_MTU, link.host_mtu);
    messages.attr_u32(IFLA_MASTER, bridge);
    messages.begin(NEW_LINK, 0, &link_header(0, 0, 0)).attr_text(IFLA_IFNAME, name);
    port_info(messages, |m| {
        m.attr_u8(BRPORT_ISOLATED, u8::from(link.isolated));
        m.attr_u8(BRPORT_HAIRPIN, u8::from(link.hairpin));
    });
}

/// A port's interface in its sandbox.
#[derive(Clone, Copy)]
pub struct InnerEnd<'a> {
    pub index: u32,
    pub new_name: Option<&'a str>,
    /// `None` unless it must change: setting it, even to the same value, deletes every neighbor entry of the interface.
    pub new_mac: Option<MacAddr>,
}

/// Sets up a port's inner end: name, alias and MTU. Also sets the sandbox's loopback up.
pub fn set_port_inside(messages: &mut Messages, port: PortName, link: &PortLink, end: InnerEnd<'_>) {
    let name = &link.inside.ifname;
    change_link(messages, end.index, end.new_name);
    messages.attr(IFLA_IFALIAS, port.ifalias().as_bytes());
    if link.mtu > 0 {
        messages.attr_u32(IFLA_MTU, link.mtu);
    }
    if let Some(mac) = end.new_mac {
        messages.attr(IFLA_ADDRESS, &mac.0);
    }
    no_link_local(messages, name);
    set_up(messages, name);
    set_up(messages, "lo");
}

/// Marks an interface as the inner end of a port by its alias, and changes nothing else but its link-local address mode.
pub fn set_alias(messages: &mut Messages, name: &str, port: PortName) {
    no_link_local(messages, name);
    messages.begin(NEW_LINK, 0, &link_header(0, 0, 0)).attr_text(IFLA_IFNAME, name);
    messages.attr(IFLA_IFALIAS, port.ifalias().as_bytes());
}

/// Milliseconds between two ARP or NDP requests. With the kernel's default of one second, the first packet would wait that long if a
/// request is lost.
const REQUEST_INTERVAL_MS: u64 = 100;
/// The number of requests before the kernel gives up on a neighbor: three seconds in all, as by default.
const MAX_REQUESTS: u32 = 30;

/// Sets how often an interface asks for its neighbors. The kernel refuses this for an address family that the interface does not have.
pub fn set_neighbour_requests(messages: &mut Messages, index: u32) {
    for (family, table) in [(AF_INET, "arp_cache"), (AF_INET6, "ndisc_cache")] {
        messages.begin(SET_NEIGHBOUR_TABLE, 0, &[family, 0, 0, 0]).attr_text(NDTA_NAME, table);
        let parameters = messages.open(NDTA_PARMS);
        messages.attr_u32(NDTPA_IFINDEX, index).attr(NDTPA_RETRANS_TIME, &REQUEST_INTERVAL_MS.to_ne_bytes());
        messages.attr_u32(NDTPA_UCAST_PROBES, MAX_REQUESTS).attr_u32(NDTPA_MCAST_PROBES, MAX_REQUESTS);
        messages.close(parameters);
    }
}

pub fn set_down(messages: &mut Messages, index: u32) {
    messages.begin(NEW_LINK, 0, &link_header(index, 0, IFF_UP));
}

pub fn delete_link(messages: &mut Messages, name: &str) {
    messages.begin(DEL_LINK, 0, &link_header(0, 0, 0)).attr_text(IFLA_IFNAME, name);
}

/// Puts an interface into a group, for [`delete_group`]. It must be found by its index: if there were no interface of a given name, the
/// kernel would apply the change to the members of the group.
pub fn set_group(messages: &mut Messages, index: u32, group: u32) {
    messages.begin(NEW_LINK, 0, &link_header(index, 0, 0)).attr_u32(IFLA_GROUP, group);
}

pub fn delete_group(messages: &mut Messages, group: u32) {
    messages.begin(DEL_LINK, 0, &link_header(0, 0, 0)).attr_u32(IFLA_GROUP, group);
}

pub fn delete_index(messages: &mut Messages, index: u32) {
    messages.begin(DEL_LINK, 0, &link_header(index, 0, 0));
}

/// Adds or deletes an address of a sandbox; `kind` is NEW_ADDR or DEL_ADDR.
///
/// The address is used without duplicate detection, because the cluster allocates each address once. The kernel adds no route to the subnet
/// (`noprefixroute`): swarmd adds that route itself. So it notices if somebody deletes the route, and puts it back.
pub fn address(messages: &mut Messages, kind: u16, index: u32, net: IpNet) {
    flagged_address(messages, kind, index, net, NO_PREFIX_ROUTE | NO_DAD);
}

/// Adds or deletes the gateway's address. The kernel adds the route to its subnet.
pub fn gateway_address(messages: &mut Messages, kind: u16, index: u32, net: IpNet) {
    flagged_address(messages, kind, index, net, 0);
}

fn flagged_address(messages: &mut Messages, kind: u16, index: u32, net: IpNet, address_flags: u32) {
    let ip = net.addr();
    let flags = if kind == NEW_ADDR { CREATE | REPLACE } else { 0 };
    let link_local = matches!(ip, IpAddr::V6(v6) if v6.is_unicast_link_local());
    let scope = if link_local { SCOPE_LINK } else { SCOPE_UNIVERSE };
    let mut header = [family(ip), net.prefix_len(), 0, scope, 0, 0, 0, 0];
    header[4..8].copy_from_slice(&index.to_ne_bytes());
    messages.begin(kind, flags, &header);
    attr_ip(messages, IFA_LOCAL, ip);
    attr_ip(messages, IFA_ADDRESS, ip);
    if kind != NEW_ADDR {
        return;
    }
    if let IpNet::V4(v4) = net {
        attr_ip(messages, IFA_BROADCAST, v4.broadcast().into());
    }
    messages.attr_u32(IFA_FLAGS, address_flags);
}

/// Adds or deletes a route; `kind` is NEW_ROUTE or DEL_ROUTE.
///
/// A new route never replaces another: if there is a route with the same destination and metric, the kernel refuses the new one. Only
/// routes with our protocol number are deleted, whatever their metric.
pub fn route(messages: &mut Messages, kind: u16, index: u32, route: &Route) {
    let flags = if kind == NEW_ROUTE { CREATE | EXCLUSIVE } else { 0 };
    let scope = if route.via.is_none() && route.to.addr().is_ipv4() { SCOPE_LINK } else { SCOPE_UNIVERSE };
    let (family, length) = (family(route.to.addr()), route.to.prefix_len());
    let header = [family, length, 0, 0, TABLE_MAIN, ROUTE_PROTOCOL, scope, ROUTE_UNICAST, 0, 0, 0, 0];
    messages.begin(kind, flags, &header);
    if length > 0 {
        attr_ip(messages, RTA_DST, route.to.network());
    }
    if let Some(via) = route.via {
        attr_ip(messages, RTA_GATEWAY, via);
    }
    messages.attr_u32(RTA_OIF, index);
    if kind == NEW_ROUTE {
        messages.attr_u32(RTA_PRIORITY, ROUTE_METRIC);
    }
}

/// Asks for the route to an address. `ROUTE_LOCAL` in the answer means that the address belongs to this namespace.
pub fn get_route(messages: &mut Messages, to: IpAddr) {
    let length = if to.is_ipv4() { 32 } else { 128 };
    messages.begin(GET_ROUTE, 0, &[family(to), length, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    attr_ip(messages, RTA_DST, to);
}

/// Like [`get_route`], for VXLAN packets. Routing rules may treat these differently.
pub fn get_vxlan_route(messages: &mut Messages, flow: &VxlanFlow) {
    let length = if flow.to.is_ipv4() { 32 } else { 128 };
    messages.begin(GET_ROUTE, 0, &[family(flow.to), length, length, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    attr_ip(messages, RTA_DST, flow.to);
    attr_ip(messages, RTA_SRC, flow.from);
    messages.attr_u8(RTA_IP_PROTO, Protocol::Udp.number()).attr(RTA_DPORT, &flow.port.to_be_bytes());
}

/// `ndmsg`.
fn neighbour_header(family: u8, index: u32, state: u16, flags: u8) -> [u8; 12] {
    let mut header = [0; 12];
    header[0] = family;
    header[4..8].copy_from_slice(&index.to_ne_bytes());
    header[8..10].copy_from_slice(&state.to_ne_bytes());
    header[10] = flags;
    header
}

/// Adds or replaces the forwarding entry of a remote endpoint. Its neighbor entry is on the bridge, which answers ARP and NDP for it, so
/// nothing is flooded to other hosts.
///
/// One message changes both tables: the VXLAN device's own and the bridge's.
pub fn put_fdb(messages: &mut Messages, vxlan: u32, mac: MacAddr, vtep: IpAddr) {
    let header = neighbour_header(AF_BRIDGE, vxlan, NUD_NOARP | NUD_REACHABLE, NTF_SELF | NTF_MASTER);
    messages.begin(NEW_NEIGH, CREATE | REPLACE, &header).attr(NDA_LLADDR, &mac.0);
    attr_ip(messages, NDA_DST, vtep);
}

/// Deletes a forwarding entry. `flags` selects the tables: NTF_SELF (the device's), NTF_MASTER (the bridge's) or both.
pub fn delete_fdb(messages: &mut Messages, vxlan: u32, mac: MacAddr, flags: u8) {
    messages.begin(DEL_NEIGH, 0, &neighbour_header(AF_BRIDGE, vxlan, 0, flags)).attr(NDA_LLADDR, &mac.0);
}

pub fn put_neighbour(messages: &mut Messages, bridge: u32, ip: IpAddr, mac: MacAddr) {
    let header = neighbour_header(family(ip), bridge, NUD_PERMANENT, 0);
    messages.begin(NEW_NEIGH, CREATE | REPLACE, &header);
    attr_ip(messages, NDA_DST, ip);
    messages.attr(NDA_LLADDR, &mac.0);
}

pub fn delete_neighbour(messages: &mut Messages, bridge: u32, ip: IpAddr) {
    messages.begin(DEL_NEIGH, 0, &neighbour_header(family(ip), bridge, 0, 0));
    attr_ip(messages, NDA_DST, ip);
}

/// Requests the entries of one device, from its own table and from its bridge's.
pub fn dump_fdb(messages: &mut Messages, vxlan: u32) {
    // The kernel filters by device only if the request has a link header, as `bridge fdb` sends it.
    let mut header = link_header(vxlan, 0, 0);
    header[0] = AF_BRIDGE;
    messages.begin(GET_NEIGH, 0, &header);
}

pub fn dump_neighbours(messages: &mut Messages, family: u8, bridge: u32) {
    messages.begin(GET_NEIGH, 0, &neighbour_header(family, 0, 0, 0)).attr_u32(NDA_IFINDEX, bridge);
}
