//! Lists the sockets that accept connections or datagrams.
//!
//! The kernel walks only the listening sockets. For `/proc/net/tcp` it goes through the host's table
//! of connections, which takes 10 ms for each namespace, however few connections there are.

use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::{AF_INET, AF_INET6};
use crate::netlink::wire::{self, Messages};
use std::net::{IpAddr, SocketAddr};
use swarm_model::Protocol;

/// `SOCK_DIAG_BY_FAMILY`.
const GET_SOCKETS: u16 = 20;
/// The bytes of `inet_diag_sockid` and `inet_diag_msg`.
const SOCKET_ID: usize = 48;
const SOCKET: usize = 72;
/// `INET_DIAG_SKV6ONLY`.
const IPV6_ONLY: u16 = 11;
/// Each protocol with its IP protocol number, and the state of its listening sockets: `TCP_LISTEN` (10), or `TCP_CLOSE`
/// (7) for UDP. Asking for any other state of TCP makes the kernel go through all connections.
const PROTOCOLS: [(Protocol, u8, u32); 2] = [(Protocol::Tcp, 6, 10), (Protocol::Udp, 17, 7)];

/// The maximum number of sockets that are listed. Programs in a sandbox can open any number of them.
const MAX_SOCKETS: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenSocket {
    pub protocol: Protocol,
    pub address: SocketAddr,
    /// The socket is bound to `::` and accepts no IPv4 (`IPV6_V6ONLY`).
    pub is_ipv6_only: bool,
}

/// Reads the calling thread's namespace, at most [`MAX_SOCKETS`] sockets. Fails if the kernel does not list the sockets of both protocols
/// (`INET_TCP_DIAG`, `INET_UDP_DIAG`).
pub fn open_sockets() -> Result<Vec<OpenSocket>, KernelError> {
    let mut netlink = NetlinkSocket::sockets()?;
    let mut found = Vec::new();
    for (protocol, number, state) in PROTOCOLS {
        for family in [AF_INET, AF_INET6] {
            let states: u32 = 1 << state;
            let request = |messages: &mut Messages| {
                // `inet_diag_req_v2`
                messages.begin(GET_SOCKETS, 0, &[family, number, 0, 0]);
                messages.raw(&states.to_ne_bytes()).raw(&[0; SOCKET_ID]);
            };
            let keep = |body: &[u8]| {
                if found.len() < MAX_SOCKETS {
                    found.extend(read(body, protocol));
                }
            };
            netlink.list(request, "read the open sockets", keep)?;
        }
    }
    Ok(found)
}

/// An IPv4-mapped IPv6 address becomes an IPv4 address.
fn read(body: &[u8], protocol: Protocol) -> Option<OpenSocket> {
    // `inet_diag_msg` has the family at byte 0, the local port at byte 4 and the local address at byte 8.
    let port = u16::from_be_bytes(body.get(4..6)?.try_into().ok()?);
    let ip = match *body.first()? {
        AF_INET => IpAddr::from(<[u8; 4]>::try_from(body.get(8..12)?).ok()?),
        _ => IpAddr::from(<[u8; 16]>::try_from(body.get(8..24)?).ok()?).to_canonical(),
    };
    let has_v6only_option = wire::attr(body, SOCKET, IPV6_ONLY).is_some_and(|value| *value != [0]);
    let is_ipv6_only = has_v6only_option && ip.is_ipv6() && ip.is_unspecified();
    Some(OpenSocket { protocol, address: SocketAddr::new(ip, port), is_ipv6_only })
}
