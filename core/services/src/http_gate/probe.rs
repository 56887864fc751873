//! Says what a node sends to the target ports of a task, and what the result means.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use core::time::Duration;
use swarm_model::{
    AssignedTask, BackendProtocol, HttpRoute, NodeAssignment, RELEASE_RUNS_LEVEL, RouteAction,
    routes_of_labels,
};

/// The connection preface, and an empty SETTINGS frame (RFC 9113, section 3.4).
const H2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const H2_SETTINGS: u8 = 4;

/// The task's address on `ingress`, if its containers have to pass a probe. Jobs and hook steps are never the target of a route.
pub fn probed_address(assigned: &NodeAssignment, task: &AssignedTask) -> Option<Ipv4Addr> {
    let mut endpoints = task.endpoints.iter().filter_map(|id| assigned.endpoints.get(id));
    let target = endpoints.find(|endpoint| endpoint.route_target.is_some())?;
    target.ipv4().filter(|_| task.is_probed && assigned.settings.feature_level >= RELEASE_RUNS_LEVEL)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpProbe {
    pub address: SocketAddrV4,
    pub(super) protocol: BackendProtocol,
    /// The name of a route to this port.
    pub(super) route: String,
    pub request: Vec<u8>,
}

/// Why a probe got no HTTP response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeFailure {
    NotListening,
    /// The container listens on this port, which no route names.
    OtherPort(u16),
    /// The container listens on the port, but at this address.
    OtherAddress(IpAddr),
    TimedOut,
    /// The container closed the connection without a response.
    Closed,
    OtherProtocol,
    /// The node cannot open a socket at the task's address, as with a runtime that has its own network stack.
    CannotProbe,
}

impl HttpProbe {
    /// [`Self::check_response`] needs this much: the header of an HTTP/2 frame.
    pub const RESPONSE_BYTES: u64 = 9;

    /// One probe for each target port and protocol.
    pub fn all_of(task: &AssignedTask, ip: Ipv4Addr) -> Vec<Self> {
        let routes = routes_of_labels(&task.service_labels).unwrap_or_default();
        let mut probes = BTreeMap::new();
        for probe in routes.iter().filter_map(|route| Self::of(route, ip)) {
            probes.entry((probe.address, probe.protocol)).or_insert(probe);
        }
        probes.into_values().collect()
    }

    fn of(route: &HttpRoute, ip: Ipv4Addr) -> Option<Self> {
        let RouteAction::Forward { target, backend, strip_path } = route.action else { return None };
        // Some servers drop requests for hosts and paths that they do not serve.
        let host = route.host.to_string().replace('*', "www");
        let path = if strip_path { "/" } else { route.path.as_str() };
        let request = match backend {
            BackendProtocol::H2c => H2_PREFACE.to_vec(),
            BackendProtocol::Http1 => {
                format!("HEAD {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: swarmd-probe\r\nConnection: close\r\n\r\n").into_bytes()
            }
        };
        Some(Self { address: SocketAddrV4::new(ip, target), protocol: backend, route: route.name(), request })
    }

    /// The pause before the next attempt. It is short at first, because most programs listen at once.
    pub fn pause(waited: Duration) -> Duration {
        (waited / 10).clamp(Duration::from_millis(20), Duration::from_secs(1))
    }

    /// Grows with the wait, so that a server that compiles on its first request can finish.
    pub fn timeout(waited: Duration) -> Duration {
        waited.max(Duration::from_secs(15))
    }

    /// Any status passes.
    pub fn check_response(&self, start: &[u8]) -> Result<(), ProbeFailure> {
        match (self.protocol, start) {
            (_, []) => Err(ProbeFailure::Closed),
            (BackendProtocol::Http1, _) if start.starts_with(b"HTTP/1.") => Ok(()),
            (BackendProtocol::H2c, [_, _, _, H2_SETTINGS, _, 0, 0, 0, 0, ..]) => Ok(()),
            _ => Err(ProbeFailure::OtherProtocol),
        }
    }

    /// `listeners` are the container's TCP sockets from before the refused connection, and `all` the task's probes.
    pub fn explain_refusal(&self, listeners: &[SocketAddr], all: &[Self]) -> ProbeFailure {
        if let Some(same_port) = listeners.iter().find(|at| at.port() == self.address.port()) {
            return ProbeFailure::OtherAddress(same_port.ip());
        }
        // The DNS resolver and debuggers listen on loopback.
        let ports = listeners.iter().filter(|at| !at.ip().is_loopback()).map(SocketAddr::port);
        let other = ports.filter(|port| all.iter().all(|probe| probe.address.port() != *port)).min();
        other.map_or(ProbeFailure::NotListening, ProbeFailure::OtherPort)
    }
}
