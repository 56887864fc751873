//! The table in the host's namespace: it gives each connection to a published port its target.
//!
//! This covers connections from outside, from this host (also to 127.0.0.1), and from its sandboxes. Connections from
//! the gateway's own subnet and from 127.0.0.1 get the bridge's address as their source, because otherwise the
//! answers would not come back to the host, which has to translate them. So do the connections of the clients in
//! `conflicting_clients.rs`.

use super::balancing::{dispatch_rule, dnat_ports};
use super::client_addresses::list;
use super::eligible::Eligible;
use super::service::{Hop, Mesh};
use super::{Destination, HOST_TABLE, Table};
use crate::GATEWAY_BRIDGE;
use crate::table::{Hook, Stage};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr, SocketAddrV4};
use swarm_model::{HostPort, Protocol, Publication};

/// Runs before the translations of other programs (priority -100). swarmd has confirmed to the user that the
/// port is published, so no other program may redirect its connections.
const ARRIVING: Hook = Hook::nat(Stage::Prerouting, -101);
const OWN: Hook = Hook::nat(Stage::Output, -101);
const LEAVING: Hook = Hook::nat(Stage::Postrouting, 99);
/// Runs before connection tracking looks up the connection (priority -200).
const FIRST: Hook = Hook::filter(Stage::Prerouting, -300);

/// `None` if no port is published.
pub fn table(mesh: &Mesh, eligible: &BTreeMap<HostPort, Eligible<Hop>>) -> Option<Table> {
    let gateway_cidr = mesh.gateway_cidr?;
    let new_targets =
        |port: &HostPort| eligible.get(port).map(|hops| targets(mesh, *port, &hops.new)).unwrap_or_default();
    let kept_targets =
        |port: &HostPort| eligible.get(port).map(|hops| targets(mesh, *port, &hops.kept)).unwrap_or_default();
    let chains: Vec<(HostPort, Vec<String>)> = mesh
        .services
        .keys()
        .map(|port| (*port, rules(mesh, *port, &new_targets(port))))
        .filter(|(_, rules)| !rules.is_empty())
        .collect();
    if chains.is_empty() {
        return None;
    }
    let key = |port: &HostPort| format!("{} . {}", port.protocol, port.port);
    let chain_by_key = || chains.iter().map(|(port, _)| (key(port), chain_name(*port)));
    let dispatch = || dispatch_rule("fib daddr type local meta l4proto . th dport", chain_by_key());
    let (bridge, subnet) = (GATEWAY_BRIDGE, gateway_cidr.trunc());
    // With `route_localnet` the kernel can send packets from 127.0.0.1 to the bridge. But it would also accept
    // packets for 127.0.0.0/8 from the bridge, so these are dropped.
    let closed = format!("iifname \"{bridge}\" ip daddr 127.0.0.0/8 drop");
    // The kernel drops packets for 127.0.0.0/8 that come from other hosts, but only if they still have that destination when they are
    // routed. Translating them would open a port at 127.0.0.1 to the host's neighbors.
    let arriving = dispatch().into_iter().map(|rule| format!("ip daddr != 127.0.0.0/8 {rule}"));
    let conflicting = mesh
        .conflicting_clients
        .iter()
        .map(|(clients, targets)| format!("{clients} ip daddr {}", list(targets)));
    let replaced = [format!("{{ 127.0.0.0/8, {subnet} }}")].into_iter().chain(conflicting);
    let masquerade = |clients| format!("oifname \"{bridge}\" ct status dnat ip saddr {clients} masquerade");
    let mut table = Table::new(HOST_TABLE)
        .hooked("closed", FIRST, [closed])
        .hooked_twice("arriving", ARRIVING, arriving)
        .hooked_twice("own", OWN, dispatch())
        .hooked("leaving", LEAVING, replaced.map(masquerade));
    for (port, rules) in chains {
        table = table.chain(chain_name(port), rules);
    }
    // The redirects record which targets existing flows may keep; see `table::flow`. The first matching redirect counts,
    // so as in the rules, targets that only this host publishes come first.
    for (port, service) in &mesh.services {
        for target in &service.host {
            let destination = match target.at.0 {
                Some(ip) => Destination::Socket(ip, *port),
                None => Destination::Port(*port),
            };
            table = table.with_redirect(destination, [target.to]);
        }
        table = table.with_redirect(Destination::Port(*port), kept_targets(port));
    }
    Some(table)
}

/// True if the rules for a port of this host take connections away from a socket that accepts IPv4 at this address.
pub fn shadows(published: &Publication, protocol: Protocol, socket: SocketAddr) -> bool {
    let is_same_address = match socket.ip() {
        any if any.is_unspecified() => true,
        IpAddr::V4(ip) => published.ip.is_none_or(|at| at == ip),
        IpAddr::V6(_) => false,
    };
    is_same_address && published.port.host_port() == HostPort { protocol, port: socket.port() }
}

fn chain_name(port: HostPort) -> String {
    format!("{}{}", port.protocol, port.port)
}

/// The rules for one published port. The endpoints that publish it on this host alone come first, then those that
/// publish it on every node.
fn rules(mesh: &Mesh, port: HostPort, targets: &[SocketAddrV4]) -> Vec<String> {
    let protocol = format!("meta l4proto {}", port.protocol);
    let host = mesh.services.get(&port).into_iter().flat_map(|service| &service.host);
    let mut rules: Vec<String> = host
        .map(|target| match target.at.0 {
            Some(ip) => format!("ip daddr {ip} {protocol} dnat to {}", target.to),
            None => format!("{protocol} dnat to {}", target.to),
        })
        .collect();
    rules.extend(dnat_ports(targets).map(|dnat| format!("{protocol} {dnat}")));
    rules
}

/// Where this host sends connections for these endpoints. Endpoints on other hosts are behind the router.
pub(super) fn targets(mesh: &Mesh, port: HostPort, hops: &[Hop]) -> Vec<SocketAddrV4> {
    let router = mesh.router.map(|(_, ip)| SocketAddrV4::new(ip, port.port));
    let target_of = |hop: &Hop| match hop {
        Hop::Local(to) => Some(*to),
        Hop::Ingress(_) => router,
    };
    hops.iter().filter_map(target_of).collect()
}
