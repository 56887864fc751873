//! Follows a connection from outside to a published port: through this host's rules, and if need be its router, to an endpoint.

use super::capture::{Capture, CaptureSource, CapturedPacket};
use super::observer::listening_in;
use super::outside::blocked;
use super::{Traced, Tracer, destination, end};
use crate::context::WorkerContext;
use crate::sandbox::{publications, router};
use crate::store::Sandbox;
use nix::net::if_::if_indextoname;
use std::net::IpAddr;
use swarm_health::trace::{
    Caller, CapturePoint, Chosen, Destination, End, Flow, PacketPattern, Pair, PortTest, PublishedConnection,
    Reply, Report, Step, Stopped,
};
use swarm_model::{HostPort, Protocol, SandboxId};
use swarm_overlay::GATEWAY_PORT_PREFIX;

/// Waits for a connection from outside.
pub(super) struct EntryWatch {
    port: HostPort,
    capture: Capture,
}

/// The endpoint that a connection was passed on to.
enum Target {
    Here { sandbox: Box<Sandbox>, ip: IpAddr },
    Elsewhere { pair: Box<Pair>, ip: IpAddr },
}

impl EntryWatch {
    /// `from_port`: the port from which the connection will come.
    pub(super) async fn begin(host: &WorkerContext, port: HostPort, from_port: u16) -> Self {
        let flow = match port.protocol {
            Protocol::Tcp => Flow::Tcp { port: from_port },
            Protocol::Udp => Flow::Udp { port: from_port },
        };
        let pattern = PacketPattern { ipv4: true, from: None, to: None, flow };
        let router_netns =
            router(host).and_then(|id| host.sandboxes.live.get(id)).map(|live| live.netns.clone());
        // In the router's namespace, packets are seen with the address of the endpoint that it has chosen.
        let in_router = router_netns.map(|netns| CaptureSource {
            point: CapturePoint::Port,
            netns: Some(netns),
            interface: None,
            encapsulation: None,
        });
        let on_host =
            CaptureSource { point: CapturePoint::Wire, netns: None, interface: None, encapsulation: None };
        Self {
            port,
            capture: Capture::begin(pattern, in_router.into_iter().chain([on_host]).collect()).await,
        }
    }

    /// `reply`: what came back to the caller.
    pub(super) async fn trace(mut self, host: &WorkerContext, reply: Reply) -> Vec<Step> {
        let mut report = Report::default();
        // The steps say why the trace stopped.
        let _ = self.follow(host, reply, &mut report).await;
        report.into_steps()
    }

    async fn follow(
        &mut self,
        host: &WorkerContext,
        reply: Reply,
        report: &mut Report,
    ) -> Result<(), Stopped> {
        let port = self.port;
        let target = self.target(host);
        let (caller, interface) = self.caller();
        let blocked = blocked(host, interface.as_deref());
        let chosen = target.as_ref().map(|target| match target {
            Target::Here { sandbox, .. } => Chosen::Here(sandbox.name.as_str()),
            Target::Elsewhere { pair, .. } => Chosen::Elsewhere(sandbox_name(&pair.other)),
        });
        let behind = publishers(host, port);
        let hostname = &host.config.hostname;
        let connection = PublishedConnection {
            host: hostname,
            port,
            behind: &behind,
            reply,
            caller,
            chosen,
            blocked: &blocked,
        };
        report.add(connection.steps())?;
        match target {
            None => Ok(()),
            Some(Target::Here { sandbox, ip }) => {
                let Some(inside) = inner_port(&sandbox, port) else { return Ok(()) };
                let listening = match host.sandboxes.live.get(sandbox.id) {
                    Some(live) => listening_in(&live.netns, ip, inside).await,
                    None => None,
                };
                let to = end(host, &sandbox);
                report.add([PortTest { to: &to, ip, port: inside, reply, listening, rule: None }.step()])
            }
            Some(Target::Elsewhere { pair, ip }) => {
                let published = pair.other.ports.iter().find(|published| published.host_port() == port);
                let inside = published.map(|published| HostPort { port: published.target, ..port });
                let Some(router) = router(host).and_then(|id| host.sandboxes.store.get(id)) else {
                    return Ok(());
                };
                let Ok(from) = Traced::of(host, &router) else { return Ok(()) };
                let mut tracer = Tracer { host, from, port: inside, report: Report::default() };
                let followed = tracer.follow_to_endpoint(*pair, ip).await;
                report.add(tracer.report.into_steps())?;
                followed
            }
        }
    }

