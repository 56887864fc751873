//! Opens the sockets of a name server, in the calling thread's namespace.

use nix::sys::socket::{setsockopt, sockopt::RcvBuf};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;

/// Room for messages that wait while others are handled.
const RECEIVE_BYTES: usize = 1 << 20;

/// Binds a UDP socket and a TCP listener to the first of these ports that no other program uses.
pub(super) fn bind_first_free(ip: IpAddr, ports: RangeInclusive<u16>) -> io::Result<[OwnedFd; 2]> {
    for port in ports.clone() {
        match bind(ip, port) {
            Err(e) if e.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound,
        }
    }
    let (first, last) = ports.into_inner();
    Err(io::Error::other(format!("the ports {first} to {last} are all in use in the sandbox")))
}

fn bind(ip: IpAddr, port: u16) -> io::Result<[OwnedFd; 2]> {
    let udp = UdpSocket::bind((ip, port))?;
    let tcp = TcpListener::bind((ip, port))?;
    udp.set_nonblocking(true)?;
    tcp.set_nonblocking(true)?;
    enlarge_receive_buffer(&udp);
    Ok([udp.into(), tcp.into()])
}

pub(super) fn local_port(sockets: &[OwnedFd]) -> io::Result<u16> {
    let address = rustix::net::getsockname(sockets.first().ok_or(io::ErrorKind::InvalidData)?)?;
    Ok(SocketAddr::try_from(address)?.port())
}

/// The kernel limits the size to `net.core.rmem_max`. With a smaller buffer, messages are only dropped sooner.
pub(super) fn enlarge_receive_buffer(socket: &UdpSocket) {
    let _ = setsockopt(socket, RcvBuf, &RECEIVE_BYTES);
}
