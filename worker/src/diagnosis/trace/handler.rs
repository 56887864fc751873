//! Handles trace requests, and converts their values from and to the wire.

use super::entry::EntryWatch;
use super::observer::{ObservedPair, Observer, VxlanTunnel};
use super::peer::EndReport;
use super::searches::{Search, TraceSearches};
use super::{TraceRequest, trace};
use crate::WorkerError;
use crate::context::WorkerContext;
use std::net::IpAddr;
use std::sync::Arc;
use swarm_health::trace::{
    CapturePoint, Flow, HostView, Listening, PacketPattern, Pair, PathProblem, Reply, Rule, Step,
};
use swarm_health::{Misconfiguration, MisconfigurationKind};
use swarm_model::{EndpointId, HostPort, Protocol};
use swarm_proto::v1;
use swarm_proto::v1::{answer, misconfiguration, watch_packets};

/// Follows packets from a sandbox of this host.
pub(crate) async fn answer_trace(
    host: &WorkerContext,
    request: v1::Trace,
) -> Result<answer::Kind, WorkerError> {
    let parsed = TraceRequest { port: port(request.port, request.udp)?, from: request.from, to: request.to };
    trace(host, parsed).await.map(steps_to_wire)
}

/// Begins to look for a connection from outside to a published port.
pub(crate) async fn watch_entry(
    host: &WorkerContext,
    searches: &Arc<TraceSearches>,
    request: v1::WatchEntry,
) -> Result<answer::Kind, WorkerError> {
    let invalid = || WorkerError::Invalid("a connection from outside needs two ports from 1 to 65535".into());
    let from_port = u16::try_from(request.from_port).ok().filter(|port| *port > 0).ok_or_else(invalid)?;
    let published = port(request.port, request.udp)?.ok_or_else(invalid)?;
    let search = Search::Entry(Box::new(EntryWatch::begin(host, published, from_port).await));
    keep(host, searches, request.id, search)?;
    let addresses = vec![host.cluster.report.addresses.borrow().addr.to_string()];
    Ok(answer::Kind::EntryWatched(v1::EntryWatched { addresses }))
}

/// Follows the connection that [`watch_entry`] has waited for, up to an endpoint.
pub(crate) async fn trace_entry(
    host: &WorkerContext,
    searches: &Arc<TraceSearches>,
    request: v1::TraceEntry,
) -> Result<answer::Kind, WorkerError> {
    let reply = match request.reply() {
        v1::Reply::Open => Reply::Open,
        v1::Reply::Refused => Reply::Refused,
        v1::Reply::Unreachable => Reply::Unreachable,
        v1::Reply::Silent | v1::Reply::Unspecified => Reply::Silent,
    };
    match searches.take(request.id) {
        Some(Search::Entry(watch)) => Ok(steps_to_wire(watch.trace(host, reply).await)),
        Some(Search::Packets(_)) | None => Err(trace_expired()),
    }
}

/// Begins to look for the packets of another host's trace.
pub(crate) async fn watch_packets(
    host: &WorkerContext,
    searches: &Arc<TraceSearches>,
    request: v1::WatchPackets,
) -> Result<answer::Kind, WorkerError> {
    let id = |field, text: &str| swarm_proto::parse::<EndpointId>(field, text, "an endpoint ID");
    let (own, other) = (id("endpoint", &request.endpoint)?, id("other", &request.other)?);
    let to: IpAddr = swarm_proto::parse("to", &request.to, "an IP address")?;
    let flow = flow_from_wire(request.flow)?;
    let gone = || WorkerError::Precondition("one of the two endpoints is not known on this host".into());
    let pair = host.cluster.assignments.read(|assigned| {
        let (own, other) = (assigned.endpoints.get(&own)?, assigned.endpoints.get(&other)?);
        let network = assigned.networks.get(&own.network)?;
        let is_pair = own.network == other.network && own.node == host.config.node;
        is_pair.then(|| Pair {
            network: network.id,
            network_name: network.name().to_string(),
            own: own.clone(),
            other: other.clone(),
        })
    });
    let pair = pair.ok_or_else(gone)?;
    let (tunnel, finds_rule) = (VxlanTunnel::between(host, &pair), request.finds_rule);
    let observed = ObservedPair { tunnel, pair, is_sender: false, finds_rule };
    let pattern = PacketPattern { ipv4: to.is_ipv4(), from: None, to: Some(to), flow };
    let observer = Observer::begin(host, observed, pattern).await.ok_or_else(gone)?;
    keep(host, searches, request.id, Search::Packets(Box::new(observer)))?;
    Ok(answer::Kind::PacketsWatched(v1::PacketsWatched {}))
}

