//! Opens the sockets of a sandbox's name server and redirects port 53 to them.
//!
//! The server does not listen on port 53 itself, because a program in the sandbox may be a name server too, and take that port on all addresses.
//! Rules in the sandbox rewrite the port of packets to 127.0.0.11:53, without NAT, which would track every connection of the sandbox.

use super::server::ADDRESS;
use nix::sys::socket::{setsockopt, sockopt::RcvBuf};
use std::io;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::time::Duration;
use swarm_kernel::{EventSocket, KernelError, PortRedirect, foreign_table_changed};
use swarm_netns::NetNs;
use tokio::io::unix::AsyncFd;
use tokio::net::{TcpListener, UdpSocket};
use tokio_util::sync::CancellationToken;

/// The server uses the first free port of these. The kernel assigns none of them to other sockets by itself.
const PORTS: RangeInclusive<u16> = 61_053..=61_060;
/// Room for queries that wait while others are answered.
const RECEIVE_BYTES: usize = 1 << 20;
/// The pause between a change of rules and the check, because often many rules change at once.
const SETTLE: Duration = Duration::from_millis(100);
/// The maximum number of notifications that are skipped before one check.
const MAX_DISCARDED: usize = 4096;

pub(super) struct Sockets {
    pub(super) udp: UdpSocket,
    pub(super) tcp: TcpListener,
    pub(super) redirect_keeper: RedirectKeeper,
}

/// Keeps the redirect from port 53 to the server's port.
pub(super) struct RedirectKeeper {
    redirect: PortRedirect,
    rules: AsyncFd<EventSocket>,
}

/// Opens the sockets at this loopback address. Must run inside the namespace.
pub(super) fn open(ip: Ipv4Addr) -> io::Result<Sockets> {
    swarm_netns::set_loopback_up()?;
    let (udp, tcp, port) = bind_first_free(ip)?;
    // The kernel limits the size to `net.core.rmem_max`. With a smaller buffer, queries are only dropped sooner.
    let _ = setsockopt(&udp, RcvBuf, &RECEIVE_BYTES);
    let load_redirect = || {
        let rules = EventSocket::for_rules()?.into_async()?;
        let (_, dns_port) = ADDRESS;
        let redirect = PortRedirect { ip, from: dns_port, to: port };
        redirect.load()?;
        Ok::<_, KernelError>(RedirectKeeper { redirect, rules })
    };
    let redirect_keeper = load_redirect().map_err(io::Error::other)?;
    Ok(Sockets { udp: UdpSocket::from_std(udp)?, tcp: TcpListener::from_std(tcp)?, redirect_keeper })
}

type Bound = (std::net::UdpSocket, std::net::TcpListener, u16);

fn bind(ip: Ipv4Addr, port: u16) -> io::Result<Bound> {
    let udp = std::net::UdpSocket::bind((ip, port))?;
    let tcp = std::net::TcpListener::bind((ip, port))?;
    udp.set_nonblocking(true)?;
    tcp.set_nonblocking(true)?;
    Ok((udp, tcp, port))
}

/// Binds both sockets to the first of `PORTS` that no other program uses.
fn bind_first_free(ip: Ipv4Addr) -> io::Result<Bound> {
    for port in PORTS {
        match bind(ip, port) {
            Err(e) if e.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound,
        }
    }
    let (first, last) = PORTS.into_inner();
    Err(io::Error::other(format!("the ports {first} to {last} are all in use in the sandbox")))
}

impl RedirectKeeper {
    /// Loads the redirect again when other programs flush the namespace's rules, as firewall scripts do before they load their own. Removes
    /// it when stopped.
    pub(super) async fn keep(self, netns: NetNs, stop: CancellationToken) {
        let redirect = self.redirect;
        // A notification that does not fit into this buffer counts as a change, whatever it says.
        let mut buffer = [0; 256];
        loop {
            tokio::select! {
                () = foreign_table_changed(&self.rules, &mut buffer) => {}
                () = stop.cancelled() => break,
            }
            tokio::select! {
                () = tokio::time::sleep(SETTLE) => {}
                () = stop.cancelled() => break,
            }
            // The check that follows covers everything that has been reported until now. So these notifications are skipped.
            for _ in 0..MAX_DISCARDED {
                if self.rules.get_ref().discard(&mut buffer).is_err() {
                    break;
                }
            }
            warn_if_failed(netns.run_async(move || redirect.ensure()).await);
        }
        warn_if_failed(netns.run_async(move || redirect.remove()).await);
    }
}

fn warn_if_failed(done: Result<Result<(), KernelError>, swarm_netns::NsError>) {
    if let Err(e) = done.map_err(KernelError::from).and_then(|done| done) {
        tracing::warn!("could not redirect port 53 to a sandbox's name server: {e}");
    }
}
