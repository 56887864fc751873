//! The name server of one sandbox: its sockets, and its limits.

use super::NameService;
use super::engine_names::{EngineNames, SearchedNetwork};
use super::forward::{ForwardTo, MAX_QUERIES_PER_SANDBOX};
use super::message::{ClientQuery, QueryAction, Transport, answer_query};
use super::podman::PodmanNames;
use super::tcp::{IDLE, read_message, write_message};
use super::turns::Turns;
use crate::concurrency::background::BackgroundTasks;
use arc_swap::{ArcSwap, ArcSwapOption};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{Cap, PendingConnection, PendingConnections};
use swarm_model::{NAME_SERVER, NetworkId, SandboxId};
use swarm_overlay::dns::{Kind, Order, answer_searched};
use swarm_overlay::resolv_conf::SearchFirst;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// The address of a sandbox's name server, as in Docker.
pub(super) const ADDRESS: (Ipv4Addr, u16) = (NAME_SERVER, 53);
/// No valid query is larger. A larger message is cut off, and answered as malformed.
const QUERY_BYTES: usize = 4096;
/// Queries answered in a row before other tasks may run.
const QUERY_BATCH: usize = 64;
/// Above this limit, a new connection replaces the oldest one that waits for its client. If all have queries, it waits.
const TCP_CONNECTIONS: Cap = Cap { total: 64, per_address: 64 };
/// The pause until a waiting connection is tried again.
const TCP_RETRY: Duration = Duration::from_millis(10);

/// The networks of one sandbox; they may change while its server runs.
#[derive(Clone)]
pub(crate) struct DnsNetworks {
    sandbox: SandboxId,
    /// The sandbox's networks, both cluster and local ones. Names are searched in this order.
    attached: Arc<ArcSwap<Vec<NetworkId>>>,
    /// The engine's search order for a container, including the engine's own networks; empty for other sandboxes.
    engine_order: Arc<ArcSwap<Vec<SearchedNetwork>>>,
    /// From the `resolv.conf` of an engine's container; `None` until the engine has said where that file is.
    search_first: Arc<ArcSwapOption<SearchFirst>>,
    pub(crate) podman: PodmanNames,
}

impl DnsNetworks {
    pub(crate) fn new(sandbox: SandboxId) -> Self {
        Self {
            sandbox,
            attached: Arc::default(),
            engine_order: Arc::default(),
            search_first: Arc::default(),
            podman: PodmanNames::default(),
        }
    }

    pub(crate) fn set(&self, networks: Vec<NetworkId>) {
        self.attached.store(Arc::new(networks));
    }

    pub(crate) fn set_engine_order(&self, order: Vec<SearchedNetwork>) {
        self.engine_order.store(Arc::new(order));
    }

    pub(crate) fn set_search_first(&self, search: SearchFirst) {
        self.search_first.store(Some(Arc::new(search)));
    }

    /// The networks to search for a name.
    fn to_search(&self, name: &str, engine_names: &EngineNames) -> Arc<Vec<NetworkId>> {
        let (attached, order) = (self.attached.load_full(), self.engine_order.load());
        if order.is_empty() {
            attached
        } else {
            Arc::new(engine_names.networks_to_search(name, &attached, &order))
        }
    }
}

/// The data that a server answers from.
pub(crate) struct Context {
    pub(crate) service: Arc<NameService>,
    pub(crate) networks: DnsNetworks,
    pub(crate) forward_to: ForwardTo,
}

/// Answers queries from any transport.
pub(crate) struct Answerer {
    context: Context,
    turns: Turns,
    free_slots: Semaphore,
}

struct Server {
    answerer: Answerer,
    stop: CancellationToken,
    tasks: BackgroundTasks,
}

/// Serves the sockets until stopped.
pub(super) fn serve(
    (udp, tcp): (UdpSocket, TcpListener),
    context: Context,
    stop: CancellationToken,
    tasks: &BackgroundTasks,
) {
    let server = Arc::new(Server { answerer: Answerer::new(context), stop, tasks: tasks.clone() });
    tasks.spawn(server.clone().serve_udp(Arc::new(udp)));
    tasks.spawn(server.serve_tcp(tcp));
}

impl Answerer {
    pub(crate) fn new(context: Context) -> Self {
        Self { context, turns: Turns::default(), free_slots: Semaphore::new(MAX_QUERIES_PER_SANDBOX) }
    }

    /// Answers a query from a datagram; `None` if it is not a query.
    pub(crate) async fn answer(&self, query: &[u8]) -> Option<Vec<u8>> {
        match self.answer_query(query, Transport::Udp) {
            QueryAction::Reply(bytes) => Some(bytes),
            QueryAction::Forward => {
                self.forward(ClientQuery { bytes: query, transport: Transport::Udp }).await
            }
            QueryAction::Drop => None,
        }
    }

    async fn forward(&self, query: ClientQuery<'_>) -> Option<Vec<u8>> {
        let Context { service, networks, forward_to } = &self.context;
        let leads_outside = service.assignments.zones.lead_outside(&networks.attached.load());
        let aardvark = networks.podman.forward_to();
        let forward_to = aardvark.as_ref().unwrap_or(forward_to);
        service.forwarder.ask(query, &self.free_slots, forward_to, leads_outside).await
    }