/// Ends the search, and says where the packets were seen.
pub(crate) async fn report_packets(
    host: &WorkerContext,
    searches: &Arc<TraceSearches>,
    request: v1::ReportPackets,
) -> Result<answer::Kind, WorkerError> {
    let port = port(request.port, request.udp)?;
    let Some(Search::Packets(mut observer)) = searches.take(request.id) else {
        return Err(trace_expired());
    };
    let ip = observer.own_ip().ok_or_else(trace_expired)?;
    let EndReport { view, listening, netns, mtu } = observer.report(host, (ip, port)).await;
    let (listening, listens_at) = match listening {
        None => (v1::Listening::Unspecified, Vec::new()),
        Some(Listening::Here) => (v1::Listening::Here, Vec::new()),
        Some(Listening::Nowhere) => (v1::Listening::Nowhere, Vec::new()),
        Some(Listening::Elsewhere(addresses)) => {
            (v1::Listening::Elsewhere, addresses.iter().map(ToString::to_string).collect())
        }
    };
    let problems = view.problems.iter().map(|problem| problem_to_wire(*problem).into()).collect();
    Ok(answer::Kind::PacketReport(v1::PacketReport {
        requests: view.requests.iter().map(|point| point_to_wire(*point).into()).collect(),
        answers: view.answers.iter().map(|point| point_to_wire(*point).into()).collect(),
        problems,
        rule: view.rule.map(|rule| {
            let Rule { table, chain, text, is_inside } = rule;
            v1::DroppingRule { table, chain, text, inside: is_inside }
        }),
        misconfigurations: view.misconfigurations.into_iter().map(misconfiguration_to_wire).collect(),
        netns,
        listening: listening.into(),
        listens_at,
        mtu: mtu.unwrap_or_default(),
    }))
}

fn keep(
    host: &WorkerContext,
    searches: &Arc<TraceSearches>,
    id: u64,
    search: Search,
) -> Result<(), WorkerError> {
    if searches.put(&host.tasks, id, search) {
        Ok(())
    } else {
        Err(WorkerError::Unavailable("too many concurrent traces; try again in a few seconds".into()))
    }
}

fn trace_expired() -> WorkerError {
    WorkerError::Precondition("the trace timed out or the daemon was restarted; try again".into())
}

/// 0 means no port.
fn port(number: u32, is_udp: bool) -> Result<Option<HostPort>, WorkerError> {
    let invalid = |_| WorkerError::Invalid(format!("{number} is not a port: expected 1 to 65535"));
    let protocol = if is_udp { Protocol::Udp } else { Protocol::Tcp };
    let port = u16::try_from(number).map_err(invalid)?;
    Ok((port > 0).then_some(HostPort { protocol, port }))
}

fn steps_to_wire(steps: Vec<Step>) -> answer::Kind {
    let step = |step: Step| {
        let failed = step.failure.is_some();
        let (cause, fix) = step.failure.map(|failure| (failure.cause, failure.fix)).unwrap_or_default();
        v1::TraceStep { name: step.name.as_str().into(), result: step.result, failed, cause, cure: fix }
    };
    answer::Kind::TraceSteps(v1::TraceSteps { steps: steps.into_iter().map(step).collect() })
}

pub(super) fn flow_to_wire(flow: Flow) -> watch_packets::Flow {
    match flow {
        Flow::Echo { id, nonce } => watch_packets::Flow::Echo(v1::EchoFlow { id: id.into(), nonce }),
        Flow::Tcp { port } => watch_packets::Flow::TcpPort(port.into()),
        Flow::Udp { port } => watch_packets::Flow::UdpPort(port.into()),
    }
}

fn flow_from_wire(flow: Option<watch_packets::Flow>) -> Result<Flow, WorkerError> {
    let number = |given: u32| {
        u16::try_from(given)
            .map_err(|_| WorkerError::Invalid(format!("{given} is not a valid port or ping identifier")))
    };
    match flow {
        Some(watch_packets::Flow::Echo(echo)) => Ok(Flow::Echo { id: number(echo.id)?, nonce: echo.nonce }),
        Some(watch_packets::Flow::TcpPort(port)) => Ok(Flow::Tcp { port: number(port)? }),
        Some(watch_packets::Flow::UdpPort(port)) => Ok(Flow::Udp { port: number(port)? }),
        None => Err(WorkerError::Invalid("the request does not specify the packets to capture".into())),
    }
}

