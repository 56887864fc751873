//! Decides which frames may cross the network `ingress`: those from a router to a target port, and those to a router.
//!
//! Services that have nothing else in common share this network, so its endpoints must not reach each other. The filter is in the
//! network's namespace, where a container cannot change it. It identifies routers by their MACs, which the port check of the sender's
//! host guarantees, so it does not depend on the source address that a router gives to a connection. The sender's host and the
//! receiver's host both filter, so it is enough that one of them runs a release with the filter.
//!
//! The filter keeps no state. Many kernels cannot track connections on a bridge, and connections that are older than the rules must
//! continue. Replies need no check: a router listens on no port, and forwards only the connections that it has translated itself.

use crate::names::{SET_V4, VXLAN};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use swarm_model::{HostPort, MacAddr};

/// The nftables set of [`Admission::Router`].
pub const SET_ROUTERS: &str = "routers";
/// The nftables set of [`Admission::Target`].
pub const SET_TARGETS: &str = "targets";
/// The nftables set of [`FilterElement::OwnRouter`].
pub const SET_OWN_ROUTER: &str = "own_router";

pub(crate) const SETS: [(&str, &str); 3] = [
    (SET_ROUTERS, "ether_addr"),
    (SET_TARGETS, "ether_addr . inet_proto . inet_service"),
    (SET_OWN_ROUTER, "ifname . ether_addr"),
];

/// One element of the filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Admission {
    /// The router of any node.
    Router(MacAddr),
    /// An endpoint of this host, and a port in it to which a published port leads.
    Target(MacAddr, HostPort),
}

impl Admission {
    /// The name of its nftables set.
    pub fn set(&self) -> &'static str {
        match self {
            Self::Router(_) => SET_ROUTERS,
            Self::Target(..) => SET_TARGETS,
        }
    }
}

/// As `nft` writes the element.
impl fmt::Display for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Router(mac) => write!(f, "{mac}"),
            Self::Target(mac, HostPort { protocol, port }) => {
                write!(f, "{mac} . {} . {port}", protocol.number())
            }
        }
    }
}

/// The exception from the port check: a router sends with its clients' addresses.
pub(crate) fn router_source_rule() -> String {
    format!("ether type ip iifname . ether saddr @{SET_OWN_ROUTER} accept")
}

/// The rules of the bridge's forward hook.
pub(crate) fn rules() -> Vec<String> {
    Vec::from([
        format!("ether type arp ether saddr @{SET_ROUTERS} accept"),
        format!("ether type arp ether daddr @{SET_ROUTERS} accept"),
        // Only the router of this host gets these, because all other ports are isolated.
        format!("ether type arp ether daddr ff:ff:ff:ff:ff:ff iifname != \"{VXLAN}\" accept"),
        // The routing mesh uses only IPv4.
        "ether type != ip drop".into(),
        // Replies have a client's address as their destination.
        format!("oifname . ether daddr @{SET_OWN_ROUTER} accept"),
        // The bridge floods a frame if it has forgotten the destination's port. Other endpoints must not see it.
        format!("oifname != \"{VXLAN}\" oifname . ether daddr . ip daddr != @{SET_V4} drop"),
        format!("ether daddr @{SET_ROUTERS} accept"),
        format!("ether saddr != @{SET_ROUTERS} drop"),
        // Only the receiver's host has the target ports.
        format!("oifname \"{VXLAN}\" accept"),
        // Only the first fragment has a port, and the others are useless without it.
        "ip frag-off & 0x1fff != 0 accept".into(),
        format!("ether daddr . ip protocol . th dport @{SET_TARGETS} accept"),
        // Errors about a connection, as for its path MTU, and the echo requests of `swarmctl trace`.
        "icmp type { destination-unreachable, time-exceeded, parameter-problem, echo-request } accept".into(),
        "drop".into(),
    ])
}
