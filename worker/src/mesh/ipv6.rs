//! Opens published TCP ports for IPv6. The standby relays their connections over IPv4.
//!
//! The nftables rules cannot do this: they translate within one address family, and most sandboxes have only IPv4 or listen only there.

use super::Balancer;
use crate::concurrency::changes::send_if_changed;
use crate::served::{Served, SocketRole};
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrIn6, bind, listen, setsockopt, socket, sockopt,
};
use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv6Addr, SocketAddrV6};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::Backoff;

/// The pauses between attempts to open a port that is in use. The first is short, because the proxy may be just closing it.
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(10);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(10);

/// How many files this process may open.
pub(crate) fn descriptor_limit() -> usize {
    // If the limit cannot be read, assume 1024, the kernel's default.
    let (descriptors, _) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((1024, 1024));
    usize::try_from(descriptors).unwrap_or(usize::MAX)
}

/// Never returns. The ports of an earlier daemon stay open until the mesh is known.
pub(crate) async fn keep_ipv6_ports(balancer: Arc<Balancer>, served: Arc<Served>) {
    let max_ports = descriptor_limit() / 8;
    let mut targets = balancer.target.subscribe();
    let mut was_over_limit = false;
    let mut backoff = Backoff::new(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE);
    loop {
        let mesh = targets.borrow_and_update().known_mesh();
        let published = mesh.map_or_else(|| open_ports(&served), |mesh| mesh.ports_of_every_node().collect());
        let is_over_limit = published.len() > max_ports;
        if is_over_limit && !was_over_limit {
            tracing::warn!(
                "some published ports are not served over IPv6 because the daemon's open file limit is too low (`ulimit -n`)"
            );
        }
        was_over_limit = is_over_limit;
        let wanted: BTreeSet<u16> = published.into_iter().take(max_ports).collect();
        if served.sockets.close(|role| role.ipv6_port().is_some_and(|port| !wanted.contains(&port))) {
            served.delivered().await;
        }
        // Set before the ports are opened, so that the search for programs on published ports (`shadowed.rs`) ignores them.
        send_if_changed(&balancer.ipv6_ports, &wanted);
        for port in wanted.difference(&open_ports(&served)) {
            // If another program listens on the port, that program keeps getting the connections.
            if let Ok(listener) = open(*port) {
                served.sockets.put(SocketRole::Ipv6Port(*port), [listener]);
            }
        }
        let opened = open_ports(&served);
        let is_complete = opened == wanted;
        send_if_changed(&balancer.ipv6_ports, &opened);
        tokio::select! {
            _ = targets.changed() => backoff.reset(),
            () = tokio::time::sleep(backoff.next_wait()), if !is_complete => {}
        }
    }
}

fn open_ports(served: &Served) -> BTreeSet<u16> {
    served.sockets.all().keys().filter_map(SocketRole::ipv6_port).collect()
}

/// Listens on all IPv6 addresses, and on no IPv4 address: IPv4 connections are handled by the rules or belong to other sockets.
fn open(port: u16) -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Inet6, SockType::Stream, flags, None)?;
    setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    setsockopt(&socket, sockopt::ReuseAddr, &true)?;
    let anywhere = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0);
    bind(socket.as_raw_fd(), &SockaddrIn6::from(anywhere))?;
    listen(&socket, Backlog::MAXCONN)?;
    Ok(socket)
}
