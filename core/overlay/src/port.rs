//! Derives the port of a sandbox: its interface with addresses and routes, and the source addresses it may use.

use crate::memo::Memo;
use crate::names::{GATEWAY_IFNAME, NetnsPath};
use crate::sandbox::Local;
use crate::{Inside, LocalSandbox, Port, PortLink, PortName, Route, SandboxKind, tap};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_model::{EndpointId, MacAddr, Parent, Subnet, mac_for_ip};

/// Everything that an endpoint's port on its network's bridge is derived from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EndpointPort {
    sandbox: Arc<LocalSandbox>,
    endpoint: EndpointId,
    mac: MacAddr,
    addresses: Vec<IpNet>,
    subnets: Arc<[IpNet]>,
    mtu: u32,
    is_isolated: bool,
}

/// Everything that the port of a macvlan interface is derived from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MacvlanPort {
    pub(crate) endpoint: EndpointPort,
    pub(crate) parent: Option<Parent>,
    /// The gateways of the network's subnets. Empty if the sandbox reaches the external network in another way.
    pub(crate) gateways: Vec<IpAddr>,
}

/// Everything that a sandbox's port on the gateway bridge is derived from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GatewayPort {
    pub(crate) netns: NetnsPath,
    pub(crate) address: Ipv4Addr,
    /// The gateway bridge's address and subnet.
    pub(crate) gateway_cidr: Ipv4Net,
    pub(crate) mtu: u32,
    /// Other sandboxes of this host can reach this one through a published port.
    pub(crate) is_reachable: bool,
}

