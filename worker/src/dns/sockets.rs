//! Opens the sockets of a sandbox's name server and redirects port 53 to them.
//!
//! The server does not listen on port 53 itself, because a program in the sandbox may be a name server too, and take that port on all addresses.

use super::server::ADDRESS;
use nix::sys::socket::{setsockopt, sockopt::RcvBuf};
use std::io;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use swarm_kernel::{EventSocket, KernelError, LoadedRedirect, PortRedirect};
use tokio::io::unix::AsyncFd;
use tokio::net::{TcpListener, UdpSocket};

/// The server uses the first free port of these. The kernel assigns none of them to other sockets by itself.
const PORTS: RangeInclusive<u16> = 61_053..=61_060;
/// Room for queries that wait while others are answered.
const RECEIVE_BYTES: usize = 1 << 20;

pub(super) struct Sockets {
    pub(super) udp: UdpSocket,
    pub(super) tcp: TcpListener,
    pub(super) redirect: LoadedRedirect,
    /// Reports each change of the namespace's rules.
    pub(super) rule_events: AsyncFd<EventSocket>,
}

/// Opens the sockets at this loopback address. Must run inside the namespace.
pub(super) fn open(ip: Ipv4Addr) -> io::Result<Sockets> {
    swarm_netns::set_loopback_up()?;
    let (udp, tcp, port) = bind_first_free(ip)?;
    // The kernel limits the size to `net.core.rmem_max`. With a smaller buffer, queries are only dropped sooner.
    let _ = setsockopt(&udp, RcvBuf, &RECEIVE_BYTES);
    let (udp, tcp) = (UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?);
    let load_redirect = || {
        let rule_events = EventSocket::for_rules()?.into_async()?;
        let (_, dns_port) = ADDRESS;
        let redirect = PortRedirect { ip, from: dns_port, to: port }.load()?;
        Ok::<_, KernelError>((redirect, rule_events))
    };
    let (redirect, rule_events) = load_redirect().map_err(io::Error::other)?;
    Ok(Sockets { udp, tcp, redirect, rule_events })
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