/// Ignores values that this release does not know.
pub(super) fn report_from_wire(report: v1::PacketReport) -> EndReport {
    let listening = match report.listening() {
        v1::Listening::Unspecified => None,
        v1::Listening::Here => Some(Listening::Here),
        v1::Listening::Nowhere => Some(Listening::Nowhere),
        v1::Listening::Elsewhere => {
            Some(Listening::Elsewhere(report.listens_at.iter().filter_map(|ip| ip.parse().ok()).collect()))
        }
    };
    let view = HostView {
        requests: report.requests().filter_map(point_from_wire).collect(),
        answers: report.answers().filter_map(point_from_wire).collect(),
        problems: report.problems().filter_map(problem_from_wire).collect(),
        rule: report.rule.map(|rule| {
            let v1::DroppingRule { table, chain, text, inside } = rule;
            Rule { table, chain, text, is_inside: inside }
        }),
        misconfigurations: report
            .misconfigurations
            .into_iter()
            .filter_map(misconfiguration_from_wire)
            .collect(),
    };
    EndReport { view, listening, netns: report.netns, mtu: Some(report.mtu).filter(|mtu| *mtu > 0) }
}

fn misconfiguration_to_wire(found: Misconfiguration) -> v1::Misconfiguration {
    let Misconfiguration { kind, text, command } = found;
    let kind = match kind {
        MisconfigurationKind::Refusal => misconfiguration::Kind::Refusal,
        MisconfigurationKind::NextHop => misconfiguration::Kind::NextHop,
        MisconfigurationKind::ReversePath => misconfiguration::Kind::ReversePath,
        MisconfigurationKind::Neighbour => misconfiguration::Kind::Neighbour,
    };
    v1::Misconfiguration { kind: kind.into(), text, command }
}

fn misconfiguration_from_wire(found: v1::Misconfiguration) -> Option<Misconfiguration> {
    let kind = match found.kind() {
        misconfiguration::Kind::Unspecified => return None,
        misconfiguration::Kind::Refusal => MisconfigurationKind::Refusal,
        misconfiguration::Kind::NextHop => MisconfigurationKind::NextHop,
        misconfiguration::Kind::ReversePath => MisconfigurationKind::ReversePath,
        misconfiguration::Kind::Neighbour => MisconfigurationKind::Neighbour,
    };
    Some(Misconfiguration { kind, text: found.text, command: found.command })
}

fn point_to_wire(point: CapturePoint) -> v1::CapturePoint {
    match point {
        CapturePoint::Port => v1::CapturePoint::Port,
        CapturePoint::Vxlan => v1::CapturePoint::Vxlan,
        CapturePoint::Wire => v1::CapturePoint::Wire,
    }
}

fn point_from_wire(point: v1::CapturePoint) -> Option<CapturePoint> {
    match point {
        v1::CapturePoint::Unspecified => None,
        v1::CapturePoint::Port => Some(CapturePoint::Port),
        v1::CapturePoint::Vxlan => Some(CapturePoint::Vxlan),
        v1::CapturePoint::Wire => Some(CapturePoint::Wire),
    }
}

fn problem_to_wire(problem: PathProblem) -> v1::PathProblem {
    match problem {
        PathProblem::NoNeighbour => v1::PathProblem::NoNeighbour,
        PathProblem::SourceRefused => v1::PathProblem::SourceRefused,
        PathProblem::NoRoute => v1::PathProblem::NoRoute,
        PathProblem::SilentNextHop => v1::PathProblem::SilentNextHop,
        PathProblem::NotMember => v1::PathProblem::NotMember,
        PathProblem::InterfaceDown => v1::PathProblem::InterfaceDown,
    }
}

fn problem_from_wire(problem: v1::PathProblem) -> Option<PathProblem> {
    match problem {
        v1::PathProblem::Unspecified => None,
        v1::PathProblem::NoNeighbour => Some(PathProblem::NoNeighbour),
        v1::PathProblem::SourceRefused => Some(PathProblem::SourceRefused),
        v1::PathProblem::NoRoute => Some(PathProblem::NoRoute),
        v1::PathProblem::SilentNextHop => Some(PathProblem::SilentNextHop),
        v1::PathProblem::NotMember => Some(PathProblem::NotMember),
        v1::PathProblem::InterfaceDown => Some(PathProblem::InterfaceDown),
    }
}
