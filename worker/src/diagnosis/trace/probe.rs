//! Sends the packets of a trace from a socket inside a sandbox: pings, a connection, or datagrams.

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use swarm_health::trace::{Flow, Reply, echo_reply, echo_request};
use swarm_identity::random;
use swarm_model::{HostPort, Protocol};
use swarm_netns::NetNs;
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::{Instant, timeout, timeout_at};

/// The maximum number of requests that are sent without an answer. The first one may be lost while the kernel looks for
/// the neighbor.
const ATTEMPTS: u16 = 3;
const REPEAT_AFTER: Duration = Duration::from_millis(400);
/// Longer than the second after which the kernel retransmits the first segment of a connection.
const CONNECT_WITHIN: Duration = Duration::from_millis(1500);
/// How long to wait for answers to packets of several sizes.
const SIZES_WITHIN: Duration = Duration::from_millis(400);
/// Plain text, because programs that get this datagram may write it to their logs.
const UDP_PAYLOAD: &[u8] = b"swarmctl trace\n";
const PACKET_BYTES: usize = 65_535;

/// A socket that is ready to send to one address.
pub(super) struct Probe {
    to: IpAddr,
    port: u16,
    socket: Socket,
}

enum Socket {
    Echo(EchoSocket),
    /// With its source port.
    Tcp(TcpSocket, u16),
    /// With its source port.
    Udp(UdpSocket, u16),
}

/// The reply to a probe, and its round-trip time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Outcome {
    pub(super) reply: Reply,
    pub(super) round_trip: Option<Duration>,
}

impl Probe {
    /// Opens the socket in the namespace. Without a port it sends pings.
    pub(super) async fn prepare(netns: &NetNs, to: IpAddr, port: Option<HostPort>) -> io::Result<Self> {
        let open = move || -> io::Result<Socket> {
            Ok(match port {
                None => Socket::Echo(EchoSocket::open(to)?),
                Some(HostPort { protocol: Protocol::Tcp, .. }) => {
                    let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
                    socket.bind(SocketAddr::new(any(to), 0))?;
                    let source_port = socket.local_addr()?.port();
                    Socket::Tcp(socket, source_port)
                }
                Some(HostPort { protocol: Protocol::Udp, port }) => {
                    let socket = std::net::UdpSocket::bind((any(to), 0))?;
                    socket.connect((to, port))?;
                    socket.set_nonblocking(true)?;
                    let source_port = socket.local_addr()?.port();
                    Socket::Udp(UdpSocket::from_std(socket)?, source_port)
                }
            })
        };
        let socket = netns.run_async(open).await.map_err(io::Error::other)??;
        Ok(Self { to, port: port.map_or(0, |port| port.port), socket })
    }

    /// How its packets are recognized on the way.
    pub(super) fn flow(&self) -> Flow {
        match &self.socket {
            Socket::Echo(socket) => socket.flow(),
            Socket::Tcp(_, port) => Flow::Tcp { port: *port },
            Socket::Udp(_, port) => Flow::Udp { port: *port },
        }
    }

    /// Sends, and waits for an answer.
    pub(super) async fn send(self) -> Outcome {
        let begun = Instant::now();
        let reply = match self.socket {
            Socket::Echo(socket) => match socket.ping().await {
                Some(round_trip) => return Outcome { reply: Reply::Open, round_trip: Some(round_trip) },
                None => Reply::Silent,
            },
            Socket::Tcp(socket, _) => {
                let connected =
                    timeout(CONNECT_WITHIN, socket.connect(SocketAddr::new(self.to, self.port))).await;
                connected.map_or(Reply::Silent, |connected| reply_of(&connected))
            }
            Socket::Udp(socket, _) => exchange(&socket).await,
        };
        let has_answer = reply.is_answer();
        Outcome { reply, round_trip: has_answer.then(|| begun.elapsed()) }
    }
}

