//! `trace`: follows packets from a sandbox to their destination, or from this host to a published port.

use crate::args::trace::{TraceArgs, TracedTo};
use crate::client::{Client, Target, call};
use crate::error::{CliError, exit};
use crate::render::service::task_name;
use crate::render::{Printer, trace::TraceObject};
use crate::stdio::print;
use crate::verbs::node::resolve;
use crate::verbs::service::ps::hosts;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;
use swarm_identity::random;
use swarm_model::{HostPort, Protocol};
use swarm_proto::v1::{self, answer, question};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::timeout;

/// The time that a host may take for a trace. Most traces take less than a second, but each step may wait for a reply.
const TRACE_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than the 1 s after which the kernel retransmits a SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2500);
/// Programs that get this datagram may write it to their logs.
const UDP_PROBE: &[u8] = b"swarmctl trace\n";

pub async fn run(target: &Target, args: TraceArgs) -> Result<(), CliError> {
    let printer = Printer::<TraceObject>::one(&args.output)?;
    let client = Client::connect(target).await?;
    let trace = match (args.from, args.to, args.from_outside) {
        (Some(from), Some(to), _) => from_sandbox(&client, from, to).await?,
        (_, _, Some(to)) => from_outside(&client, to).await?,
        (_, _, None) => {
            return Err(CliError::Usage("expected FROM and TO, or --from-outside NODE:PORT".into()));
        }
    };
    let passed = trace.passed;
    print(&printer.object(trace)?)?;
    if passed { Ok(()) } else { Err(CliError::Reported(exit::FAILED)) }
}

/// The node that runs the trace.
enum Tracer {
    /// The host of the local daemon.
    Local,
    /// A node by name or id, reached through a manager.
    Node(String),
}

async fn send_request(
    client: &Client,
    tracer: &Tracer,
    kind: question::Kind,
) -> Result<answer::Kind, CliError> {
    let deadline_ms = u64::try_from(TRACE_TIMEOUT.as_millis()).unwrap_or_default();
    let question = Some(v1::Question { deadline_ms, kind: Some(kind), ..v1::Question::default() });
    let response = match tracer {
        Tracer::Local => call(client.local()?.ask_host(v1::AskHostRequest { question })).await?.answer,
        Tracer::Node(node) => {
            let request = v1::AskNodeRequest { reference: node.clone(), question };
            call(client.control().ask_node(request)).await?.answer
        }
    };
    Ok(response.unwrap_or_default().into_result()?)
}

fn unexpected() -> CliError {
    CliError::Failed("the node does not support this request: its swarmd is older than swarmctl".into())
}

fn steps(response: answer::Kind) -> Result<Vec<v1::TraceStep>, CliError> {
    match response {
        answer::Kind::TraceSteps(v1::TraceSteps { steps }) => Ok(steps),
        _ => Err(unexpected()),
    }
}

async fn from_sandbox(client: &Client, from: String, to: TracedTo) -> Result<TraceObject, CliError> {
    let (tracer, sandbox) = locate(client, &from).await?;
    let (port, udp) = (to.port.map_or(0, |port| port.port.into()), is_udp(to.port));
    let trace = v1::Trace { from: sandbox.clone(), to: to.host.clone(), port, udp };
    let mut steps = steps(send_request(client, &tracer, question::Kind::Trace(trace)).await?)?;
    if let Some(last) = steps.last_mut().filter(|step| step.failed)
        && let Some(network) = missing_network(client, &sandbox, &to.host).await
    {
        (last.cause, last.cure) = explain_missing_network(&from, &to.host, &network);
    }
    Ok(TraceObject::new(from, to.to_string(), steps))
}

fn is_udp(port: Option<HostPort>) -> bool {
    port.is_some_and(|port| port.protocol == Protocol::Udp)
}

