//! Runs `swarmctl trace`: sends packets from inside a sandbox and follows them, or follows a connection from outside to a published port.
//!
//! `swarm_health::trace` turns what is seen here into steps. The host of the other endpoint is asked through a manager.
//! `handler` handles these requests on that host.

mod capture;
mod endpoint;
mod entry;
mod handler;
mod name;
mod observer;
mod outside;
mod peer;
mod probe;
mod rules;
mod searches;

pub(crate) use handler::{answer_trace, report_packets, trace_entry, watch_entry, watch_packets};
pub(crate) use searches::TraceSearches;

use crate::WorkerError;
use crate::context::WorkerContext;
use crate::store::{Origin, Sandbox, local_endpoints};
use endpoint::Side;
use observer::{VxlanTunnel, listening_in};
use probe::{EchoSocket, Outcome, Probe};
use std::net::IpAddr;
use std::time::Duration;
use swarm_health::trace::{
    Destination, End, Known, Lookup, NAME_SERVER, NameAnswer, Pair, PortTest, Report, RouteAnswer,
    RouteLookup, SizeSearch, SizedPath, Step, StepName, Stopped, Way, balanced, nobody_has, round_trip,
};
use swarm_kernel::{Outgoing, RouteTo};
use swarm_model::{EndpointId, HostPort, Purpose, SandboxId};
use swarm_netns::NetNs;
use tokio::time::Instant;

/// How long a change of the MTU may take to reach all hosts of a network.
const MTU_FOLLOWS_WITHIN: Duration = Duration::from_secs(5);

/// The source and destination of a trace.
struct TraceRequest {
    /// Name or id of a sandbox.
    from: String,
    /// A name or an address.
    to: String,
    /// Without a port, pings are sent.
    port: Option<HostPort>,
}

/// The sandbox from which packets are sent.
pub(super) struct Traced {
    id: SandboxId,
    end: End,
    netns: NetNs,
    endpoints: Vec<EndpointId>,
    /// Its networks by name.
    networks: Vec<String>,
    leads_outside: bool,
    /// The sandbox is a container, whose engine provides its external access.
    has_engine: bool,
}

/// A trace in progress.
struct Tracer<'a> {
    host: &'a WorkerContext,
    from: Traced,
    port: Option<HostPort>,
    report: Report,
}

/// Follows packets from a sandbox of this host. Returns the steps up to the first one that failed.
async fn trace(host: &WorkerContext, request: TraceRequest) -> Result<Vec<Step>, WorkerError> {
    let sandbox = host.sandboxes.store.find(&request.from, Purpose::Show)?;
    let from = Traced::of(host, &sandbox)?;
    let mut tracer = Tracer { host, from, port: request.port, report: Report::default() };
    // The steps say why the trace stopped.
    let _ = tracer.follow(&request.to).await;
    Ok(tracer.report.into_steps())
}

impl Traced {
    fn of(host: &WorkerContext, sandbox: &Sandbox) -> Result<Self, WorkerError> {
        let name = &sandbox.name;
        match sandbox.origin {
            Origin::Tap => {
                return Err(WorkerError::Precondition(format!(
                    "cannot send packets from inside virtual machine \"{name}\"; use it as the destination instead"
                )));
            }
            Origin::Host => {
                return Err(WorkerError::Precondition(format!(
                    "\"{name}\" uses the host network, not a swarmd network"
                )));
            }
            Origin::Run
            | Origin::Path(_)
            | Origin::Process(_)
            | Origin::Handle
            | Origin::Engine(_)
            | Origin::Router => {}
        }
        let ended =
            || WorkerError::Precondition(format!("the network namespace of \"{name}\" does not exist"));
        let netns = host.sandboxes.live.get(sandbox.id).ok_or_else(ended)?.netns.clone();
        let networks = sandbox.networks();
        let names =
            host.known(|known| networks.iter().filter_map(|id| Some(known.name(*id)?.to_string())).collect());
        Ok(Self {
            id: sandbox.id,
            end: end(host, sandbox),
            netns,
            endpoints: sandbox.links.iter().map(|link| link.endpoint).collect(),
            networks: names,
            leads_outside: host.cluster.assignments.zones.lead_outside(&networks),
            has_engine: sandbox.origin.is_managed_by_engine(),
        })
    }
}

