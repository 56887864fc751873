//! Sends ICMP echo requests, and reads their replies.
//!
//! Requests that test a security association carry a packet mark. The IPsec policy for that mark selects the association.

use crate::KernelError;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, SockaddrIn6, bind, recv, sendto,
    setsockopt, socket, sockopt,
};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4, SocketAddrV6};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};
use swarm_overlay::esp::Mark;

/// Random for each probe: only a node that can decrypt the probe can answer it.
pub type Nonce = [u8; 16];

/// ICMP header: type, code, checksum, identifier, sequence number.
const HEADER: usize = 8;
const REQUEST_V4: u8 = 8;
const REPLY_V4: u8 = 0;
const REQUEST_V6: u8 = 128;
const REPLY_V6: u8 = 129;
const RECEIVE_BYTES: usize = 2048;
const PROBE_IDENTIFIER: [u8; 2] = *b"SW";
const PING_ATTEMPTS: usize = 3;
/// How long [`answers_ping`] waits after each request.
const PING_WAIT: Duration = Duration::from_millis(200);
const PING_PAYLOAD: Nonce = *b"swarmd ping test";

/// Pings a nearby address from the calling thread's namespace. Blocks until the reply arrives, or all attempts have timed out.
pub fn answers_ping(to: Ipv4Addr) -> Result<bool, KernelError> {
    // With an earlier identifier, connection tracking would treat the ping by the NAT rules of that time.
    static NEXT_IDENTIFIER: AtomicU16 = AtomicU16::new(1);
    let identifier = NEXT_IDENTIFIER.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let socket = ProbeSocket::prepared(Ipv4Addr::UNSPECIFIED.into(), Mark(0))
        .map_err(|e| KernelError::io("open a socket for pings", e.into()))?;
    Ok((0..PING_ATTEMPTS).any(|_| {
        socket.send_request(to.into(), identifier, &PING_PAYLOAD);
        socket.receives_before(Instant::now() + PING_WAIT, &PING_PAYLOAD)
    }))
}

pub struct ProbeSocket {
    from: IpAddr,
    fd: OwnedFd,
}

impl AsRawFd for ProbeSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.fd.as_raw_fd()
    }
}

impl ProbeSocket {
    /// Opens the socket in the calling thread's namespace.
    pub fn open(from: IpAddr) -> Result<Self, KernelError> {
        Self::prepared(from, Mark::PROBE).map_err(|e| KernelError::io("open a socket for probes", e.into()))
    }

    fn prepared(from: IpAddr, mark: Mark) -> nix::Result<Self> {
        let (family, protocol) = match from {
            IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp),
            IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6),
        };
        let fd = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, protocol)?;
        setsockopt(&fd, sockopt::Mark, &mark.0)?;
        match from {
            IpAddr::V4(ip) => bind(fd.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(ip, 0)))?,
            IpAddr::V6(ip) => bind(fd.as_raw_fd(), &SockaddrIn6::from(SocketAddrV6::new(ip, 0, 0, 0)))?,
        }
        Ok(Self { from, fd })
    }

    pub fn is_from(&self, addr: IpAddr) -> bool {
        self.from == addr
    }

    /// Sends one probe. If that fails there will be no reply, so an error is only logged.
    pub fn send(&self, to: IpAddr, nonce: &Nonce) {
        self.send_request(to, PROBE_IDENTIFIER, nonce);
    }

    fn send_request(&self, to: IpAddr, [high, low]: [u8; 2], nonce: &Nonce) {
        let kind = if to.is_ipv4() { REQUEST_V4 } else { REQUEST_V6 };
        let mut packet = vec![kind, 0, 0, 0, high, low, 0, 0];
        packet.extend_from_slice(nonce);
        let sum = checksum(&packet).to_be_bytes();
        // For ICMPv6 the kernel fills in the checksum.
        if to.is_ipv4()
            && let Some(field) = packet.get_mut(2..4)
        {
            field.copy_from_slice(&sum);
        }
        let sent = match to {
            IpAddr::V4(ip) => sendto(
                self.as_raw_fd(),
                &packet,
                &SockaddrIn::from(SocketAddrV4::new(ip, 0)),
                MsgFlags::empty(),
            ),
            IpAddr::V6(ip) => sendto(
                self.as_raw_fd(),
                &packet,
                &SockaddrIn6::from(SocketAddrV6::new(ip, 0, 0, 0)),
                MsgFlags::empty(),
            ),
        };
        if let Err(error) = sent {
            tracing::debug!(%to, %error, "could not send a probe");
        }
    }

    /// Reads one packet. Returns the nonce if it is an echo reply. Fails if no packet is waiting.
    pub fn receive(&self) -> std::io::Result<Option<Nonce>> {
        let mut buffer = [0; RECEIVE_BYTES];
        let length = recv(self.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT)?;
        Ok(nonce_of_reply(buffer.get(..length).unwrap_or_default(), self.from.is_ipv4()))
    }

    /// True if the reply with this nonce arrives before the deadline.
    fn receives_before(&self, deadline: Instant, nonce: &Nonce) -> bool {
        while let Some(left) = deadline.checked_duration_since(Instant::now()) {
            let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
            if poll(&mut [PollFd::new(self.fd.as_fd(), PollFlags::POLLIN)], timeout) == Ok(0) {
                return false;
            }
            if self.receive().is_ok_and(|reply| reply == Some(*nonce)) {
                return true;
            }
        }
        false
    }
}

/// Returns the nonce of an echo reply. A raw IPv4 socket also delivers the IP header.
fn nonce_of_reply(packet: &[u8], ipv4: bool) -> Option<Nonce> {
    // The low four bits of an IPv4 header's first byte are its length in words.
    let skip = if ipv4 { usize::from(packet.first()? & 0xf) * 4 } else { 0 };
    let expected = if ipv4 { REPLY_V4 } else { REPLY_V6 };
    let message = packet.get(skip..)?;
    if *message.first()? != expected {
        return None;
    }
    message.get(HEADER..HEADER + size_of::<Nonce>())?.try_into().ok()
}

/// RFC 1071.
pub(crate) fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.chunks(2).map(|pair| match pair {
        [high, low] => u32::from(u16::from_be_bytes([*high, *low])),
        [high] => u32::from(*high) << 8,
        _ => 0,
    });
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_echo_replies_return_a_nonce() {
        let ipv4 = true;
        let mut packet = vec![0x45; 20];
        packet.extend([REPLY_V4, 0, 0, 0, 0x53, 0x57, 0, 0]);
        packet.extend([7; 16]);
        assert_eq!(nonce_of_reply(&packet, ipv4), Some([7; 16]));
        packet[20] = REQUEST_V4;
        assert_eq!(nonce_of_reply(&packet, ipv4), None);
    }

    #[test]
    fn checksum_matches_the_example_in_rfc_1071() {
        assert_eq!(checksum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7]), !0xddf2);
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(bytes: Vec<u8>, ipv4: bool) {
            let _ = (nonce_of_reply(&bytes, ipv4), checksum(&bytes));
        }
    }
}