/// Finds the host of a sandbox, and the sandbox's id. The reference is tried in this order:
/// 1. as a name or full id, first on the local daemon's host, then on all nodes;
/// 2. as the name of a service or task;
/// 3. as an id prefix, first on the local daemon's host, then on all nodes.
async fn locate(client: &Client, reference: &str) -> Result<(Tracer, String), CliError> {
    let local_result = match client.manager() {
        Some(_) => None,
        None => {
            let request = v1::GetSandboxRequest { reference: reference.to_owned(), only_shown: true };
            let response = call(client.local()?.get_sandbox(request)).await;
            Some(response.map(|found| found.sandbox.unwrap_or_default()))
        }
    };
    if let Some(Ok(sandbox)) = &local_result
        && (sandbox.id == reference || sandbox.name.eq_ignore_ascii_case(reference))
    {
        return Ok((Tracer::Local, sandbox.id.clone()));
    }
    // An error is returned only at the end, because a local sandbox can be found without a manager.
    let listed = call(client.control().list_endpoints(v1::ListEndpointsRequest {})).await;
    let endpoints = listed.as_ref().map(|response| response.endpoints.as_slice()).unwrap_or_default();
    let by_name = sandboxes(endpoints, |endpoint| is_named(endpoint, reference));
    if let Some(found) = at_most_one(&by_name, reference)? {
        return Ok(found);
    }
    if let Some(found) = container_of_service(client, reference).await {
        return Ok(found);
    }
    // The local daemon also matches id prefixes. Such a match, or its error, counts only now that no name has matched.
    match local_result {
        Some(Ok(sandbox)) => return Ok((Tracer::Local, sandbox.id)),
        Some(Err(error)) if error.exit_code() != exit::NOT_FOUND => return Err(error),
        Some(Err(_not_found)) => {
            // The sandbox may be on another node, but only a manager would know.
            if let Err(manager_error) = &listed
                && manager_error.exit_code() == exit::UNAVAILABLE
            {
                return Err(CliError::NotFound(format!(
                    "sandbox \"{reference}\" is not on this host, and {manager_error}"
                )));
            }
        }
        None => {}
    }
    let endpoints = listed?.endpoints;
    let prefix = reference.to_ascii_lowercase();
    let by_prefix = sandboxes(&endpoints, |endpoint| endpoint.sandbox.starts_with(&prefix));
    at_most_one(&by_prefix, reference)?.ok_or_else(|| {
        CliError::NotFound(format!("sandbox {reference:?} not found on any node"))
            .with_help("`swarmctl node ps NODE` lists the sandboxes of a node")
    })
}

/// The only result of [`sandboxes`], if there is one. Several results are an error.
fn at_most_one(
    found: &BTreeSet<(&str, &str)>,
    reference: &str,
) -> Result<Option<(Tracer, String)>, CliError> {
    if found.len() > 1 {
        let ids = found.iter().map(|(_, sandbox)| *sandbox).collect::<Vec<_>>().join(", ");
        return Err(CliError::Failed(format!("sandbox {reference:?} is ambiguous"))
            .with_help(format!("use one of these IDs: {ids}")));
    }
    Ok(found.first().map(|&(node, sandbox)| (Tracer::Node(node.to_owned()), sandbox.to_owned())))
}

/// Finds a running task by its service's name, or by its own name as `service ps` shows it. `None` also if no manager can be asked.
async fn container_of_service(client: &Client, reference: &str) -> Option<(Tracer, String)> {
    let tasks = client.tasks("").await.ok()?;
    if tasks.is_empty() {
        return None;
    }
    let hosts = hosts(client).await.ok()?;
    let is_match = |task: &&v1::Task| {
        let host = hosts.get(&task.node).map(String::as_str).unwrap_or_default();
        let runs = task.status.as_ref().is_some_and(|status| status.state() == v1::TaskState::Running);
        runs && task.wanted && (task.service_name == reference || task_name(task, host) == reference)
    };
    let task = tasks.iter().filter(is_match).min_by_key(|task| task.slot)?;
    Some((Tracer::Node(task.node.clone()), task.id.clone()))
}

fn is_named(endpoint: &v1::Endpoint, reference: &str) -> bool {
    // A container whose name has dots is named after its short id, and has its name as an alias.
    let is_alias = |alias: &String| reference.contains('.') && alias.eq_ignore_ascii_case(reference);
    let has_name = endpoint.name.eq_ignore_ascii_case(reference) || endpoint.aliases.iter().any(is_alias);
    // Only endpoints on `ingress` have ports or routes. Their names differ from the sandbox's, so they match only by the sandbox's id.
    let is_on_ingress = !endpoint.ports.is_empty() || endpoint.route_target.is_some();
    endpoint.sandbox.eq_ignore_ascii_case(reference) || (has_name && !is_on_ingress)
}

/// The sandboxes that have such an endpoint, each with its node.
fn sandboxes(endpoints: &[v1::Endpoint], is_match: impl Fn(&v1::Endpoint) -> bool) -> BTreeSet<(&str, &str)> {
    let matching = endpoints.iter().filter(|endpoint| is_match(endpoint));
    matching.map(|endpoint| (endpoint.node.as_str(), endpoint.sandbox.as_str())).collect()
}