    /// Where the connection comes from, and the interface at which it arrived.
    fn caller(&mut self) -> (Option<Caller>, Option<String>) {
        let on_host =
            |captured: &&CapturedPacket| captured.point == CapturePoint::Wire && !captured.packet.is_answer;
        let requests: Vec<&CapturedPacket> = self.capture.read().iter().filter(on_host).collect();
        match requests.iter().find(|captured| !captured.is_outgoing) {
            Some(captured) => {
                let interface =
                    u32::try_from(captured.interface).ok().and_then(|index| if_indextoname(index).ok());
                let name = interface.and_then(|name| name.into_string().ok());
                (Some(Caller::Outside(captured.packet.from)), name)
            }
            None if requests.is_empty() => (None, None),
            // Requests left this host, but none arrived, so they come from the host itself.
            None => (Some(Caller::Here), None),
        }
    }

    /// The endpoint that the connection was passed on to, as far as the packets show it.
    fn target(&mut self, host: &WorkerContext) -> Option<Target> {
        let seen = self.capture.read();
        let sent = || seen.iter().filter(|captured| captured.is_outgoing && !captured.packet.is_answer);
        let router_id = router(host);
        if let Some(from_router) = sent().find(|captured| captured.point == CapturePoint::Port) {
            let ip = from_router.packet.to;
            let router = host.sandboxes.store.get(router_id?)?;
            let endpoints: Vec<_> = router.links.iter().map(|link| link.endpoint).collect();
            let Destination::Endpoint(pair) = destination(host, &endpoints, ip) else { return None };
            return Some(Target::Elsewhere { pair, ip });
        }
        // The name of a sandbox's port on the gateway bridge contains the beginning of the sandbox's id.
        sent().find_map(|captured| {
            let name = if_indextoname(u32::try_from(captured.interface).ok()?).ok()?.into_string().ok()?;
            let short = name.strip_prefix(GATEWAY_PORT_PREFIX)?.to_owned();
            let owns_port = |id: &SandboxId| id.as_str().starts_with(&short) && Some(*id) != router_id;
            let sandbox = host.sandboxes.store.read(|contents| {
                contents.sandboxes.values().find(|sandbox| owns_port(&sandbox.id)).cloned()
            })?;
            Some(Target::Here { sandbox: Box::new(sandbox), ip: captured.packet.to })
        })
    }
}

/// The sandboxes that publish a port on this host or on every node.
fn publishers(host: &WorkerContext, port: HostPort) -> Vec<End> {
    let here = host.sandboxes.store.read(|contents| {
        let own = contents
            .sandboxes
            .values()
            .filter(|publisher| publisher.ports.iter().any(|published| published.port.host_port() == port));
        own.map(|sandbox| end(host, sandbox)).collect::<Vec<End>>()
    });
    let of_every_node = host.cluster.assignments.read(|assigned| {
        let all = assigned
            .endpoints
            .values()
            .filter(|publisher| publisher.ports.iter().any(|published| published.host_port() == port));
        let named = all.map(|endpoint| {
            let peer = assigned.peers.get(&endpoint.node);
            let hostname = peer.map_or(&host.config.hostname, |peer| &peer.hostname);
            End { name: sandbox_name(endpoint).to_owned(), host: hostname.clone(), netns: String::new() }
        });
        named.collect::<Vec<End>>()
    });
    here.into_iter().chain(of_every_node).collect()
}

/// On `ingress` an endpoint's own name contains the sandbox's id, and the first alias is the sandbox's name.
fn sandbox_name(endpoint: &swarm_model::Endpoint) -> &str {
    endpoint.aliases.first().unwrap_or(&endpoint.name).as_str()
}

/// The port inside a sandbox to which a published port leads.
fn inner_port(sandbox: &Sandbox, port: HostPort) -> Option<HostPort> {
    let published =
        publications(sandbox).into_iter().find(|publication| publication.port.host_port() == port)?;
    Some(HostPort { port: published.port.target, ..port })
}
