//! Finds out whether a port responds with HTTP, without sending it anything.
//!
//! A socket filter looks at the first four bytes of each segment that leaves the port. Its verdict is the length of the packet that it lets
//! through, so none of the container's data reaches swarmd.

use super::path_socket::register;
use crate::KernelError;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::if_nametoindex;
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
const HTTP: u8 = 1;
const OTHER_DATA: u8 = 2;

/// Keeps its namespace alive.
pub struct HttpWatch {
    /// One for each interface. Before Linux 6.15, a socket for all interfaces is offered the packets of every namespace.
    sockets: Vec<AsyncFd<OwnedFd>>,
}

impl HttpWatch {
    pub async fn open(namespace: &NetNs, port: u16) -> Result<Self, KernelError> {
        let sockets = namespace.run_async(move || open_sockets(port)).await?;
        let sockets = sockets.and_then(|sockets| sockets.into_iter().map(register).collect());
        Ok(Self { sockets: sockets.map_err(|e| KernelError::io(format!("watch port {port}"), e))? })
    }

    /// Waits for as long as the port is silent. Returns false if it has sent only other data.
    pub async fn sees_response(self) -> Result<bool, KernelError> {
        for _ in 0..MAX_SEGMENTS {
            let verdict = poll_fn(|context| self.poll_verdict(context)).await;
            if verdict.map_err(|e| KernelError::io("watch a port", e))? == usize::from(HTTP) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn poll_verdict(&self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        for socket in &self.sockets {
            while let Poll::Ready(mut ready) = socket.poll_read_ready(context)? {
                if let Ok(verdict) = ready.try_io(receive_verdict) {
                    return Poll::Ready(verdict);
                }
            }
        }
        Poll::Pending
    }
}

impl Drop for HttpWatch {
    /// Closing a packet socket blocks until the kernel has finished with it on every processor.
    fn drop(&mut self) {
        let sockets = std::mem::take(&mut self.sockets);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || drop(sockets));
        }
    }
}

fn open_sockets(port: u16) -> io::Result<Vec<OwnedFd>> {
    let has_ipv4 =
        |entry: &InterfaceAddress| entry.address.is_some_and(|address| address.as_sockaddr_in().is_some());
    let names = BTreeSet::from_iter(getifaddrs()?.filter(has_ipv4).map(|entry| entry.interface_name));
    names.iter().map(|name| network_packet_socket(if_nametoindex(name.as_str())?, &filter(port))).collect()
}

fn receive_verdict(socket: &AsyncFd<OwnedFd>) -> io::Result<usize> {
    Ok(recv(socket.as_raw_fd(), &mut [0; OTHER_DATA as usize], MsgFlags::MSG_DONTWAIT)?)
}

/// `IF_EQUAL` is followed by the number of instructions to skip on a match, and on a mismatch. A load past the end rejects the packet, which
/// leaves out the segments without data.
fn filter(port: u16) -> [Instruction; 24] {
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
    const IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    /// `SKF_AD_OFF + SKF_AD_PROTOCOL`.
    const ETHERTYPE: u32 = 0xffff_f000;
    /// `SKF_AD_OFF + SKF_AD_PKTTYPE`, and `PACKET_OUTGOING`.
    const DIRECTION: u32 = 0xffff_f004;
    const LEAVES: u32 = 4;
    const TCP: u32 = 6;
    [
        (LOAD_WORD, 0, 0, DIRECTION),
        (IF_EQUAL, 0, 21, LEAVES),
        (LOAD_WORD, 0, 0, ETHERTYPE),
        // IPv4.
        (IF_EQUAL, 0, 4, 0x0800),
        (LOAD_BYTE, 0, 0, 9),
        (IF_EQUAL, 0, 17, TCP),
        (SET_X_TO_IPV4_HEADER, 0, 0, 0),
        (SKIP, 0, 0, 4),
        // IPv6, without extension headers.
        (IF_EQUAL, 0, 14, 0x86dd),
        (LOAD_BYTE, 0, 0, 6),
        (IF_EQUAL, 0, 12, TCP),
        (SET_X, 0, 0, 40),
        // The TCP header: its source port, and its length.
        (LOAD_HALF_AT_X, 0, 0, 0),
        (IF_EQUAL, 0, 9, port.into()),
        (LOAD_BYTE_AT_X, 0, 0, 12),
        (AND, 0, 0, 0xf0),
        (SHIFT_RIGHT, 0, 0, 2),
        (ADD_X, 0, 0, 0),
        (COPY_TO_X, 0, 0, 0),
        // The data.
        (LOAD_WORD_AT_X, 0, 0, 0),
        (IF_EQUAL, 0, 1, u32::from_be_bytes(*b"HTTP")),
        (RETURN, 0, 0, HTTP.into()),
        (RETURN, 0, 0, OTHER_DATA.into()),
        (RETURN, 0, 0, 0),
    ]
}
