//! Says what a node checks at the target ports of a task, and what the result means.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use core::time::Duration;
use swarm_model::typed::yes_or_no;
use swarm_model::{
    AssignedTask, BackendProtocol, Endpoint, HttpRoute, Labels, NodeAssignment, Protocol, PublishedPort,
    REGRESSION_CHECK_LABEL, RELEASE_RUNS_LEVEL, Recheck, RouteAction, Serving, SiteName, routes_of_labels,
    stack_name,
};
use swarm_spec::TaskTemplate;

/// The connection preface, and an empty SETTINGS frame (RFC 9113, section 3.4).
const H2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const H2_SETTINGS: u8 = 4;
const PROXY_WARM_UP: Duration = Duration::from_secs(2);

/// The task's address on `ingress`, if its routes have to respond. Jobs and hook steps are never the target of a route.
fn routed_address(assigned: &NodeAssignment, task: &AssignedTask) -> Option<Ipv4Addr> {
    let mut endpoints = task.endpoints.iter().filter_map(|id| assigned.endpoints.get(id));
    let target = endpoints.find(|endpoint| endpoint.route_target.is_some())?;
    target.ipv4().filter(|_| task.is_probed && assigned.settings.feature_level >= RELEASE_RUNS_LEVEL)
}

/// True if the task's containers have to pass a probe before they are ready.
pub fn is_gated(assigned: &NodeAssignment, task: &AssignedTask) -> bool {
    routed_address(assigned, task).is_some() || !task.must_serve.ports.is_empty() || task.must_serve.listens
}

/// Programs such as FTP and TURN servers open the ports of a range only for a session.
fn is_in_range(port: &PublishedPort, all: &[PublishedPort]) -> bool {
    let is_near =
        |other: &&PublishedPort| other.protocol == port.protocol && other.target.abs_diff(port.target) <= 3;
    BTreeSet::from_iter(all.iter().filter(is_near).map(|other| other.target)).len() > 3
}

pub fn checks_regressions(service_labels: &Labels) -> bool {
    service_labels.get(REGRESSION_CHECK_LABEL).is_none_or(|value| yes_or_no(value) != Some(false))
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    pub address: SocketAddrV4,
    pub(super) subject: Subject,
    /// The task's predecessors have passed it in full. Otherwise any HTTP status will do, and a port may stay closed.
    pub(super) is_strict: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Subject {
    /// Stands for all routes to this port.
    Route { name: String, backend: BackendProtocol, request: Vec<u8> },
    /// A port of the routing mesh. The node only looks for a socket.
    Port(PublishedPort),
    /// Any TCP port of a task that only other containers call. It may be another one than in the last version.
    AnyPort,
    /// A port without a route on which the program responds to HTTP, or may do so.
    Http { published: Option<u16> },
    /// The same for one site behind TLS. Without a host, the handshake names none.
    Https { host: Option<SiteName> },
}

/// Why a probe has not passed in full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeFailure {
    NotListening,
    /// The container listens on this port, which no route or published port names.
    OtherPort(u16),
    /// The container listens on the port, but at this address.
    OtherAddress(IpAddr),
    TimedOut,
    /// The container closed the connection without a response.
    Closed,
    OtherProtocol,
    /// The server refuses the TLS handshake, or its certificate is not for the probe's host.
    UnknownHost,
    /// The response has this status, which is 500 or more.
    ServerError(u16),
    /// The node cannot open a socket at the task's address, as with a runtime that has its own network stack.
    CannotProbe,
}

impl ProbeFailure {
    /// True if the program does not speak HTTP on the port, so that it should get no further request.
    pub fn rules_out_http(self) -> bool {
        matches!(self, Self::Closed | Self::OtherProtocol | Self::UnknownHost)
    }
}

impl Probe {
    /// [`Self::check_response`] needs this much: an HTTP/1 status, or the header of an HTTP/2 frame.
    pub const RESPONSE_BYTES: u64 = 12;
    /// See [`Self::is_repeated`].
    pub const REPEAT_EVERY: Duration = Duration::from_secs(1);

    /// The probes of a task's routes, and in a stack also those of its ports in the routing mesh. Without either, it may listen anywhere.
    pub fn all_of(assigned: &NodeAssignment, task: &AssignedTask) -> Vec<Self> {
        let mut probes =
            routed_address(assigned, task).map(|ip| Self::of_routes(task, ip)).unwrap_or_default();
        let endpoints = task.endpoints.iter().filter_map(|id| assigned.endpoints.get(id));
        let endpoints = endpoints.filter(|_| stack_name(&task.service_labels).is_some());
        for endpoint in endpoints.clone() {
            let ports = endpoint
                .ports
                .iter()
                .filter(|port| !is_in_range(port, &endpoint.ports))
                .take(Serving::MAX_ITEMS);
            probes.extend(ports.filter_map(|port| Some(Self::of_port(task, endpoint.ipv4()?, *port))));
        }
        if probes.is_empty() && !task.is_job {
            probes.extend(endpoints.filter_map(Endpoint::ipv4).next().map(|ip| Self::of_any_port(task, ip)));
        }
        let of_web = Vec::from_iter(probes.iter().flat_map(|probe| probe.web_duties(task)));
        probes.extend(of_web);
        probes
    }

