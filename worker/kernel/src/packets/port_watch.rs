//! Finds out from a port's traffic whether it serves HTTP or HTTPS, without sending it anything.
//!
//! Socket filters look at the first bytes of each TCP segment. Only the unencrypted greetings of TLS clients reach swarmd. For the data that
//! leaves the port, the filter's verdict is the length of the packet that it lets through.

use super::path_socket::register;
use crate::KernelError;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::{InterfaceFlags, if_nametoindex};
use nix::sys::socket::{MsgFlags, recv};
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::task::{Context, Poll};
use swarm_netns::{Instruction, NetNs, network_packet_socket};
use tokio::io::unix::AsyncFd;

/// More than one, because a watch may begin in the middle of a download. Few enough that a database is soon left alone.
const MAX_SEGMENTS: usize = 1000;
const MAX_PACKET_BYTES: u16 = 4096;
const HTTP: u8 = 1;
const TLS: u8 = 2;
const OTHER_DATA: u8 = 3;
/// The type of a TLS record for the handshake, and the major version.
const TLS_HANDSHAKE: u32 = 0x1603;

const LOAD_WORD: u16 = 0x20;
const LOAD_BYTE: u16 = 0x30;
const LOAD_WORD_AT_X: u16 = 0x40;
const LOAD_HALF_AT_X: u16 = 0x48;
const LOAD_BYTE_AT_X: u16 = 0x50;
const SET_X: u16 = 0x01;
const SET_X_TO_IPV4_HEADER: u16 = 0xb1;
const COPY_TO_X: u16 = 0x07;
const ADD_X: u16 = 0x0c;
const AND: u16 = 0x54;
const SHIFT_RIGHT: u16 = 0x74;
const SKIP: u16 = 0x05;
/// Is followed by the number of instructions to skip on a match, and on a mismatch.
const IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Response {
    Http,
    TlsHandshake,
}

/// Watches what a port sends. Keeps its namespace alive.
pub struct ResponseWatch(Tap);

impl ResponseWatch {
    pub async fn open(namespace: &NetNs, port: u16) -> Result<Self, KernelError> {
        let verdict = [
            (LOAD_WORD_AT_X, 0, 0, 0),
            (IF_EQUAL, 0, 1, u32::from_be_bytes(*b"HTTP")),
            (RETURN, 0, 0, HTTP.into()),
            (SHIFT_RIGHT, 0, 0, 16),
            (IF_EQUAL, 0, 1, TLS_HANDSHAKE),
            (RETURN, 0, 0, TLS.into()),
            (RETURN, 0, 0, OTHER_DATA.into()),
        ];
        Tap::open(namespace, Direction::Leaving, port, &verdict).await.map(Self)
    }

    /// Waits for as long as the port is silent. `None` once the watch has seen enough.
    pub async fn next(&mut self) -> Result<Option<Response>, KernelError> {
        while let Some(verdict) = self.0.next().await? {
            match u8::try_from(verdict.len()) {
                Ok(HTTP) => return Ok(Some(Response::Http)),
                Ok(TLS) => return Ok(Some(Response::TlsHandshake)),
                _ => {}
            }
        }
        Ok(None)
    }
}

/// Watches the TLS clients that reach a port from outside its namespace. Keeps that alive.
pub struct HelloWatch(Tap);

impl HelloWatch {
    pub async fn open(namespace: &NetNs, port: u16) -> Result<Self, KernelError> {
        const CLIENT_HELLO: u32 = 1;
        let verdict = [
            (LOAD_HALF_AT_X, 0, 0, 0),
            (IF_EQUAL, 0, 3, TLS_HANDSHAKE),
            (LOAD_BYTE_AT_X, 0, 0, 5),
            (IF_EQUAL, 0, 1, CLIENT_HELLO),
            (RETURN, 0, 0, MAX_PACKET_BYTES.into()),
            (RETURN, 0, 0, 0),
        ];
        Tap::open(namespace, Direction::Arriving, port, &verdict).await.map(Self)
    }

    /// Returns the first segment of the next ClientHello. `None` once the watch has seen enough.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, KernelError> {
        Ok(self.0.next().await?.map(|packet| tcp_data(&packet).unwrap_or_default().to_vec()))
    }
}

fn tcp_data(packet: &[u8]) -> Option<&[u8]> {
    let first = usize::from(*packet.first()?);
    let segment = packet.get(if first >> 4 == 4 { (first & 0xf) * 4 } else { 40 }..)?;
    segment.get(usize::from(segment.get(12)? >> 4) * 4..)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Leaving,
    /// Leaves out the loopback interface, and so the node's own probes.
    Arriving,
}

struct Tap {
    /// One for each interface. Before Linux 6.15, a socket for all interfaces is offered the packets of every namespace.
    sockets: Vec<AsyncFd<OwnedFd>>,
    received: usize,
}

