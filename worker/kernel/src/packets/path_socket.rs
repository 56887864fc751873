//! The socket with which swarmd checks the data path to other nodes. It sends and receives frames on the bridge of a network that only swarmd
//! uses.

use crate::KernelError;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv, send};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use swarm_netns::{Instruction, NetNs, NsError, NsId};
use swarm_overlay::{BRIDGE, OverlayNs, VXLAN};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The largest packet and its Ethernet header.
const FRAME_BYTES: usize = 65_535 + 14;

pub struct PathSocket {
    socket: AsyncFd<OwnedFd>,
    path: PathBuf,
    namespace: NsId,
    buffer: Vec<u8>,
}

impl PathSocket {
    /// `None` while the network does not exist. The socket receives frames with this EtherType.
    pub async fn open(netns_dir: &Path, ethertype: u16) -> Result<Option<Self>, KernelError> {
        let path = netns_dir.join(OverlayNs::PATH_CHECK.to_string());
        let ns = match NetNs::open(&path) {
            Ok(ns) => ns,
            Err(NsError::NoSuchNetNs { .. } | NsError::NotANetNs { .. }) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let opened = ns.run_async(move || match nix::net::if_::if_nametoindex(BRIDGE) {
            Err(Errno::ENODEV) => Ok(None),
            Err(error) => Err(error.into()),
            Ok(index) => swarm_netns::packet_socket(index, &incoming(ethertype)).and_then(register).map(Some),
        });
        let socket = opened.await?.map_err(|e| KernelError::io("open a socket to check the data path", e))?;
        Ok(socket.map(|socket| Self { socket, path, namespace: ns.id(), buffer: vec![0; FRAME_BYTES] }))
    }

    /// False if the network was removed or built anew. The socket must then be closed, because it keeps the old namespace alive.
    pub fn is_current(&self) -> bool {
        NetNs::open(&self.path).is_ok_and(|ns| ns.id() == self.namespace)
    }

    /// Sends a frame. An error is only logged, because a frame can also be lost on the way.
    pub fn send(&self, frame: &[u8]) {
        if let Err(error) = send(self.socket.get_ref().as_raw_fd(), frame, MsgFlags::MSG_DONTWAIT) {
            tracing::debug!(%error, "could not send a data path probe");
        }
    }

    /// Waits for the next frame. Fails when the network is gone.
    pub async fn receive(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let mut ready = self.socket.readable().await?;
            match recv(self.socket.get_ref().as_raw_fd(), &mut self.buffer, MsgFlags::MSG_DONTWAIT) {
                Ok(got) => return Ok(self.buffer.get(..got).unwrap_or_default().to_vec()),
                Err(Errno::EAGAIN) => ready.clear_ready(),
                Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Sends a frame on the network for the check, and returns whether this host dropped it instead of sending it to the other node. The
/// kernel reports that only by a counter of the VXLAN device.
pub async fn is_dropped_here(netns_dir: &Path, frame: Vec<u8>) -> Result<bool, KernelError> {
    let ns = NetNs::open(&netns_dir.join(OverlayNs::PATH_CHECK.to_string()))?;
    let send_and_count = move || -> io::Result<bool> {
        let socket = swarm_netns::packet_socket(nix::net::if_::if_nametoindex(BRIDGE)?, &NOTHING)?;
        let before = dropped_packets()?;
        send(socket.as_raw_fd(), &frame, MsgFlags::MSG_DONTWAIT)?;
        Ok(dropped_packets()? > before)
    };
    let sent = ns.run_async(send_and_count).await?;
    sent.map_err(|e| KernelError::io("test whether this host drops its packets to other nodes", e))
}

/// The packets that the VXLAN device of the calling thread's namespace could not send. The kernel counts them as dropped with IPv4
/// between the hosts, and as errors with IPv6.
fn dropped_packets() -> io::Result<u64> {
    const FIRST_SENT: usize = 8;
    let table = std::fs::read_to_string("/proc/thread-self/net/dev")?;
    let device = |line: &str| line.trim_start().strip_prefix(VXLAN)?.strip_prefix(':').map(str::to_owned);
    let counters = table.lines().find_map(device).ok_or(io::ErrorKind::NotFound)?;
    // The columns from `FIRST_SENT` on are about sending: bytes, packets, errors, drops.
    let lost = counters.split_whitespace().skip(FIRST_SENT + 2).take(2);
    Ok(lost.filter_map(|count| count.parse::<u64>().ok()).sum())
}

/// A socket filter that accepts no frame: its only instruction returns 0.
const NOTHING: [Instruction; 1] = [(0x06, 0, 0, 0)];

/// A classic BPF filter that accepts frames with this EtherType, except those that this host sends. `IF_EQUAL` is followed by the number of
/// instructions to skip on a match, and on a mismatch.
fn incoming(ethertype: u16) -> [Instruction; 6] {
    const LOAD_WORD: u16 = 0x20;
    const LOAD_HALF: u16 = 0x28;
    const IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    /// `SKF_AD_OFF + SKF_AD_PKTTYPE`, and its value for outgoing frames (`PACKET_OUTGOING`).
    const DIRECTION: u32 = 0xffff_f004;
    const LEAVES: u32 = 4;
    const ETHERTYPE_AT: u32 = 12;
    let (accept, reject) = ((RETURN, 0, 0, u32::MAX), (RETURN, 0, 0, 0));
    [
        (LOAD_WORD, 0, 0, DIRECTION),
        (IF_EQUAL, 3, 0, LEAVES),
        (LOAD_HALF, 0, 0, ETHERTYPE_AT),
        (IF_EQUAL, 0, 1, ethertype.into()),
        accept,
        reject,
    ]
}

#[allow(
    deprecated,
    reason = "its successor needs unsafe code; the descriptor is owned here, so it stays open"
)]
pub(super) fn register(socket: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::with_interest(socket, Interest::READABLE)
}