    /// One probe for each target port and protocol, with a route that the task has to serve if there is one.
    pub(super) fn of_routes(task: &AssignedTask, ip: Ipv4Addr) -> Vec<Self> {
        let mut all = Self::of_each_route(task, ip);
        all.sort_by_key(|probe| !probe.is_strict);
        let mut probes = BTreeMap::new();
        for probe in all {
            probes.entry((probe.address.port(), probe.is_h2())).or_insert(probe);
        }
        probes.into_values().collect()
    }

    fn of_each_route(task: &AssignedTask, ip: Ipv4Addr) -> Vec<Self> {
        let routes = routes_of_labels(&task.service_labels).unwrap_or_default();
        routes.iter().filter_map(|route| Self::of_route(task, ip, route)).collect()
    }

    fn of_route(task: &AssignedTask, ip: Ipv4Addr, route: &HttpRoute) -> Option<Self> {
        let RouteAction::Forward { target, backend, strip_path } = route.action else { return None };
        let name = route.name();
        Some(Self {
            address: SocketAddrV4::new(ip, target),
            is_strict: task.must_serve.routes.contains(&name) && checks_regressions(&task.service_labels),
            subject: Subject::Route { name, backend, request: request(route, backend, strip_path) },
        })
    }

    /// The requests whose status can show that a backend of this site is broken. Each route may have another one. `all` are the task's
    /// probes.
    pub fn to_recheck(task: &AssignedTask, all: &[Self]) -> Vec<Self> {
        let routed = all.iter().find(|probe| matches!(probe.subject, Subject::Route { .. }));
        let routes = routed.into_iter().flat_map(|probe| Self::of_each_route(task, *probe.address.ip()));
        let of_ports = all.iter().flat_map(|probe| probe.web_probes(&task.status.start.serves));
        routes.filter(|probe| !probe.is_h2()).chain(of_ports).take(Recheck::MAX_PAGES).collect()
    }

    pub(super) fn of_port(task: &AssignedTask, ip: Ipv4Addr, port: PublishedPort) -> Self {
        let is_strict = task.must_serve.has_port(&port) && checks_regressions(&task.service_labels);
        Self { address: SocketAddrV4::new(ip, port.target), subject: Subject::Port(port), is_strict }
    }

    pub(super) fn of_any_port(task: &AssignedTask, ip: Ipv4Addr) -> Self {
        let is_strict = task.must_serve.listens && checks_regressions(&task.service_labels);
        Self { address: SocketAddrV4::new(ip, 0), subject: Subject::AnyPort, is_strict }
    }

    /// True if the node repeats this probe while a new version is on trial.
    pub fn is_repeated(&self) -> bool {
        self.is_strict
            && matches!(
                self.subject,
                Subject::Route { backend: BackendProtocol::Http1, .. }
                    | Subject::Http { .. }
                    | Subject::Https { .. }
            )
    }

    /// `None` if the node sends nothing, and calls [`Self::check_listeners`] instead.
    pub fn request(&self) -> Option<Vec<u8>> {
        match &self.subject {
            Subject::Route { request, .. } => Some(request.clone()),
            Subject::Https { host: Some(host) } => Some(head(host.as_str(), "/")),
            // Applications that check the host are most likely to allow this one.
            Subject::Http { .. } | Subject::Https { host: None } => Some(head("localhost", "/")),
            Subject::Port(_) | Subject::AnyPort => None,
        }
    }

    /// Names what the probe asks for.
    pub(super) fn page(&self) -> String {
        match &self.subject {
            Subject::Route { name, .. } => name.clone(),
            Subject::Https { host: Some(host) } => host.to_string(),
            Subject::Http { published: Some(port) } => format!("port {port}"),
            _ => format!("port {}", self.address.port()),
        }
    }

    fn is_h2(&self) -> bool {
        matches!(self.subject, Subject::Route { backend: BackendProtocol::H2c, .. })
    }

    pub fn uses_tls(&self) -> bool {
        matches!(self.subject, Subject::Https { .. })
    }

    /// The name in the TLS handshake. The server's certificate has to list it.
    pub fn tls_host(&self) -> Option<&SiteName> {
        match &self.subject {
            Subject::Https { host } => host.as_ref(),
            _ => None,
        }
    }

    pub fn protocol(&self) -> Protocol {
        match &self.subject {
            Subject::Port(port) => port.protocol,
            _ => Protocol::Tcp,
        }
    }

    /// The pause before the next attempt. It is short at first, because most programs listen at once.
    pub fn pause(waited: Duration) -> Duration {
        (waited / 10).clamp(Duration::from_millis(20), Duration::from_secs(1))
    }

