//! Reads which sockets of a network namespace accept connections or datagrams.

use super::bounded::read_at_most;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use swarm_health::sandbox::Listener;
use swarm_kernel::OpenSocket;
use swarm_model::{HostPort, Protocol};

/// The maximum read from one table, about 7,000 sockets. Programs in a sandbox can open any number.
const MAX_BYTES: u64 = 1 << 20;

pub struct OpenSockets {
    pub listeners: Vec<Listener>,
    /// Ports at `::` on which no socket takes IPv4.
    pub ipv6_only: BTreeSet<HostPort>,
}

impl OpenSockets {
    /// Reads the calling thread's namespace.
    pub fn read() -> Self {
        match swarm_kernel::open_sockets() {
            Ok(sockets) => Self::of(&sockets),
            // Then every socket at `::` counts as one that takes IPv4 too, as most do.
            Err(_) => Self { listeners: in_tables(), ipv6_only: BTreeSet::new() },
        }
    }

    pub fn addresses(&self, protocol: Protocol) -> Vec<SocketAddr> {
        let listeners = self.listeners.iter().filter(|listener| listener.protocol == protocol);
        listeners.map(|listener| listener.address).collect()
    }

    fn of(sockets: &[OpenSocket]) -> Self {
        let listener = |socket: &OpenSocket| Listener { protocol: socket.protocol, address: socket.address };
        let port = |socket: &OpenSocket| HostPort { protocol: socket.protocol, port: socket.address.port() };
        let on_ipv6_wildcard = || {
            sockets.iter().filter(|socket| socket.address.is_ipv6() && socket.address.ip().is_unspecified())
        };
        let taking_ipv4: BTreeSet<HostPort> =
            on_ipv6_wildcard().filter(|socket| !socket.is_ipv6_only).map(port).collect();
        Self {
            listeners: sockets.iter().map(listener).collect(),
            ipv6_only: on_ipv6_wildcard().map(port).filter(|port| !taking_ipv4.contains(port)).collect(),
        }
    }
}

/// For kernels that list sockets only in files.
fn in_tables() -> Vec<Listener> {
    let files =
        [("tcp", Protocol::Tcp), ("tcp6", Protocol::Tcp), ("udp", Protocol::Udp), ("udp6", Protocol::Udp)];
    let read = |(name, protocol)| {
        let file = Path::new("/proc/thread-self/net").join(name);
        let table = read_at_most(&file, MAX_BYTES).unwrap_or_default();
        Listener::parse_table(&String::from_utf8_lossy(&table), protocol)
    };
    files.into_iter().flat_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};

    /// Another socket at `::` with the same port may take IPv4.
    #[test]
    fn a_port_is_ipv6_only_if_no_socket_takes_ipv4() {
        let at = |address: &str, is_ipv6_only| OpenSocket {
            protocol: Protocol::Tcp,
            address: address.parse().unwrap(),
            is_ipv6_only,
        };
        let open = OpenSockets::of(&[
            at("[::]:80", true),
            at("[::]:81", true),
            at("[::]:81", false),
            at("0.0.0.0:82", false),
        ]);
        assert_eq!(open.ipv6_only, [HostPort { protocol: Protocol::Tcp, port: 80 }].into());
        assert_eq!(open.listeners.len(), 4);
    }

    #[test]
    fn netlink_and_the_tables_show_the_same_sockets() {
        let tcp = ["127.0.0.1:0", "[::1]:0", "[::]:0", "[::ffff:127.0.0.1]:0"]
            .map(|at| TcpListener::bind(at).unwrap());
        let udp = ["127.0.0.1:0", "[::1]:0"].map(|at| UdpSocket::bind(at).unwrap());
        let of = |protocol, address: SocketAddr| Listener {
            protocol,
            address: SocketAddr::new(address.ip().to_canonical(), address.port()),
        };
        let tcp_listeners = tcp.iter().map(|one| of(Protocol::Tcp, one.local_addr().unwrap()));
        let all = tcp_listeners.chain(udp.iter().map(|one| of(Protocol::Udp, one.local_addr().unwrap())));
        let netlink = OpenSockets::of(&swarm_kernel::open_sockets().unwrap()).listeners;
        let tables = in_tables();
        for one in all {
            assert!(netlink.contains(&one), "netlink lacks {one:?}");
            assert!(tables.contains(&one), "the tables lack {one:?}");
        }
    }
}