impl Tap {
    /// `verdict` gets the port's segments, with the offset of their data in X.
    async fn open(
        namespace: &NetNs,
        direction: Direction,
        port: u16,
        verdict: &[Instruction],
    ) -> Result<Self, KernelError> {
        let filter = [&find_data(direction, port), verdict].concat();
        let sockets = namespace.run_async(move || open_sockets(direction, &filter)).await?;
        let sockets = sockets.and_then(|sockets| sockets.into_iter().map(register).collect());
        let sockets = sockets.map_err(|e| KernelError::io(format!("watch port {port}"), e))?;
        Ok(Self { sockets, received: 0 })
    }

    async fn next(&mut self) -> Result<Option<Vec<u8>>, KernelError> {
        if self.received == MAX_SEGMENTS {
            return Ok(None);
        }
        let packet = poll_fn(|context| self.poll_packet(context)).await;
        self.received += 1;
        packet.map(Some).map_err(|e| KernelError::io("watch a port", e))
    }

    fn poll_packet(&self, context: &mut Context<'_>) -> Poll<io::Result<Vec<u8>>> {
        for socket in &self.sockets {
            while let Poll::Ready(mut ready) = socket.poll_read_ready(context)? {
                if let Ok(packet) = ready.try_io(receive) {
                    return Poll::Ready(packet);
                }
            }
        }
        Poll::Pending
    }
}

impl Drop for Tap {
    /// Closing a packet socket blocks until the kernel has finished with it on every processor.
    fn drop(&mut self) {
        let sockets = std::mem::take(&mut self.sockets);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || drop(sockets));
        }
    }
}

fn open_sockets(direction: Direction, filter: &[Instruction]) -> io::Result<Vec<OwnedFd>> {
    let has_ipv4 =
        |entry: &InterfaceAddress| entry.address.is_some_and(|address| address.as_sockaddr_in().is_some());
    let is_watched = |entry: &InterfaceAddress| {
        direction == Direction::Leaving || !entry.flags.contains(InterfaceFlags::IFF_LOOPBACK)
    };
    let interfaces = getifaddrs()?.filter(has_ipv4).filter(is_watched);
    let names = BTreeSet::from_iter(interfaces.map(|entry| entry.interface_name));
    names.iter().map(|name| network_packet_socket(if_nametoindex(name.as_str())?, filter)).collect()
}

fn receive(socket: &AsyncFd<OwnedFd>) -> io::Result<Vec<u8>> {
    let mut packet = vec![0; MAX_PACKET_BYTES.into()];
    let length = recv(socket.as_raw_fd(), &mut packet, MsgFlags::MSG_DONTWAIT)?;
    packet.truncate(length);
    Ok(packet)
}

/// Rejects all but the port's segments. A later load past the end rejects those without data.
fn find_data(direction: Direction, port: u16) -> [Instruction; 20] {
    /// `SKF_AD_OFF + SKF_AD_PROTOCOL`.
    const ETHERTYPE: u32 = 0xffff_f000;
    /// `SKF_AD_OFF + SKF_AD_PKTTYPE`.
    const PACKET_TYPE: u32 = 0xffff_f004;
    const PACKET_HOST: u32 = 0;
    const PACKET_OUTGOING: u32 = 4;
    const TCP: u32 = 6;
    let (packet_type, port_offset) = match direction {
        Direction::Leaving => (PACKET_OUTGOING, 0),
        Direction::Arriving => (PACKET_HOST, 2),
    };
    [
        (LOAD_WORD, 0, 0, PACKET_TYPE),
        (IF_EQUAL, 0, 12, packet_type),
        (LOAD_WORD, 0, 0, ETHERTYPE),
        // IPv4.
        (IF_EQUAL, 0, 4, 0x0800),
        (LOAD_BYTE, 0, 0, 9),
        (IF_EQUAL, 0, 8, TCP),
        (SET_X_TO_IPV4_HEADER, 0, 0, 0),
        (SKIP, 0, 0, 4),
        // IPv6, without extension headers.
        (IF_EQUAL, 0, 5, 0x86dd),
        (LOAD_BYTE, 0, 0, 6),
        (IF_EQUAL, 0, 3, TCP),
        (SET_X, 0, 0, 40),
        // The port.
        (LOAD_HALF_AT_X, 0, 0, port_offset),
        (IF_EQUAL, 1, 0, port.into()),
        (RETURN, 0, 0, 0),
        // The length of the TCP header.
        (LOAD_BYTE_AT_X, 0, 0, 12),
        (AND, 0, 0, 0xf0),
        (SHIFT_RIGHT, 0, 0, 2),
        (ADD_X, 0, 0, 0),
        (COPY_TO_X, 0, 0, 0),
    ]
}
