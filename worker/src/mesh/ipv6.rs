//! Accepts TCP connections to published ports over IPv6 and relays them over IPv4.
//!
//! The nftables rules cannot do this: they translate within one address family, and most sandboxes have only IPv4 or listen only there.
//! These connections end when the daemon restarts.

use super::Balancer;
use super::relay::relay;
use crate::cluster::gossip::Liveness;
use crate::concurrency::background::BackgroundTasks;
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrIn6, bind, listen, setsockopt, socket, sockopt,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv6Addr, SocketAddrV6};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{Cap, PendingConnections};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// The pause before the next attempt to open a port that another program uses.
const RETRY: Duration = Duration::from_secs(10);
/// The maximum number of connections at a time; each takes 16 KB.
const MAX_CONNECTIONS: usize = 16_384;
/// The pause after a connection that could not be accepted, most likely because there are no file descriptors left.
const PAUSE: Duration = Duration::from_millis(100);
/// The minimum time between two warnings about refused callers.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// How many ports and connections are served. Together they use at most a quarter of the daemon's file descriptors, so that a flood of
/// callers does not stop the daemon's other work.
#[derive(Clone, Copy)]
struct Limits {
    ports: usize,
    /// Each connection takes two file descriptors.
    connections: usize,
}

impl Limits {
    fn new() -> Self {
        // If the limit cannot be read, assume 1024, the kernel's default.
        let (descriptors, _) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((1024, 1024));
        let descriptors = usize::try_from(descriptors).unwrap_or(usize::MAX);
        // The ports get one eighth of the descriptors, and the connections another.
        Self { ports: descriptors / 8, connections: (descriptors / 16).min(MAX_CONNECTIONS) }
    }
}

/// The listening tasks by port. Connections that were accepted continue after their listener has stopped.
type Listeners = BTreeMap<u16, AbortOnDropHandle<()>>;

/// Accepts the connections, and relays them to endpoints on nodes that gossip considers alive.
#[derive(Clone)]
pub(crate) struct Ipv6Relay {
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) tasks: BackgroundTasks,
}

impl Ipv6Relay {
    /// Runs until the worker stops.
    pub(crate) async fn run(self) {
        let (mut targets, limits) = (self.balancer.target.subscribe(), Limits::new());
        // One port may use at most half of the connections, so that its callers do not block all other ports.
        let cap = Cap { total: limits.connections, per_address: limits.connections.div_ceil(2) };
        let callers = PendingConnections::new(cap);
        let (mut listeners, mut was_over_limit) = (Listeners::new(), false);
        loop {
            let published: BTreeSet<u16> = targets.borrow_and_update().mesh.ports_of_every_node().collect();
            let is_over_limit = published.len() > limits.ports;
            if is_over_limit && !was_over_limit {
                tracing::warn!(
                    "some published ports are not served over IPv6 because the daemon's open file limit is too low (`ulimit -n`)"
                );
            }
            was_over_limit = is_over_limit;
            let wanted: BTreeSet<u16> = published.into_iter().take(limits.ports).collect();
            close(&mut listeners, &wanted).await;
            // Set before the ports are opened, so that the search for programs on published ports (`shadowed.rs`) ignores this daemon.
            self.balancer.ipv6_ports.send_replace(wanted.clone());
            let unopened: Vec<u16> =
                wanted.iter().filter(|port| !listeners.contains_key(port)).copied().collect();
            for port in unopened {
                // If another program listens on the port, that program keeps getting the connections.
                if let Ok(listener) = open(port) {
                    let accepting = self.clone().accept_callers(listener, port, callers.clone());
                    listeners.insert(port, AbortOnDropHandle::new(tokio::spawn(accepting)));
                }
            }
            self.balancer.ipv6_ports.send_replace(listeners.keys().copied().collect());
            tokio::select! {
                Ok(()) = targets.changed() => {}
                () = tokio::time::sleep(RETRY), if listeners.len() < wanted.len() => {}
                () = self.tasks.stop.cancelled() => return,
            }
        }
    }

    async fn accept_callers(self, listener: TcpListener, port: u16, callers: Arc<PendingConnections<u16>>) {
        let (mut turn, mut warned) = (0usize, None::<Instant>);
        loop {
            let Ok((caller, _)) = listener.accept().await else {
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            // At the limit, a connection that has carried no data is closed to make room for the new one.
            let Some(slot) = callers.try_enter(port) else {
                if warned.is_none_or(|warned| warned.elapsed() > WARN_INTERVAL) {
                    tracing::warn!(
                        "refusing IPv6 connections to port {port}: the daemon's connection limit is reached"
                    );
                    warned = Some(Instant::now());
                }
                let _ = caller.set_zero_linger();
                continue;
            };
            turn = turn.wrapping_add(1);
            let relaying = self.clone();
            self.tasks.spawn(async move {
                let mesh = relaying.balancer.target.borrow().mesh.clone();
                let mut next_hops = mesh.next_hops(port, &|node| relaying.liveness.is_doubted(node));
                let first = turn.checked_rem(next_hops.len()).unwrap_or_default();
                next_hops.rotate_left(first);
                relay(caller, &next_hops, &relaying.tasks.stop, &slot).await;
            });
        }
    }
}

/// Stops the listeners of ports that are no longer published, and waits until they have ended.
async fn close(listeners: &mut Listeners, wanted: &BTreeSet<u16>) {
    let gone: Vec<u16> = listeners.keys().filter(|port| !wanted.contains(port)).copied().collect();
    for task in gone.iter().filter_map(|port| listeners.remove(port)) {
        task.abort();
        let _ = task.await;
    }
}

/// Listens on all IPv6 addresses, and on no IPv4 address: IPv4 connections are handled by the rules or belong to other sockets.
fn open(port: u16) -> io::Result<TcpListener> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Inet6, SockType::Stream, flags, None)?;
    setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    setsockopt(&socket, sockopt::ReuseAddr, &true)?;
    let anywhere = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0);
    bind(socket.as_raw_fd(), &SockaddrIn6::from(anywhere))?;
    listen(&socket, Backlog::MAXCONN)?;
    TcpListener::from_std(socket.into())
}
