//! Decides whether a firewall keeps visitors from the ports of the routes.
//!
//! The cluster has two tests. A manager connects to each edge node, which meets every firewall between them, but none on the manager's
//! own host. And each edge node tries its own firewall in the name of an outside client. `outside.rs` covers what lies in front of both.

use super::problem::Problem;
use super::{EdgeFacts, EdgeReport, HostFacts, MAX_NAMED, SiteFacts};
use crate::commands::examine;
use crate::firewall::open_to_everybody;
use crate::{Finding, Severity, name_some};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use ipnet::IpNet;
use swarm_model::{HttpRoute, SiteName, is_localhost, is_public};

pub(super) const PORT_CLOSED: &str = "route-port-closed";
/// They are reserved for documentation, so no real client has them.
const OUTSIDE_CLIENTS: [IpNet; 2] = [
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(198, 51, 100, 192)), 26),
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0x5a, 0, 0, 0, 0, 0)), 122),
];

/// An address of an edge node on the interface of its default route.
#[derive(Debug, Clone)]
pub struct Entrance {
    pub addr: IpAddr,
    /// The node's own firewall admits neither an outside client nor a [`neighbor`] to these.
    pub blocked_ports: BTreeSet<u16>,
}

/// One of each IP version. They take turns, so that a limit of connections per client does not block them.
pub fn outside_clients(round: u8) -> [IpAddr; 2] {
    OUTSIDE_CLIENTS.map(|subnet| subnet.hosts().cycle().nth(round.into()).unwrap_or(subnet.addr()))
}

/// A site on a private network may be meant for that network only. The network's own address stands for its machines.
pub fn neighbor(address: IpNet) -> Option<IpAddr> {
    let has_room = address.prefix_len() + 1 < address.max_prefix_len();
    (has_room && !is_public(address.addr())).then(|| address.network())
}

impl SiteFacts {
    pub(super) fn closed_port(&self, edge: &EdgeFacts) -> Option<Finding> {
        self.closed_to_visitors(edge).or_else(|| self.closed_to_manager(edge))
    }

    /// True if at least some visitors cannot connect to this node.
    pub(super) fn is_blocked(&self, edge: &EdgeFacts) -> bool {
        self.closed_port(edge).is_some_and(|finding| finding.severity == Severity::Broken)
    }

    /// For a deploy. It is only a warning, because the release is not at fault.
    pub(super) fn firewall_warning(&self, route: &HttpRoute) -> Option<Problem> {
        if !self.is_locked_out(route) {
            return None;
        }
        let port = self.settings.port_of(route.scheme);
        Some(Problem::warning(format!(
            "Visitors cannot connect, because a firewall blocks TCP {port}. `{}` has the fix.",
            examine()
        )))
    }

    /// True if no visitor can connect to the route's port.
    pub(super) fn is_locked_out(&self, route: &HttpRoute) -> bool {
        let Some(host) = self.hosts.get(&route.host) else { return false };
        let port = self.settings.port_of(route.scheme);
        let is_blocked = |entrance: &Entrance| entrance.blocked_ports.contains(&port);
        let blocks = |addr: &IpAddr| {
            let mut entrances = self.edges.iter().flat_map(|edge| &edge.entrances);
            entrances.any(|entrance| entrance.addr == *addr && is_blocked(entrance))
        };
        let blocks_all = |edge: &EdgeFacts| {
            self.blocking_entrances(edge).next().is_some() && edge.entrances.iter().all(is_blocked)
        };
        let is_name_blocked = !host.addresses.is_empty() && host.addresses.iter().all(blocks);
        // Behind NAT, the name has none of the nodes' addresses.
        let has_no_other_way = host.name_faults.is_some() && !is_way_in(&route.host, host);
        is_name_blocked || (has_no_other_way && !self.edges.is_empty() && self.edges.iter().all(blocks_all))
    }

    /// Also those that no visitor needs.
    pub(super) fn count_blocked_ports(&self) -> usize {
        self.edges.iter().flat_map(|edge| &edge.entrances).map(|entrance| entrance.blocked_ports.len()).sum()
    }

    /// Names the nodes that could not try their own firewall, as in `the firewall of host1`. Without a public site, they need no way in
    /// from outside.
    pub(super) fn untried_firewalls(&self) -> Option<String> {
        let has_public_site = self.hosts.iter().any(|(name, host)| may_be_public(name, host));
        let is_untried = |edge: &&EdgeFacts| edge.report == EdgeReport::Serves && edge.entrances.is_empty();
        let untried = self.edges.iter().filter(is_untried).map(|edge| edge.node.hostname.as_str());
        let hosts = name_some(untried, MAX_NAMED);
        (has_public_site && !hosts.is_empty()).then(|| format!("the firewall of {hosts}"))
    }