/// The ports of these endpoints on their network's bridge. On `ingress`, all but the router's are isolated.
pub(crate) fn ports_on_bridge(
    locals: &[Local<'_>],
    subnets: &[Subnet],
    mtu: u32,
    is_ingress: bool,
    memo: &mut PortMemo,
) -> BTreeMap<PortName, Arc<Port>> {
    let subnets = cidrs(subnets);
    let mut ports = BTreeMap::new();
    for local in locals {
        let name = local.port_name();
        let is_isolated = is_ingress && !local.endpoint.is_router();
        let input = EndpointPort { is_isolated, ..EndpointPort::of(local, &subnets, mtu) };
        ports.insert(name, memo.endpoints.get(name, input, EndpointPort::derive));
    }
    ports
}

pub(crate) fn cidrs(subnets: &[Subnet]) -> Arc<[IpNet]> {
    subnets.iter().map(|subnet| subnet.cidr).collect()
}

impl EndpointPort {
    pub(crate) fn of(local: &Local<'_>, subnets: &Arc<[IpNet]>, mtu: u32) -> Self {
        Self {
            sandbox: local.sandbox.clone(),
            endpoint: local.endpoint.id,
            mac: local.endpoint.mac,
            addresses: local.endpoint.addresses.clone(),
            subnets: subnets.clone(),
            mtu,
            is_isolated: false,
        }
    }

    pub(crate) fn derive(&self) -> Port {
        let port = self.plain();
        if self.sandbox.kind == SandboxKind::VirtualMachine {
            tap::port(port, PortName::of_tap(self.endpoint))
        } else if self.sandbox.lent.contains(&self.endpoint) {
            lent_port(port)
        } else {
            port
        }
    }

    /// The port of an ordinary sandbox: not a tap, and not lent to a container engine.
    fn plain(&self) -> Port {
        let mut addresses: BTreeSet<IpNet> = self.addresses.iter().copied().collect();
        if addresses.iter().any(|own| own.addr().is_ipv6()) {
            addresses.extend(Ipv6Net::new(link_local(self.mac), 64).map(IpNet::V6));
        }
        let has_address_in_family =
            |net: &IpNet| addresses.iter().any(|a| a.addr().is_ipv4() == net.addr().is_ipv4());
        let subnets = self.subnets.iter().copied().filter(has_address_in_family);
        let on_link = addresses.iter().map(IpNet::trunc).chain(subnets);
        let ifname = self.sandbox.interfaces.get(&self.endpoint).cloned().unwrap_or_default();
        Port {
            routes: on_link.map(|to| Route { via: None, to }).collect(),
            allowed: addresses.iter().map(IpNet::addr).collect(),
            link: PortLink {
                inside: Inside { sandbox: self.sandbox.netns.clone(), ifname },
                mac: self.mac,
                mtu: self.mtu,
                host_mtu: self.mtu,
                plugged: true,
                up: true,
                isolated: self.is_isolated,
                hairpin: false,
                tap: None,
                parent: None,
            },
            addresses,
        }
    }
}

impl MacvlanPort {
    /// The interface sends directly on its parent, so there is no port check.
    pub(crate) fn derive(&self) -> Port {
        let mut port = Port { allowed: BTreeSet::new(), ..self.endpoint.plain() };
        port.link.parent.clone_from(&self.parent);
        let is_on_link = |gateway: &&IpAddr| port.addresses.iter().any(|own| own.contains(*gateway));
        let mut default_routes = BTreeMap::new();
        for gateway in self.gateways.iter().filter(is_on_link) {
            // If a family has several subnets, the first one's gateway is used.
            default_routes
                .entry(gateway.is_ipv4())
                .or_insert(Route { via: Some(*gateway), to: default_destination(*gateway) });
        }
        port.routes.extend(default_routes.into_values());
        port
    }
}

impl GatewayPort {
    pub(crate) fn derive(&self) -> Port {
        let own = Ipv4Net::new(self.address, self.gateway_cidr.prefix_len()).map(IpNet::V4);
        Port {
            addresses: own.into_iter().collect(),
            routes: BTreeSet::from([
                Route { via: None, to: IpNet::V4(self.gateway_cidr.trunc()) },
                Route { via: Some(self.gateway_cidr.addr().into()), to: IpNet::V4(Ipv4Net::default()) },
            ]),
            allowed: BTreeSet::from([self.address.into()]),
            link: PortLink {
                inside: Inside { sandbox: self.netns.clone(), ifname: Arc::from(GATEWAY_IFNAME) },
                mac: mac_for_ip(self.address.into()),
                mtu: self.mtu,
                host_mtu: self.mtu,
                plugged: true,
                up: true,
                isolated: !self.is_reachable,
                hairpin: self.is_reachable,
                tap: None,
                parent: None,
            },
        }
    }
}

/// A port lent to a container engine. The engine sets the addresses and routes of the interface in the meantime.
fn lent_port(port: Port) -> Port {
    let link = PortLink { inside: Inside::lent(port.link.inside.ifname), ..port.link };
    Port { link, addresses: BTreeSet::new(), routes: BTreeSet::new(), allowed: port.allowed }
}

fn default_destination(gateway: IpAddr) -> IpNet {
    if gateway.is_ipv4() { IpNet::V4(Ipv4Net::default()) } else { IpNet::V6(Ipv6Net::default()) }
}

/// The link-local address of a MAC (RFC 4291, appendix A). It is set here and not by the kernel, so that it works at
/// once, without waiting for duplicate address detection.
fn link_local(mac: MacAddr) -> Ipv6Addr {
    let [a, b, c, d, e, f] = mac.0.map(u16::from);
    Ipv6Addr::new(0xfe80, 0, 0, 0, ((a ^ 2) << 8) | b, (c << 8) | 0xff, 0xfe00 | d, (e << 8) | f)
}

/// The ports of the last derivation. Pass the same one to each derivation of a host.
#[derive(Debug, Default)]
pub struct PortMemo {
    pub(crate) endpoints: Memo<EndpointPort, Port>,
    pub(crate) macvlans: Memo<MacvlanPort, Port>,
    pub(crate) gateways: Memo<GatewayPort, Port>,
}

impl PortMemo {
    /// Call it after each derivation.
    pub(crate) fn forget_unused(&mut self) {
        self.endpoints.forget_unused();
        self.macvlans.forget_unused();
        self.gateways.forget_unused();
    }
}