/// The cause and the fix if the destination is on this network, and the sandbox is not.
fn explain_missing_network(from: &str, to: &str, network: &v1::Network) -> (String, String) {
    let spec = network.spec.clone().unwrap_or_default();
    // `ingress` is the only predefined network of a cluster.
    let is_ingress = network.predefined;
    let fix = if spec.attachable {
        format!("on the host of {from}: swarmctl network connect {} {from}", spec.name)
    } else if is_ingress {
        "trace a published port instead: swarmctl trace --from-outside NODE:PORT (only swarmd uses this network)".into()
    } else {
        format!(
            "connect both to an attachable network; \"{}\" would need `attachable: true` in its stack file, or to be created without \
             `--attachable=false`",
            spec.name
        )
    };
    (format!("{to} is on the network {}, and {from} is not", spec.name), fix)
}

/// A network that has the destination and not the sandbox. `None` if they share a network, or if no manager can be asked.
async fn missing_network(client: &Client, sandbox: &str, to: &str) -> Option<v1::Network> {
    let endpoints = call(client.control().list_endpoints(v1::ListEndpointsRequest {})).await.ok()?.endpoints;
    let reference = unshared_network(&endpoints, sandbox, to)?.to_owned();
    call(client.control().get_network(v1::GetNetworkRequest { reference })).await.ok()?.network
}

/// The id of a network that has the destination and not the sandbox. `None` if they share a network.
fn unshared_network<'a>(endpoints: &'a [v1::Endpoint], sandbox: &str, to: &str) -> Option<&'a str> {
    let own_networks: BTreeSet<&str> = endpoints
        .iter()
        .filter(|endpoint| endpoint.sandbox == sandbox)
        .map(|endpoint| endpoint.network.as_str())
        .collect();
    let address: Option<IpAddr> = to.parse().ok();
    let has_address = |cidr: &String| cidr.split('/').next().and_then(|ip| ip.parse().ok()) == address;
    let is_match = |endpoint: &&v1::Endpoint| match address {
        Some(_) => endpoint.addresses.iter().any(has_address),
        None => endpoint.aliases.iter().chain([&endpoint.name]).any(|name| name.eq_ignore_ascii_case(to)),
    };
    // Endpoints with ports are on `ingress`. They are skipped, because publishing a port gives a sandbox no access to that network.
    let matching = endpoints
        .iter()
        .filter(is_match)
        .filter(|endpoint| endpoint.ports.is_empty() && endpoint.route_target.is_none());
    let networks: Vec<&str> = matching.map(|endpoint| endpoint.network.as_str()).collect();
    let is_any_shared = networks.iter().any(|network| own_networks.contains(network));
    if is_any_shared { None } else { networks.first().copied() }
}

/// Asks the node to watch for packets to a published port, connects to that port from this host, and then asks the node what it saw.
async fn from_outside(client: &Client, to: TracedTo) -> Result<TraceObject, CliError> {
    let Some(port) = to.port else { return Err(CliError::Usage("expected a port, as in h2:8080".into())) };
    let tracer = find_node(client, &to.host).await?;
    let probe = ProbeSocket::open(port.protocol).await?;
    let id = u64::from_ne_bytes(random::bytes());
    let (udp, from_port) = (is_udp(to.port), probe.port()?.into());
    let watch = v1::WatchEntry { id, port: port.port.into(), udp, from_port };
    let answer::Kind::EntryWatched(watched) =
        send_request(client, &tracer, question::Kind::WatchEntry(watch)).await?
    else {
        return Err(unexpected());
    };
    let address: IpAddr = match to.host.parse() {
        Ok(typed) => typed,
        Err(_) => watched.addresses.iter().find_map(|address| address.parse().ok()).ok_or_else(unexpected)?,
    };
    let reply = probe.connect(SocketAddr::new(address, port.port)).await;
    let trace = v1::TraceEntry { id, reply: reply.into() };
    let steps = steps(send_request(client, &tracer, question::Kind::TraceEntry(trace)).await?)?;
    Ok(TraceObject::new(String::new(), to.to_string(), steps))
}

/// Finds the node with this name, id or address.
async fn find_node(client: &Client, host: &str) -> Result<Tracer, CliError> {
    let host = &resolve(client, host).await?;
    let is_host = |known: &&String| known.eq_ignore_ascii_case(host);
    if client.manager().is_none() {
        let info = call(client.local()?.info(v1::InfoRequest {})).await?;
        if [&info.hostname, &info.node, &info.node_addr, &info.data_path_addr].iter().any(is_host) {
            return Ok(Tracer::Local);
        }
    }
    let nodes = client.nodes().await?;
    let is_node =
        |node: &&v1::Node| [&node.hostname, &node.id, &node.addr, &node.data_path_addr].iter().any(is_host);
    match nodes.iter().find(is_node) {
        Some(node) => Ok(Tracer::Node(node.id.clone())),
        None => Err(CliError::NotFound(format!("node \"{host}\" not found")).with_help(
            "use a node's name or address, as `swarmctl node ls` and `swarmctl node inspect` show them",
        )),
    }
}

