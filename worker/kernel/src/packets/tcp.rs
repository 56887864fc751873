//! Sends TCP segments without data: probes of a connection's target, and the segments that get a connection reset.

use super::echo::checksum;
use crate::KernelError;
use crate::netfilter::nft;
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, connect, getsockname, recv, send,
    sendto, setsockopt, socket, sockopt,
};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::{AsRawFd, OwnedFd};
use swarm_model::Protocol;
use swarm_overlay::mesh::{Flow, TARGET_PROBE_MARK, reset_rules};

pub(crate) const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
pub(crate) const TCP: u8 = Protocol::Tcp.number();
/// The source port and flags of each probe. No outgoing connection gets these ports. A firewall may drop the ACK. A full listen queue
/// or a network policy that is newer than the connection drops the SYN.
const PROBES: [(u16, u8); 2] = [(1, SYN), (2, ACK)];

/// Finds out whether a target's kernel can be reached. No handshake is completed, so the target's program sees nothing.
pub struct TargetProbe {
    from: Ipv4Addr,
    to: SocketAddrV4,
    fd: OwnedFd,
}

impl TargetProbe {
    /// Opens the socket in the calling thread's namespace.
    pub fn open(to: SocketAddrV4) -> Result<Self, KernelError> {
        Self::connected(to).map_err(|e| KernelError::io("open a socket for probes", e.into()))
    }

    fn connected(to: SocketAddrV4) -> nix::Result<Self> {
        let fd = raw_socket(AddressFamily::Inet, SockProtocol::Tcp)?;
        setsockopt(&fd, sockopt::Mark, &TARGET_PROBE_MARK)?;
        // A connected raw socket receives only the segments from that address.
        connect(fd.as_raw_fd(), &SockaddrIn::from(to))?;
        let from = getsockname::<SockaddrIn>(fd.as_raw_fd())?.ip();
        Ok(Self { from, to, fd })
    }

    pub fn target(&self) -> Ipv4Addr {
        *self.to.ip()
    }

    /// Sends the probes once. False if none could be sent.
    pub fn send(&self) -> bool {
        let mut is_sent = false;
        for (port, flags) in PROBES {
            let probe = segment((self.from, port).into(), self.to.into(), flags, &[]);
            is_sent |= send(self.fd.as_raw_fd(), &probe, MsgFlags::empty()).is_ok();
        }
        is_sent
    }

    /// True if nothing has come from the target since the socket was opened.
    pub fn is_unanswered(&self) -> bool {
        recv(self.fd.as_raw_fd(), &mut [0], MsgFlags::MSG_PEEK) == Err(Errno::EAGAIN)
    }
}

/// Resets these connections of the calling thread's namespace. Without connections, removes the rules of the previous call.
///
/// A client accepts only a reset with the exact sequence number, which its own segments tell. So rules answer those segments. A client
/// that is idle or waits for a response sends none, so it gets a SYN-ACK in the target's name. Connection tracking translates that
/// whatever its sequence number is, and the client responds with an ACK (RFC 5961, section 4).
pub fn reset_connections(connections: &[Flow]) -> Result<(), KernelError> {
    nft::load(&reset_rules(connections))?;
    for flow in connections {
        if let Err(error) = send_as(flow.answered_by, flow.answered_to, SYN | ACK) {
            tracing::debug!(client = %flow.from, %error, "a connection is reset only when its client sends");
        }
    }
    Ok(())
}

fn send_as(from: SocketAddrV4, to: SocketAddrV4, flags: u8) -> nix::Result<()> {
    // The kernel fills in the length, the identifier and the checksum.
    const IP_HEADER: [u8; 12] = [0x45, 0, 0, 0, 0, 0, 0, 0, 64, TCP, 0, 0];
    let segment = segment(from.into(), to.into(), flags, &[]);
    let packet = [&IP_HEADER[..], &from.ip().octets(), &to.ip().octets(), &segment].concat();
    let fd = raw_socket(AddressFamily::Inet, SockProtocol::Raw)?;
    sendto(fd.as_raw_fd(), &packet, &SockaddrIn::from(to), MsgFlags::empty()).map(drop)
}

pub(crate) fn raw_socket(family: AddressFamily, protocol: SockProtocol) -> nix::Result<OwnedFd> {
    socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, protocol)
}

/// A TCP header whose sequence and acknowledgment numbers are 0. `options` are whole words.
pub(crate) fn segment(from: SocketAddr, to: SocketAddr, flags: u8, options: &[u8]) -> Vec<u8> {
    let length = u8::try_from(20 + options.len()).unwrap_or_default();
    let ports = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    // The length in words, the flags and the window. They lie between both numbers and the checksum.
    let middle = [(length / 4) << 4, flags, 0xff, 0xff];
    let header = |sum: [u8; 2]| [&ports[..], &[0; 8], &middle, &sum, &[0; 2], options].concat();
    // IPv6 orders these fields differently, which does not change their sum.
    let pseudo = [octets(from.ip()), octets(to.ip()), vec![0, TCP, 0, length], header([0; 2])].concat();
    header(checksum(&pseudo).to_be_bytes())
}

fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}
