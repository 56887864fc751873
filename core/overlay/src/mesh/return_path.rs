//! Leads the replies of a published port back to the router that the connection came through, so that the router can keep the client's
//! address.
//!
//! By default only the router of the endpoint's own host keeps it. TCP replies have the endpoint's `ingress` address as their source, so one
//! routing rule is enough.
//!
//! With `swarm.keep-client-ip`, every router keeps it. Then, and for UDP, the endpoint's namespace marks each connection by the router's
//! MAC, and has a routing table for each mark. A router's address is also its mark and the number of its table, so both stay valid while nodes come and go.

use super::Table;
use super::client_addresses::list;
use crate::table::{Hook, Stage};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use ipnet::Ipv4Net;
use swarm_model::MacAddr;

/// The name of the table that marks connections.
pub const RETURN_TABLE: &str = "swarmd-return";
/// The routing table of unmarked replies. Any number works that no other program uses.
const UNMARKED_TABLE: u32 = 0x7377;

/// Runs before connection tracking looks up the connection (priority -200).
const ZONES: Hook = Hook::filter(Stage::Prerouting, -300);
const MARKS: Hook = Hook::filter(Stage::Prerouting, -150);
const ARRIVING: Hook = Hook::nat(Stage::Prerouting, -100);
/// The kernel routes a packet again if a chain of this type changes its mark.
const REPLIES: Hook = Hook { chain_type: "route", stage: Stage::Output, priority: -150 };

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReturnPath {
    /// In the namespace of an endpoint with published ports.
    Endpoint(EndpointPath),
    /// In the router. Without it, replies to a client whose address is in a subnet of `ingress` would stay on that network. The host
    /// replaces such addresses, except in connections that began before an upgrade or before the subnet was added.
    Router { ingress_interface: Arc<str>, gateway_ip: Ipv4Addr, host_ip: Ipv4Addr },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointPath {
    /// The endpoint's address on `ingress`.
    pub address: Ipv4Addr,
    pub ingress_subnets: Arc<[Ipv4Net]>,
    /// The router of this host, or any if there is none.
    pub nearest_router: Ipv4Addr,
    pub has_own_router: bool,
    /// The routers whose connections are marked.
    pub routers: Arc<[(MacAddr, Ipv4Addr)]>,
    pub has_udp: bool,
}

/// A route of the main table, and the source address that the kernel gives to packets that take it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceRoute {
    pub to: Ipv4Net,
    pub source: Ipv4Addr,
}

/// The routing rules of a namespace, and the routes of their tables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routing {
    pub rules: BTreeSet<RoutingRule>,
    pub routes: BTreeSet<TableRoute>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutingRule {
    pub selector: Selector,
    pub table: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    Mark(u32),
    Source(Ipv4Addr),
    InputInterface(Arc<str>),
    /// Packets for which the main table has no route.
    Unrouted,
}

/// A route through the interface that has [`ReturnPath::interface_address`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableRoute {
    pub table: u32,
    pub to: Ipv4Net,
    /// `None` leaves the destination to the main table.
    pub via: Option<Ipv4Addr>,
}

impl Selector {
    /// The rule of the main table has 32766.
    pub fn priority(&self) -> u32 {
        match self {
            Self::Mark(_) => 100,
            Self::Source(_) | Self::InputInterface(_) => 101,
            Self::Unrouted => 40_000,
        }
    }
}

impl Routing {
    fn add(&mut self, selector: Selector, table: u32, via: Ipv4Addr) {
        self.rules.insert(RoutingRule { selector, table });
        self.routes.insert(TableRoute { table, to: Ipv4Net::default(), via: Some(via) });
    }
}

impl ReturnPath {
    /// Identifies the interface of the routes. A container engine chooses the interface's name.
    pub fn interface_address(&self) -> Ipv4Addr {
        match self {
            Self::Endpoint(path) => path.address,
            Self::Router { gateway_ip, .. } => *gateway_ip,
        }
    }

    pub fn routing(&self) -> Routing {
        let mut routing = Routing::default();
        match self {
            Self::Endpoint(path) => path.add_to(&mut routing),
            Self::Router { ingress_interface, host_ip, .. } => {
                routing.add(Selector::InputInterface(ingress_interface.clone()), UNMARKED_TABLE, *host_ip);
            }
        }
        routing
    }

    /// True if [`Self::table`] changes with the namespace's routes.
    pub fn depends_on_routes(&self) -> bool {
        matches!(self, Self::Endpoint(path) if path.has_udp)
    }