/// A socket on this host. It is bound before it connects, so that the node can be told which source port to watch for.
enum ProbeSocket {
    Tcp(TcpSocket),
    Udp(UdpSocket),
}

impl ProbeSocket {
    async fn open(protocol: Protocol) -> Result<Self, CliError> {
        let any = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let opened = match protocol {
            Protocol::Tcp => {
                TcpSocket::new_v4().and_then(|socket| socket.bind(any).map(|()| Self::Tcp(socket)))
            }
            Protocol::Udp => UdpSocket::bind(any).await.map(Self::Udp),
        };
        opened.map_err(|e| CliError::Failed(format!("cannot open a socket: {e}")))
    }

    fn port(&self) -> Result<u16, CliError> {
        let address = match self {
            Self::Tcp(socket) => socket.local_addr(),
            Self::Udp(socket) => socket.local_addr(),
        };
        address
            .map(|address| address.port())
            .map_err(|e| CliError::Failed(format!("cannot open a socket: {e}")))
    }

    async fn connect(self, to: SocketAddr) -> v1::Reply {
        let attempt = async {
            match self {
                Self::Tcp(socket) => socket.connect(to).await.map(drop),
                Self::Udp(socket) => {
                    socket.connect(to).await?;
                    socket.send(UDP_PROBE).await?;
                    socket.recv(&mut [0; 64]).await.map(drop)
                }
            }
        };
        let Ok(result) = timeout(CONNECT_TIMEOUT, attempt).await else { return v1::Reply::Silent };
        match result.map_err(|e| e.kind()) {
            Ok(()) => v1::Reply::Open,
            Err(ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset) => v1::Reply::Refused,
            Err(ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable) => v1::Reply::Unreachable,
            Err(_) => v1::Reply::Silent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(name: &str, sandbox: &str, (network, address): (&str, &str)) -> v1::Endpoint {
        v1::Endpoint {
            name: name.into(),
            sandbox: sandbox.into(),
            network: network.into(),
            node: "n1".into(),
            addresses: vec![format!("{address}/24")],
            ..v1::Endpoint::default()
        }
    }

    #[test]
    fn sandbox_with_several_endpoints_is_found_once_by_its_name() {
        let all = [
            endpoint("web", "8a", ("x", "10.0.1.2")),
            endpoint("web", "8a", ("y", "10.0.2.2")),
            endpoint("8", "8b", ("x", "10.0.1.3")),
        ];
        let named = |reference| sandboxes(&all, |endpoint| is_named(endpoint, reference));
        assert_eq!(named("WEB"), BTreeSet::from([("n1", "8a")]));
        assert_eq!(named("8"), BTreeSet::from([("n1", "8b")]), "a name, not the beginning of an id");
        assert!(named("nope").is_empty());
    }

    #[test]
    fn network_that_the_sandbox_lacks_is_named() {
        let all = [
            endpoint("a", "8a", ("x", "10.0.1.2")),
            endpoint("b", "8b", ("y", "10.0.2.3")),
            endpoint("c", "8c", ("x", "10.0.1.4")),
        ];
        assert_eq!(unshared_network(&all, "8a", "b"), Some("y"));
        assert_eq!(unshared_network(&all, "8a", "10.0.2.3"), Some("y"));
        assert_eq!(unshared_network(&all, "8a", "c"), None, "they share a network");
        assert_eq!(unshared_network(&all, "8a", "10.0.2.4"), None, "nobody has this address");
    }

    /// The suggested command must be one that the daemon accepts.
    #[test]
    fn network_connect_is_suggested_only_for_attachable_networks() {
        let fix = |attachable, predefined| {
            let spec = v1::NetworkSpec { name: "x".into(), attachable, ..Default::default() };
            let network = v1::Network { spec: Some(spec), predefined, ..Default::default() };
            explain_missing_network("a", "b", &network).1
        };
        assert!(fix(true, false).ends_with("network connect x a"));
        assert!(fix(false, true).contains("--from-outside"));
        assert!(fix(false, false).contains("--attachable=false"));
    }
}