fn any(like: IpAddr) -> IpAddr {
    if like.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

fn reply_of<T>(result: &io::Result<T>) -> Reply {
    match result.as_ref().map_err(io::Error::kind) {
        Ok(_) => Reply::Open,
        Err(io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset) => Reply::Refused,
        Err(io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable) => Reply::Unreachable,
        Err(_) => Reply::Silent,
    }
}

async fn exchange(socket: &UdpSocket) -> Reply {
    let mut buffer = [0; 64];
    for _ in 0..ATTEMPTS {
        // An error may be the answer to an earlier datagram.
        let sent = socket.send(UDP_PAYLOAD).await;
        if sent.is_err() {
            return reply_of(&sent);
        }
        if let Ok(received) = timeout(REPEAT_AFTER, socket.recv(&mut buffer)).await {
            return reply_of(&received);
        }
    }
    Reply::Silent
}

/// Sends pings that hold a random number.
pub(super) struct EchoSocket {
    /// The runtime has no type for raw sockets. This socket only sends and receives, which works the same as for UDP.
    socket: UdpSocket,
    to: IpAddr,
    /// The ICMP identifier of the pings, and the random number in them.
    identity: (u16, u64),
    /// The sequence number of the next packet of [`EchoSocket::answered_sizes`]. [`EchoSocket::ping`] uses those below `ATTEMPTS`.
    next_sequence: u16,
}

impl EchoSocket {
    /// Must run inside the namespace.
    pub(super) fn open(to: IpAddr) -> io::Result<Self> {
        let (family, protocol) = match to {
            IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp),
            IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6),
        };
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = std::net::UdpSocket::from(socket(family, SockType::Raw, flags, protocol)?);
        socket.connect((to, 0))?;
        let identity = (u16::from_ne_bytes(random::bytes()), u64::from_ne_bytes(random::bytes()));
        Ok(Self { socket: UdpSocket::from_std(socket)?, to, identity, next_sequence: ATTEMPTS })
    }

    /// Pings up to three times. Returns the time until the answer.
    pub(super) async fn ping(&self) -> Option<Duration> {
        let mut sent = Vec::new();
        for sequence in 0..ATTEMPTS {
            sent.push(Instant::now());
            // An error here, as from a firewall rule inside, also shows as a missing answer.
            let _ = self.request(sequence, 0).await;
            if let Some((answered, _)) = self.answer(Instant::now() + REPEAT_AFTER).await {
                return sent.get(usize::from(answered)).map(Instant::elapsed);
            }
        }
        None
    }

    /// How its packets are recognized on the way.
    pub(super) fn flow(&self) -> Flow {
        let (id, nonce) = self.identity;
        Flow::Echo { id, nonce }
    }

    /// Sends packets of these sizes, with the IP header, all at once. Returns the sizes of those that were answered.
    pub(super) async fn answered_sizes(&mut self, sizes: &[u32]) -> Vec<u32> {
        let first = self.next_sequence;
        for size in sizes {
            let _ = self.request(self.next_sequence, *size).await;
            self.next_sequence = self.next_sequence.wrapping_add(1);
        }
        let (mut answered, until) = (BTreeMap::new(), Instant::now() + SIZES_WITHIN);
        while answered.len() < sizes.len() {
            let Some((sequence, _)) = self.answer(until).await else { break };
            // An answer to an earlier round may come late.
            let number = sequence.wrapping_sub(first);
            if let Some(size) = sizes.get(usize::from(number)) {
                answered.insert(number, *size);
            }
        }
        answered.into_values().collect()
    }

    fn ip_header_bytes(&self) -> usize {
        if self.to.is_ipv4() { 20 } else { 40 }
    }

    async fn request(&self, sequence: u16, size: u32) -> io::Result<usize> {
        let bytes = (size as usize).saturating_sub(self.ip_header_bytes());
        self.socket.send(&echo_request(self.to.is_ipv4(), self.identity, sequence, bytes)).await
    }

    /// The sequence number of the next answer, and its size without the IP header.
    async fn answer(&self, until: Instant) -> Option<(u16, usize)> {
        let mut buffer = vec![0; PACKET_BYTES];
        loop {
            // An error is about an earlier packet. The next one may have an answer.
            let got = timeout_at(until, self.socket.recv(&mut buffer)).await.ok()?.unwrap_or_default();
            let answer = echo_reply(buffer.get(..got).unwrap_or_default(), self.to.is_ipv4(), self.identity);
            if answer.is_some() {
                return answer;
            }
        }
    }
}