    fn answer_query(&self, query: &[u8], transport: Transport) -> QueryAction {
        let Context { service, networks, forward_to } = &self.context;
        let is_container = matches!(forward_to, ForwardTo::Engine(_));
        let host_search_domains = || service.forwarder.resolvers.upstreams().search_first.clone();
        // Only containers have search domains here: their own, or the host's until the engine has said where their `resolv.conf` is.
        let search =
            is_container.then(|| networks.search_first.load_full().unwrap_or_else(host_search_domains));
        let ask_cluster = |queried_name: &str, kind: Kind| {
            answer_searched(queried_name, search.as_deref().unwrap_or(&SearchFirst::default()), |name| {
                let turn = || self.turns.next(name, kind);
                let order = Order { turn: &turn, last: &|node| service.liveness.is_doubted(node) };
                let network_ids = networks.to_search(name, &service.engine_names);
                let (answer, leads_outside) =
                    service.assignments.zones.ask((networks.sandbox, &network_ids), name, kind, order);
                // A container's unknown names are always forwarded to `EngineServer`, which decides whether to ask the engine.
                let may_forward = leads_outside || is_container;
                (answer, may_forward)
            })
        };
        let action = answer_query(query, transport, |name, kind| {
            networks.podman.answer(name, kind, |name| ask_cluster(name, kind))
        });
        service.queries.count(&action);
        action
    }
}

impl Server {
    async fn serve_udp(self: Arc<Self>, socket: Arc<UdpSocket>) {
        let mut buffer = [0u8; QUERY_BYTES];
        loop {
            let ready = tokio::select! {
                ready = socket.readable() => ready,
                () = self.stop.cancelled() => return,
            };
            if let Err(e) = ready {
                tracing::warn!("a sandbox's name server has stopped: {e}");
                return;
            }
            for _ in 0..QUERY_BATCH {
                match socket.try_recv_from(&mut buffer) {
                    Ok((length, from)) => self.answer_udp(&socket, buffer.get(..length).unwrap_or(&[]), from),
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                    // This error is about an earlier answer, for example to a client that is gone. It does not concern the next query.
                    Err(_) => {}
                }
            }
        }
    }

    fn answer_udp(self: &Arc<Self>, socket: &Arc<UdpSocket>, query: &[u8], from: SocketAddr) {
        match self.answerer.answer_query(query, Transport::Udp) {
            // If the answer cannot be sent now, the client asks again.
            QueryAction::Reply(bytes) => drop(socket.try_send_to(&bytes, from)),
            QueryAction::Forward => self.forward_udp(socket.clone(), query.to_vec(), from),
            QueryAction::Drop => {}
        }
    }

    fn forward_udp(self: &Arc<Self>, socket: Arc<UdpSocket>, query: Vec<u8>, from: SocketAddr) {
        let server = self.clone();
        // The number of tasks is limited, because each task needs one permit of this sandbox and one of the forwarder. Without them it ends
        // at once.
        self.tasks.spawn(async move {
            let forwarding =
                server.answerer.forward(ClientQuery { bytes: &query, transport: Transport::Udp });
            let answer = tokio::select! {
                answer = forwarding => answer,
                () = server.stop.cancelled() => return,
            };
            if let Some(bytes) = answer {
                drop(socket.try_send_to(&bytes, from));
            }
        });
    }

    async fn serve_tcp(self: Arc<Self>, listener: TcpListener) {
        let connections = PendingConnections::new(TCP_CONNECTIONS);
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.stop.cancelled() => return,
            };
            // An error concerns one connection and not the listener (accept(2)). The next one may work.
            let Ok((stream, _)) = accepted else {
                tokio::task::yield_now().await;
                continue;
            };
            let slot = loop {
                match connections.try_enter(()) {
                    Some(slot) => break slot,
                    None if self.stop.is_cancelled() => return,
                    None => tokio::time::sleep(TCP_RETRY).await,
                }
            };
            let server = self.clone();
            self.tasks.spawn(async move {
                tokio::select! {
                    // An error here means that the client has gone or is silent.
                    _ = server.serve_connection(stream, &slot) => {}
                    () = slot.ended.cancelled() => {}
                    () = server.stop.cancelled() => {}
                }
            });
        }
    }

    async fn serve_connection(&self, mut stream: TcpStream, slot: &PendingConnection<()>) -> io::Result<()> {
        let answerer = &self.answerer;
        stream.set_nodelay(true)?;
        loop {
            let Some(query) = tokio::time::timeout(IDLE, read_message(&mut stream)).await?? else {
                return Ok(());
            };
            slot.spare(true);
            let answer = match answerer.answer_query(&query, Transport::Tcp) {
                QueryAction::Reply(bytes) => Some(bytes),
                QueryAction::Forward => {
                    answerer.forward(ClientQuery { bytes: &query, transport: Transport::Tcp }).await
                }
                QueryAction::Drop => None,
            };
            slot.spare(false);
            let Some(answer) = answer else { return Ok(()) };
            tokio::time::timeout(IDLE, write_message(&mut stream, &answer)).await??;
        }
    }
}
