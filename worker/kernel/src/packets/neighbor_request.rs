//! Asks the machines on a network which MAC an address has, as the kernel does for its neighbor table: by
//! ARP, or by neighbor discovery for IPv6. A request without a sender address changes no machine's neighbor
//! table.

use super::echo::checksum;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, recv, send};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, AsRawFd};
use std::time::{Duration, Instant};
use swarm_model::MacAddr;
use swarm_netns::Instruction;

/// How long to wait for answers. On one link they take less than a millisecond.
const DEADLINE: Duration = Duration::from_millis(300);
const FRAME_BYTES: usize = 256;
const ARP: [u8; 2] = [0x08, 0x06];
const IPV6: [u8; 2] = [0x86, 0xdd];
const ICMPV6: u8 = 58;
const ETHERNET: usize = 14;
/// Where the ICMPv6 message begins in a frame.
const MESSAGE: usize = ETHERNET + 40;

/// The MACs that answer for these addresses on this interface. `from` is the sender's address and MAC. Always takes as long as
/// [`DEADLINE`], because several machines may answer.
pub(crate) fn ask(
    interface: u32,
    from: (IpAddr, MacAddr),
    wanted: &[IpAddr],
) -> io::Result<Vec<(IpAddr, MacAddr)>> {
    let (from_ip, _) = from;
    let socket = swarm_netns::packet_socket(interface, &reply_filter(from_ip.is_ipv4()))?;
    for request in wanted.iter().filter_map(|ip| request_frame(from, *ip)) {
        send(socket.as_raw_fd(), &request, MsgFlags::MSG_DONTWAIT)?;
    }
    let (mut holders, mut buffer, until) = (Vec::new(), [0; FRAME_BYTES], Instant::now() + DEADLINE);
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
        if left.is_zero() || poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], timeout)? == 0 {
            return Ok(holders);
        }
        match recv(socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT) {
            Ok(length) => {
                let frame = buffer.get(..length).unwrap_or(&buffer);
                holders.extend(wanted.iter().filter_map(|ip| Some((*ip, mac_in_reply(frame, *ip)?))));
            }
            Err(Errno::EAGAIN | Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// The ARP request or neighbor solicitation for an address. `None` if the addresses are of different IP versions.
fn request_frame((from, mac): (IpAddr, MacAddr), ip: IpAddr) -> Option<Vec<u8>> {
    match (from, ip) {
        (IpAddr::V4(from), IpAddr::V4(ip)) => Some(arp_request((from, mac), ip)),
        (IpAddr::V6(from), IpAddr::V6(ip)) => Some(solicitation((from, mac), ip)),
        _ => None,
    }
}

fn arp_request((from, mac): (Ipv4Addr, MacAddr), ip: Ipv4Addr) -> Vec<u8> {
    const ETHERNET_AND_IPV4_REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
    let (from, ip) = (from.octets(), ip.octets());
    [&[0xff; 6][..], &mac.0, &ARP, &ETHERNET_AND_IPV4_REQUEST, &mac.0, &from, &[0; 6], &ip].concat()
}

/// RFC 4861 §4.3.
fn solicitation((from, mac): (Ipv6Addr, MacAddr), ip: Ipv6Addr) -> Vec<u8> {
    const LENGTH: u8 = 32;
    let (from, ip) = (from.octets(), ip.octets());
    let [.., a, b, c] = ip;
    // The solicited-node multicast address ends with the target's last three bytes, and so does its MAC.
    let group = [0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, a, b, c];
    // Type 135, code, checksum, reserved bytes, target, and the option with the sender's MAC.
    let message = |sum: [u8; 2]| [&[135, 0][..], &sum, &[0; 4], &ip, &[1, 1], &mac.0].concat();
    let pseudo = [&from[..], &group, &[0, 0, 0, LENGTH, 0, 0, 0, ICMPV6], &message([0; 2])].concat();
    // IPv6 version, payload length, next header, hop limit.
    let header = [0x60, 0, 0, 0, 0, LENGTH, ICMPV6, 255];
    let ethernet = [&[0x33, 0x33, 0xff, a, b, c][..], &mac.0, &IPV6].concat();
    [&ethernet[..], &header, &from, &group, &message(checksum(&pseudo).to_be_bytes())].concat()
}

/// The MAC in an answer for this address.
fn mac_in_reply(frame: &[u8], ip: IpAddr) -> Option<MacAddr> {
    let mac_at = |at: usize| Some(MacAddr(*frame.get(at..)?.first_chunk()?));
    match ip {
        IpAddr::V4(ip) => {
            // An ARP frame has the operation at byte 20 (2 is a reply), the sender's MAC at 22, and its address at 28.
            let (kind, operation) = (frame.get(12..ETHERNET)?, frame.get(20..22)?);
            let is_reply = kind == ARP && operation == [0, 2] && frame.get(28..32)? == ip.octets();
            if is_reply { mac_at(22) } else { None }
        }
        IpAddr::V6(ip) => {
            const ADVERTISEMENT: u8 = 136;
            let (kind, target) = (frame.get(MESSAGE)?, frame.get(MESSAGE + 8..MESSAGE + 24)?);
            let is_reply =
                frame.get(12..ETHERNET)? == IPV6 && *kind == ADVERTISEMENT && target == ip.octets();
            let has_option = frame.get(MESSAGE + 24) == Some(&2);
            // Option 2 has the target's MAC. Without that option, the frame's source MAC (at byte 6) is taken.
            let mac_offset = if has_option { MESSAGE + 26 } else { 6 };
            if is_reply { mac_at(mac_offset) } else { None }
        }
    }
}

/// Accepts ARP frames, or ICMPv6.
fn reply_filter(is_ipv4: bool) -> Vec<Instruction> {
    const LOAD_HALF: u16 = 0x28;
    const LOAD_BYTE: u16 = 0x30;
    const IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    let kind = u16::from_be_bytes(if is_ipv4 { ARP } else { IPV6 });
    // The EtherType is at byte 12, IPv6's next header at byte 20. A mismatch jumps to the last instruction, which drops the frame.
    let (accept, reject) = ((RETURN, 0, 0, u32::MAX), (RETURN, 0, 0, 0));
    if is_ipv4 {
        return vec![(LOAD_HALF, 0, 0, 12), (IF_EQUAL, 0, 1, kind.into()), accept, reject];
    }
    vec![
        (LOAD_HALF, 0, 0, 12),
        (IF_EQUAL, 0, 3, kind.into()),
        (LOAD_BYTE, 0, 0, 20),
        (IF_EQUAL, 0, 1, ICMPV6.into()),
        accept,
        reject,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(frame: Vec<u8>, is_ipv4: bool) {
            let ip = if is_ipv4 { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
            let _ = mac_in_reply(&frame, ip);
        }
    }
}