    /// The same for a ready container, whose successors will have to serve what it does. `None` once it has had enough time to begin.
    pub fn pause_when_ready(waited: Duration) -> Option<Duration> {
        (waited < super::START_LIMIT).then(|| (waited / 2).max(Duration::from_millis(100)))
    }

    /// How long a container waits after its probes have passed. A proxy opens its ports before it has asked the Docker socket for its
    /// sites, and responds with 404 meanwhile. The wait helps only if another one of these endpoints takes the visitors.
    pub fn warm_up<'e>(task: &AssignedTask, endpoints: impl Iterator<Item = &'e Endpoint>) -> Duration {
        let others =
            endpoints.filter(|other| other.readiness.is_ready() && !task.endpoints.contains(&other.id));
        let is_served = others.flat_map(|other| &other.ports).any(|port| task.must_serve.has_port(port));
        let has_socket = || {
            TaskTemplate::parse(&task.template).is_ok_and(|template| template.container.has_engine_socket())
        };
        if is_served && has_socket() { PROXY_WARM_UP } else { Duration::ZERO }
    }

    /// Grows with the wait, so that a server that compiles on its first request can finish.
    pub fn timeout(waited: Duration) -> Duration {
        waited.max(Duration::from_secs(15))
    }

    pub fn check_response(&self, start: &[u8]) -> Result<(), ProbeFailure> {
        let is_h2 = self.is_h2();
        match start {
            [] => Err(ProbeFailure::Closed),
            [_, _, _, H2_SETTINGS, _, 0, 0, 0, 0, ..] if is_h2 => Ok(()),
            [b'H', b'T', b'T', b'P', b'/', b'1', b'.', rest @ ..] if !is_h2 => match status(rest) {
                // A server that lacks the method HEAD says nothing about its application.
                Some(status @ (500 | 502..)) => Err(ProbeFailure::ServerError(status)),
                Some(_) | None => Ok(()),
            },
            _ => Err(ProbeFailure::OtherProtocol),
        }
    }

    /// `listeners` are the container's sockets of this probe's protocol, and `all` the task's probes.
    pub fn check_listeners(&self, listeners: &[SocketAddr], all: &[Self]) -> Result<(), ProbeFailure> {
        if self.subject == Subject::AnyPort {
            let is_open = listeners.iter().any(|at| !at.ip().to_canonical().is_loopback());
            return if is_open { Ok(()) } else { Err(ProbeFailure::NotListening) };
        }
        let is_reached =
            |at: &SocketAddr| at.ip().is_unspecified() || at.ip().to_canonical() == *self.address.ip();
        let is_open = listeners.iter().any(|at| at.port() == self.address.port() && is_reached(at));
        if is_open { Ok(()) } else { Err(self.explain_refusal(listeners, all)) }
    }

    /// The arguments are those of [`Self::check_listeners`], from before the refused connection.
    pub fn explain_refusal(&self, listeners: &[SocketAddr], all: &[Self]) -> ProbeFailure {
        if let Some(same_port) = listeners.iter().find(|at| at.port() == self.address.port()) {
            return ProbeFailure::OtherAddress(same_port.ip());
        }
        // The DNS resolver and debuggers listen on loopback, and every UDP client has a socket.
        let ports = listeners.iter().filter(|at| !at.ip().is_loopback()).map(SocketAddr::port);
        let other = ports.filter(|port| all.iter().all(|probe| probe.address.port() != *port)).min();
        other
            .filter(|_| self.protocol() == Protocol::Tcp)
            .map_or(ProbeFailure::NotListening, ProbeFailure::OtherPort)
    }
}

fn request(route: &HttpRoute, backend: BackendProtocol, strip_path: bool) -> Vec<u8> {
    // Some servers drop requests for hosts and paths that they do not serve.
    let host = route.host.to_string().replace('*', "www");
    let path = if strip_path { "/" } else { route.path.as_str() };
    match backend {
        BackendProtocol::H2c => H2_PREFACE.to_vec(),
        BackendProtocol::Http1 => head(&host, path),
    }
}

fn head(host: &str, path: &str) -> Vec<u8> {
    format!("HEAD {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: swarmd-probe\r\nConnection: close\r\n\r\n")
        .into_bytes()
}

/// `rest` follows `HTTP/1.`, as in `1 200`.
fn status(rest: &[u8]) -> Option<u16> {
    core::str::from_utf8(rest.get(2..5)?).ok()?.parse().ok()
}

#[cfg(test)]
#[test]
fn only_a_run_of_ports_is_a_range() {
    let all = [21, 80, 81, 5000, 5001, 5002, 5003].map(|target| PublishedPort {
        protocol: Protocol::Tcp,
        published: target,
        target,
    });
    assert_eq!(all.map(|port| is_in_range(&port, &all)), [false, false, false, true, true, true, true]);
}
