//! Reports problems that other parts of the worker have found already: interfaces that the managers have lost, programs
//! whose port is published, and nodes to which VXLAN packets cannot be sent.
//!
//! Such a problem does not go away by itself, so it is reported at once.

use crate::commands::show_publishers;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::{String, ToString};
use core::cmp::Ordering;
use core::fmt;
use core::net::IpAddr;
use swarm_model::{DnsName, HostPort};

/// A sandbox lacks an interface which the managers do not create again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostInterface {
    pub sandbox: String,
    pub interface: String,
    pub network: String,
    /// Why the managers do not create it again.
    pub reason: String,
    /// How to give the sandbox another interface, as a sentence.
    pub fix: String,
}

impl LostInterface {
    pub(super) fn finding(&self, node: &NodeRef) -> Finding {
        let Self { sandbox, interface, network, reason, fix } = self;
        Finding {
            object: format!("{sandbox}/{network}"),
            what: format!(
                "Sandbox \"{sandbox}\" on {} has lost its interface {interface} on network \"{network}\": {reason}.",
                node.hostname
            ),
            breaks: format!("Sandbox \"{sandbox}\" is disconnected from network \"{network}\"."),
            fix: fix.clone(),
            ..Finding::on(node, "interface-lost", Severity::Broken)
        }
    }
}

/// The sentence that `info` shows.
impl fmt::Display for LostInterface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sandbox, interface, network, reason, fix } = self;
        write!(
            f,
            "sandbox \"{sandbox}\" has no interface {interface} on network \"{network}\": the managers lost its endpoint, for example in a \
             restore, and cannot recreate it ({reason}). {fix}"
        )
    }
}

/// A program of this host cannot be reached, because its port is published: by this sandbox on this host, or
/// else on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShadowedPort(pub HostPort, pub Option<DnsName>);

impl ShadowedPort {
    /// How the port is published, and a sentence that says how to find its endpoints.
    fn publisher(&self) -> (String, String) {
        match &self.1 {
            Some(name) => {
                (format!("by sandbox \"{name}\""), format!("\"{name}\" publishes it with mode=host"))
            }
            None => (
                "on every node".into(),
                format!("`{}` lists the endpoints that publish it", show_publishers()),
            ),
        }
    }

    pub(super) fn finding(&self, node: &NodeRef) -> Finding {
        let (port, host) = (self.0, &node.hostname);
        let (published, publishers) = self.publisher();
        Finding {
            object: port.to_string(),
            what: format!("A program on {host} listens on port {port}, which is published {published}."),
            breaks: format!(
                "IPv4 connections to port {port} on {host} go to an endpoint that publishes it instead of that program."
            ),
            fix: format!("Move the program to another port, or publish a different port. {publishers}"),
            ..Finding::on(node, "port-shadowed", Severity::Broken)
        }
    }
}

/// The sentence that `info` shows.
impl fmt::Display for ShadowedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let port = self.0;
        let (published, publishers) = self.publisher();
        write!(
            f,
            "a program on this host listens on port {port}, which is published {published}, so IPv4 connections go to an endpoint that publishes \
             it ({publishers})"
        )
    }
}

/// A node whose data-path address this host cannot send to: it is not a valid host address, or has another IP version than
/// this host's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnusablePeer {
    pub node: NodeRef,
    pub address: IpAddr,
}

impl UnusablePeer {
    /// `versions`: the IP versions of all nodes' data-path addresses.
    pub(super) fn finding(&self, node: &NodeRef, own: IpAddr, versions: IpVersions) -> Finding {
        let host = &node.hostname;
        let Self { node: other, address } = self;
        let is_same_version = own.is_ipv4() == address.is_ipv4();
        let why = match is_same_version {
            true => format!("{address} is not a valid host address"),
            false => format!("{address} is an {} address, and {host} has {own}", version(*address)),
        };
        let fix = if is_same_version {
            format!("Give {} a data-path address of its own.", other.hostname)
        } else if let Some(majority) = versions.majority() {
            let outlier = if version(own) == majority { &other.hostname } else { host };
            format!("Give {outlier} an {majority} address for its data path, as most nodes have.")
        } else {
            format!("Give {host} and {} data-path addresses of the same IP version.", other.hostname)
        };
        Finding {
            other: Some(other.clone()),
            what: format!("{host} cannot use the data-path address of {}: {why}.", other.hostname),
            breaks: format!("Sandboxes on {host} and on {} cannot reach each other.", other.hostname),
            fix,
            ..Finding::on(node, "data-path-unusable", Severity::Broken)
        }
    }
}

/// How many nodes have a data-path address of each IP version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IpVersions {
    pub ipv4: usize,
    pub ipv6: usize,
}

impl IpVersions {
    pub fn count(addresses: impl Iterator<Item = IpAddr>) -> Self {
        addresses.fold(Self::default(), |all, address| match address {
            IpAddr::V4(_) => Self { ipv4: all.ipv4 + 1, ..all },
            IpAddr::V6(_) => Self { ipv6: all.ipv6 + 1, ..all },
        })
    }

    /// The name of the version that most nodes have, as [`version`] writes it. `None` for a tie.
    fn majority(self) -> Option<&'static str> {
        match self.ipv4.cmp(&self.ipv6) {
            Ordering::Greater => Some("IPv4"),
            Ordering::Less => Some("IPv6"),
            Ordering::Equal => None,
        }
    }
}

pub(super) fn version(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "IPv4" } else { "IPv6" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;
    use swarm_model::NodeId;

    /// Regression: a node that had lost its IPv4 address told the healthy ones to leave the cluster.
    #[test]
    fn node_that_differs_from_most_others_has_to_change() {
        let (four, six) = (IpAddr::from([10, 0, 0, 2]), "fd00::1".parse().unwrap());
        let other = NodeRef { id: NodeId::from_random([2; 16]), hostname: "h2".into() };
        let fix = |own, address, ipv4, ipv6| {
            let peer = UnusablePeer { node: other.clone(), address };
            peer.finding(&node(), own, IpVersions { ipv4, ipv6 }).fix
        };
        assert_eq!(fix(six, four, 4, 1), "Give h1 an IPv4 address for its data path, as most nodes have.");
        assert_eq!(fix(four, six, 4, 1), "Give h2 an IPv4 address for its data path, as most nodes have.");
        assert_eq!(fix(four, six, 1, 4), "Give h1 an IPv6 address for its data path, as most nodes have.");
        assert_eq!(fix(four, six, 1, 1), "Give h1 and h2 data-path addresses of the same IP version.");
        assert_eq!(fix(four, [0; 4].into(), 5, 0), "Give h2 a data-path address of its own.");
    }
}