    fn closed_to_visitors(&self, edge: &EdgeFacts) -> Option<Finding> {
        let blocking: Vec<&Entrance> = self.blocking_entrances(edge).collect();
        let ports: BTreeSet<u16> =
            blocking.iter().flat_map(|entrance| entrance.blocked_ports.clone()).collect();
        let ports = Vec::from_iter(ports);
        let addresses: Vec<IpAddr> = blocking.iter().map(|entrance| entrance.addr).collect();
        let object = list(&ports)?;
        let [ipv4, ipv6] = OUTSIDE_CLIENTS;
        Some(Finding {
            what: format!("The firewall of edge node {} blocks connections to TCP {object}.", edge.node.hostname),
            breaks: "Clients and the CA cannot reach the routes there. Unlike published ports, these ports obey the host's \
                firewall."
                .into(),
            fix: format!(
                "{}. If only certain clients should get in, also admit {ipv4} and {ipv6}, the addresses of this check",
                open_to_everybody(&ports, &addresses)
            ),
            object,
            ..Finding::on(&edge.node, PORT_CLOSED, Severity::Broken)
        })
    }

    fn blocking_entrances<'e>(&self, edge: &'e EdgeFacts) -> impl Iterator<Item = &'e Entrance> {
        self.entrances_of_visitors(edge).into_iter().filter(|entrance| !entrance.blocked_ports.is_empty())
    }

    /// The entrances that names point to. If there are none, visitors come through NAT, or else through a CDN, a tunnel or a VPN.
    fn entrances_of_visitors<'e>(&self, edge: &'e EdgeFacts) -> Vec<&'e Entrance> {
        let is_named =
            |entrance: &&Entrance| self.hosts.values().any(|host| host.addresses.contains(&entrance.addr));
        let named: Vec<&Entrance> = edge.entrances.iter().filter(is_named).collect();
        if !named.is_empty() {
            return named;
        }
        // Any of them may be the one behind NAT, so the most open one counts.
        let most_open = edge.entrances.iter().min_by_key(|entrance| entrance.blocked_ports.len());
        let blocks_http = most_open.is_some_and(|one| one.blocked_ports.contains(&self.settings.http_port));
        let has_other_way = blocks_http && self.hosts.iter().any(|(name, host)| is_way_in(name, host));
        most_open.filter(|_| !has_other_way).into_iter().collect()
    }

    fn closed_to_manager(&self, edge: &EdgeFacts) -> Option<Finding> {
        let object = list(&edge.closed_ports)?;
        // A firewall may admit only a CDN. The check of a name says nothing about the HTTPS port.
        let is_bypassed =
            edge.closed_ports.contains(&self.settings.http_port) && self.hosts.values().all(works);
        let host = &edge.node.hostname;
        Some(Finding {
            what: format!("A firewall blocks connections from a manager to TCP {object} on edge node {host}."),
            breaks: "Clients and the CA may not reach the routes there. Unlike published ports, these ports obey the host's \
                firewall."
                .into(),
            fix: open_to_everybody(&edge.closed_ports, &[edge.addr]),
            object,
            ..Finding::on(&edge.node, PORT_CLOSED, if is_bypassed { Severity::Risk } else { Severity::Broken })
        })
    }
}

/// True if the name works for visitors as it does for the manager.
fn is_way_in(name: &SiteName, host: &HostFacts) -> bool {
    works(host) && !has_hidden_addresses(name, host)
}

fn may_be_public(name: &SiteName, host: &HostFacts) -> bool {
    host.addresses.iter().any(|ip| is_public(*ip)) || has_hidden_addresses(name, host)
}

/// `/etc/hosts` often maps a server's own name to a loopback address.
pub(super) fn has_hidden_addresses(name: &SiteName, host: &HostFacts) -> bool {
    !is_localhost(name.as_str()) && host.addresses.iter().any(IpAddr::is_loopback)
}

fn works(host: &HostFacts) -> bool {
    host.name_faults.as_ref().is_some_and(Vec::is_empty)
}

/// `None` without ports.
fn list(ports: &[u16]) -> Option<String> {
    let ports: Vec<String> = ports.iter().map(ToString::to_string).collect();
    (!ports.is_empty()).then(|| ports.join(" and "))
}