/// A sandbox of this host, as the steps name it.
fn end(host: &WorkerContext, sandbox: &Sandbox) -> End {
    let netns = host.config.netns_of(sandbox.id).to_string_lossy().into_owned();
    let has_netns = sandbox.origin != Origin::Tap;
    End {
        name: sandbox.name.to_string(),
        host: host.config.hostname.clone(),
        netns: if has_netns { netns } else { String::new() },
    }
}

/// Classifies an address as a destination, as seen from a sandbox with these endpoints.
fn destination(host: &WorkerContext, own: &[EndpointId], to: IpAddr) -> Destination {
    let endpoints = host.sandboxes.store.read(|contents| local_endpoints(contents, host.config.node));
    host.known(|known| {
        Known { assigned: known.assigned, networks: known.own, endpoints: &endpoints }.destination(own, to)
    })
}

impl Tracer<'_> {
    async fn follow(&mut self, to: &str) -> Result<(), Stopped> {
        let to = match to.parse() {
            Ok(ip) => ip,
            Err(_) => self.look_up(to).await?,
        };
        match destination(self.host, &self.from.endpoints, to) {
            Destination::Outside => self.follow_to_outside(to).await,
            Destination::Itself => self.follow_to_itself(to).await,
            Destination::Endpoint(pair) => self.follow_to_endpoint(*pair, to).await,
            Destination::Virtual { alias, behind } => {
                let (pair, ip) = self.balance(to, alias, behind).await?;
                self.follow_to_endpoint(pair, ip).await
            }
            Destination::Nobody { network } => self.report.add([nobody_has(to, &network)]),
        }
    }

    /// Step `name`. Returns the address to trace.
    async fn look_up(&mut self, name: &str) -> Result<IpAddr, Stopped> {
        let server = name::server_of(&self.from).await;
        let mut answer = name::look_up(&self.from.netns, server, name).await;
        // The sandbox may use another name server that lacks a name which swarmd's server has.
        let is_known_here = server != NAME_SERVER
            && answer == NameAnswer::NoSuchName
            && matches!(
                name::look_up(&self.from.netns, NAME_SERVER, name).await,
                NameAnswer::Addresses { .. }
            );
        let endpoints = &self.from.endpoints;
        if let NameAnswer::Addresses { all, network } = &mut answer
            && let Some(first) = all.first()
        {
            *network = match destination(self.host, endpoints, *first) {
                Destination::Endpoint(pair) => Some(pair.network_name),
                Destination::Virtual { behind, .. } => behind.first().map(|pair| pair.network_name.clone()),
                Destination::Itself | Destination::Nobody { .. } | Destination::Outside => None,
            };
        }
        let (networks, leads_outside) = (&self.from.networks, self.from.leads_outside);
        let lookup =
            Lookup { from: &self.from.end, name, networks, leads_outside, server, is_known_here, answer };
        let (step, address) = (lookup.step(), lookup.address());
        self.report.add([step])?;
        address.ok_or(Stopped)
    }

    /// Step `virtual address`: finds out to which endpoint a connection goes.
    async fn balance(
        &mut self,
        to: IpAddr,
        alias: String,
        behind: Vec<Pair>,
    ) -> Result<(Pair, IpAddr), Stopped> {
        let chosen = endpoint::behind_virtual_address(self, to, &behind).await;
        let named = chosen.as_ref().map(|(pair, ip)| (pair.other.name.as_str(), *ip));
        let step = balanced(&self.from.end, to, (&alias, behind.len()), named);
        self.report.add([step])?;
        chosen.ok_or(Stopped)
    }

    /// Step `route`. `expected`: the interface on the network that has the address.
    async fn route(&mut self, to: IpAddr, expected: Option<&str>) -> Result<Outgoing, Stopped> {
        let found = self.from.netns.run_async(move || swarm_kernel::outgoing(to)).await;
        let (answer, way) = match found.map_err(Into::into).and_then(|found| found) {
            Ok(RouteTo::Leads(way)) => {
                let (interface, source, via) = (way.interface.clone(), way.source, way.via);
                (RouteAnswer::Leads(Way { interface, source, via }), Some(way))
            }
            Ok(RouteTo::Missing) => (RouteAnswer::Missing, None),
            Ok(RouteTo::Refuses) => (RouteAnswer::Forbidden, None),
            Err(error) => return self.cannot_send(&error),
        };
        let leads_outside = self.from.leads_outside;
        self.report
            .add([RouteLookup { from: &self.from.end, to, expected, leads_outside, answer }.step()])?;
        way.ok_or(Stopped)
    }

    /// Adds a step that says that nothing can be sent from the sandbox, and stops the trace.
    fn cannot_send<T>(&mut self, error: &dyn std::fmt::Display) -> Result<T, Stopped> {
        let from = &self.from.end;
        let fix = from.on_host("swarmctl sandbox ps --all (shows whether the sandbox still runs)");
        let result = format!("nothing can be sent from {}", from.name);
        self.report.add([Step::failed(StepName::Sent, result, error.to_string(), fix)])?;
        Err(Stopped)
    }

    async fn follow_to_itself(&mut self, to: IpAddr) -> Result<(), Stopped> {
        self.route(to, None).await?;
        self.test_own_port(to).await
    }

    /// Tests the port at one of the sandbox's own addresses. Packets to these do not leave it.
    async fn test_own_port(&mut self, to: IpAddr) -> Result<(), Stopped> {
        let Some(port) = self.port else { return Ok(()) };
        let outcome = match Probe::prepare(&self.from.netns, to, self.port).await {
            Ok(probe) => probe.send().await,
            Err(error) => return self.cannot_send(&error),
        };
        let listening = listening_in(&self.from.netns, to, port).await;
        let (reply, rule) = (outcome.reply, None);
        self.report.add([PortTest { to: &self.from.end, ip: to, port, reply, listening, rule }.step()])
    }

    /// Adds the steps `size` and `round trip`. A destination that ignores pings has no step `size`. `endpoints`: given if the destination is an
    /// endpoint.
    async fn measure(
        &mut self,
        (to, mtu): (IpAddr, u32),
        path: &SizedPath<'_>,
        outcome: Outcome,
        endpoints: Option<(&Pair, Option<VxlanTunnel>)>,
    ) -> Result<(), Stopped> {
        let opened = self.from.netns.run_async(move || EchoSocket::open(to)).await;
        let mut socket = opened.ok().and_then(Result::ok);
        let ping_time = match &socket {
            Some(socket) => socket.ping().await,
            None => None,
        };
        if ping_time.is_some()
            && let Some(socket) = socket.as_mut()
        {
            let mtu = self.settled_mtu(socket, (to, mtu), path.accepted).await;
            let is_external = endpoints.is_none();
            let mut search = SizeSearch::new(mtu, to.is_ipv4(), is_external);
            loop {
                let sizes = search.next();
                if sizes.is_empty() {
                    break;
                }
                let answered = socket.answered_sizes(&sizes).await;
                search.note(&sizes, &answered);
            }
            let rule = match endpoints {
                Some(endpoints) if search.is_lossy() => {
                    self.rule_that_drops_some(endpoints, to, socket).await
                }
                _ => None,
            };
            let dropped_by = rule.as_ref().map(|(side, rule)| match side {
                Side::Sender => (path.from, rule),
                Side::Receiver => (path.to.unwrap_or(path.from), rule),
            });
            self.report.add([search.step(path, dropped_by)])?;
        }
        let times: Vec<Duration> = ping_time.into_iter().chain(outcome.round_trip).collect();
        self.report.add(times.into_iter().min().map(round_trip))
    }

    /// Returns the MTU to test with. After a change, hosts adopt a smaller MTU one by one. So while packets of the full size are lost,
    /// this tries again as long as the local MTU keeps changing or is above `accepted`, the MTU at the other end if it is known.
    async fn settled_mtu(
        &self,
        socket: &mut EchoSocket,
        (to, mut mtu): (IpAddr, u32),
        accepted: Option<u32>,
    ) -> u32 {
        let until = Instant::now() + MTU_FOLLOWS_WITHIN;
        while socket.answered_sizes(&[mtu]).await.is_empty() && Instant::now() < until {
            let current = self.mtu_towards(to).await.unwrap_or(mtu);
            let fits_other_end = accepted.is_none_or(|accepted| accepted >= current);
            if current == mtu && fits_other_end {
                break;
            }
            mtu = current;
        }
        mtu
    }

    /// The MTU of the sandbox's interface to an address.
    async fn mtu_towards(&self, to: IpAddr) -> Option<u32> {
        match self.from.netns.run_async(move || swarm_kernel::outgoing(to)).await {
            Ok(Ok(RouteTo::Leads(way))) => Some(way.mtu),
            Ok(Ok(RouteTo::Missing | RouteTo::Refuses) | Err(_)) | Err(_) => None,
        }
    }
}