    /// `None` if the routing is enough. With a table, the interface needs loose reverse path filtering.
    pub fn table(&self, main_routes: &[SourceRoute]) -> Option<Table> {
        let Self::Endpoint(path @ EndpointPath { address, routers, .. }) = self else { return None };
        let marks = router_map(routers.iter(), Ipv4Addr::to_bits)?;
        let mark = format!("ip daddr {address} ct state new ct mark set {marks}");
        let reply = format!("ct direction reply ct original ip daddr {address} meta mark set ct mark");
        let table = Table::new(RETURN_TABLE).hooked("zones", ZONES, path.zone_rule()).hooked_twice(
            "marks",
            MARKS,
            [mark],
        );
        let table = table.hooked("arriving", ARRIVING, path.udp_rules(main_routes));
        Some(table.hooked("replies", REPLIES, [reply]))
    }
}

/// An expression that looks up a value by the sending router. `None` without routers.
fn router_map<'r>(
    routers: impl Iterator<Item = &'r (MacAddr, Ipv4Addr)>,
    value: fn(Ipv4Addr) -> u32,
) -> Option<String> {
    let entries: Vec<String> = routers.map(|(mac, ip)| format!("{mac} : {}", value(*ip))).collect();
    (!entries.is_empty()).then(|| format!("ether saddr map {{ {} }}", entries.join(", ")))
}

impl EndpointPath {
    fn add_to(&self, routing: &mut Routing) {
        routing.add(Selector::Source(self.address), UNMARKED_TABLE, self.nearest_router);
        // Replies to a router that has replaced the client's address. An unconnected UDP socket routes them by the main table, so a path MTU
        // must be learned there.
        let by_main_table = |to: &Ipv4Net| TableRoute { table: UNMARKED_TABLE, to: *to, via: None };
        routing.routes.extend(self.ingress_subnets.iter().map(by_main_table));
        for (_, router) in self.routers.iter() {
            routing.add(Selector::Mark(router.to_bits()), router.to_bits(), *router);
        }
        if self.has_udp {
            // A datagram needs a route before it has a source or a mark, and an endpoint on internal networks has no default route.
            routing.add(Selector::Unrouted, UNMARKED_TABLE, self.nearest_router);
        }
    }

    /// A client may connect to two nodes from one port. With a zone for each router, NAT gives the second connection another port.
    /// Connections that also work without the label stay in the default zone, because a change of the zone would reset them.
    fn zone_rule(&self) -> Option<String> {
        let remote = self.routers.iter().filter(|(_, ip)| !self.has_own_router || *ip != self.nearest_router);
        let zones = router_map(remote, |ip| ip.to_bits() & 0xffff)?;
        let routers = list(self.ingress_subnets.iter());
        Some(format!("ip daddr {} ip saddr != {routers} ct original zone set {zones}", self.address))
    }

    /// Most UDP servers let the kernel choose the source of a reply, by the route to the client. The reply belongs to the client's flow
    /// only if the request arrived at that address too.
    fn udp_rules(&self, main_routes: &[SourceRoute]) -> Vec<String> {
        let mut routes = if self.has_udp { main_routes.to_vec() } else { Vec::new() };
        routes.sort_by_key(|route| core::cmp::Reverse(route.to.prefix_len()));
        let rule = |SourceRoute { to, source }| {
            format!("ip daddr {} ip saddr {to} meta l4proto udp dnat to {source}", self.address)
        };
        routes.into_iter().map(rule).collect()
    }
}

#[cfg(test)]
#[test]
fn remote_router_keeps_its_zone_when_this_host_gets_a_router() {
    let router = |last: u8| (MacAddr([2, 0, 0, 0, 0, last]), Ipv4Addr::new(10, 0, 0, last));
    let (own, remote) = (router(2), router(3));
    let zone_rule = |routers: &[(MacAddr, Ipv4Addr)]| {
        let path = EndpointPath {
            address: Ipv4Addr::new(10, 0, 0, 9),
            ingress_subnets: ["10.0.0.0/24".parse().unwrap()].into(),
            nearest_router: routers[0].1,
            has_own_router: routers[0] == own,
            routers: routers.into(),
            has_udp: false,
        };
        path.zone_rule().unwrap()
    };
    assert!(zone_rule(&[own, remote]).ends_with("{ 02:00:00:00:00:03 : 3 }"));
    assert_eq!(zone_rule(&[remote]), zone_rule(&[own, remote]));
}
