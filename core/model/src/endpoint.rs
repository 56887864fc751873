//! An endpoint: a name, addresses and a MAC on one network.

use crate::{
    DnsName, EndpointId, HostPort, MacAddr, NetworkId, NetworkLabels, NodeId, Policy, Protocol,
    PublishedPort, RouteTarget, SandboxId,
};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The name of a node's router is this prefix and the node's short id. Other nodes recognize routers by it, so it must not change.
pub const ROUTER_PREFIX: &str = "router-";
/// An alias with this prefix has no virtual IP: it always resolves to the tasks of a service.
pub const TASKS_PREFIX: &str = "tasks.";

/// `apply` writes this record when it allocates the addresses, and removes it when the endpoint is released. After that, its
/// addresses are not allocated automatically for a few seconds.
///
/// The record does not say whether the endpoint exists in the node's kernel yet. Only the worker knows that, because storing it
/// here would double the writes of every attach.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// Chosen by the worker, so that a repeated request does not create a second endpoint. After a crash the manager releases the
    /// endpoints that the worker does not list, so no address is lost.
    pub id: EndpointId,
    pub network: NetworkId,
    pub node: NodeId,
    pub sandbox: SandboxId,
    /// Unique on its network.
    pub name: DnsName,
    /// Further names. Several endpoints can share an alias.
    #[serde(default)]
    pub aliases: Vec<DnsName>,
    /// Each with the prefix length of its subnet: one IPv4 address, and one IPv6 address if the network has IPv6.
    pub addresses: Vec<IpNet>,
    pub mac: MacAddr,
    pub created_ms: u64,
    /// Only on `ingress`: the ports that every node forwards to this endpoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PublishedPort>,
    /// The virtual IPs of its aliases, if the network has them (`--opt vip`).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub virtuals: Vec<VirtualAddress>,
    /// Set by the endpoint's node. Since `READINESS_LEVEL`.
    #[serde(default, skip_serializing_if = "Readiness::is_ready")]
    pub readiness: Readiness,
    /// Only the part that applies on this network. Since `POLICY_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<Arc<NetworkLabels>>,
    /// IPv6 is disabled on its interface, so its IPv6 address is only reserved. Set by the endpoint's node. Since `IPV6_DISABLED_LEVEL`.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_ipv6_disabled: bool,
    /// Only on `ingress`, for a task of a service with HTTP routes. Since `ROUTES_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route_target: Option<Arc<RouteTarget>>,
    /// See [`crate::Task::is_fallback`].
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_fallback: bool,
}

/// Whether an endpoint should get new connections. If it is not ready, other endpoints of the same name get them first.
/// Open connections are not affected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Readiness {
    #[default]
    Ready,
    /// It has not passed a health check yet.
    Starting,
    /// It fails its health checks.
    Unhealthy,
    /// Its processes are suspended.
    Paused,
    /// It has been told to stop.
    Stopping,
}

impl Readiness {
    pub fn is_ready(&self) -> bool {
        *self == Self::Ready
    }

    /// Endpoints of a lower rank get new connections first. An unhealthy endpoint may still respond, so it ranks before a paused or stopping one.
    pub fn rank(self) -> u8 {
        match self {
            Self::Ready => 0,
            Self::Starting | Self::Unhealthy => 1,
            Self::Paused | Self::Stopping => 2,
        }
    }

    /// As shown to users.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Starting => "starting",
            Self::Unhealthy => "unhealthy",
            Self::Paused => "paused",
            Self::Stopping => "stopping",
        }
    }
}

/// The virtual IP of an alias. All endpoints with the alias share it, and connections to it are load-balanced across them. The
/// alias keeps the address while it has no endpoint (`swarm_state`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualAddress {
    pub alias: DnsName,
    pub ip: Ipv4Addr,
}

/// The address of a task that stops, or has stopped within the last minute. Proxies and DNS caches still use it, so new connections to
/// it are load-balanced like those to the virtual IP of its service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredAddress {
    pub network: NetworkId,
    pub ip: Ipv4Addr,
    pub service: DnsName,
}

impl Endpoint {
    pub fn ips(&self) -> impl Iterator<Item = IpAddr> + '_ {
        self.addresses.iter().map(IpNet::addr)
    }

    /// For an endpoint on `ingress`: true if it belongs to its node's router. Missing ports are not enough to tell, because a task of
    /// an earlier version may have none.
    pub fn is_router(&self) -> bool {
        let has_name = self.name.as_str().strip_prefix(ROUTER_PREFIX) == Some(self.node.short());
        has_name && !self.is_ingress_target() && self.aliases.is_empty()
    }

    /// True if it receives connections from routers: at published ports, or for HTTP routes. Such an endpoint is on `ingress`.
    pub fn is_ingress_target(&self) -> bool {
        !self.ports.is_empty() || self.route_target.is_some()
    }

    /// The ports at which routers connect to it.
    pub fn target_ports(&self) -> impl Iterator<Item = HostPort> {
        let published = self.ports.iter().map(|port| HostPort { protocol: port.protocol, port: port.target });
        let routed = self.route_target.iter().flat_map(|target| &target.ports);
        published.chain(routed.map(|port| HostPort { protocol: Protocol::Tcp, port: *port }))
    }

    pub fn policy(&self) -> Option<&Policy> {
        self.labels.as_ref()?.policy.as_ref()
    }

    pub fn keeps_client_ip(&self) -> bool {
        self.labels.as_ref().is_some_and(|labels| labels.keeps_client_ip)
    }

    pub fn prefers_local(&self) -> bool {
        self.labels.as_ref().is_some_and(|labels| labels.prefers_local)
    }

    /// Its name, then its aliases.
    pub fn names(&self) -> impl Iterator<Item = &DnsName> {
        core::iter::once(&self.name).chain(&self.aliases)
    }

    /// True if both have a name or alias in common. Such endpoints belong to one service.
    pub fn shares_name(&self, other: &Self) -> bool {
        self.names().any(|name| other.names().any(|other_name| other_name == name))
    }

    /// True for its own addresses and for those of its aliases.
    pub fn has_address(&self, ip: IpAddr) -> bool {
        self.ips().any(|held| held == ip) || self.virtuals.iter().any(|address| address.ip == ip)
    }

    pub fn ipv4(&self) -> Option<Ipv4Addr> {
        self.ips().find_map(|ip| if let IpAddr::V4(v4) = ip { Some(v4) } else { None })
    }
}
