//! Reads and writes Ethernet frames that contain ARP, or UDP over IPv4.

use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};
use swarm_model::{MacAddr, Protocol};

const ETHERNET: usize = 14;
const IPV4: [u8; 2] = [8, 0];
const ARP: [u8; 2] = [8, 6];
const UDP: u8 = Protocol::Udp.number();
/// The bytes of the IPv4 and UDP headers.
const HEADERS: usize = 28;

/// One end of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DatagramEnd {
    pub mac: MacAddr,
    pub socket: SocketAddrV4,
}

/// An address in an ARP message, with the MAC that has it.
#[derive(Clone, Copy)]
pub struct ArpAddress {
    pub mac: MacAddr,
    pub ip: Ipv4Addr,
}

/// The addresses of a datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatagramAddresses {
    pub from: DatagramEnd,
    pub to: DatagramEnd,
}

pub enum Frame<'a> {
    ArpRequest { target: Ipv4Addr, sender: ArpAddress },
    Datagram { addresses: DatagramAddresses, payload: &'a [u8] },
}

pub fn read(bytes: &[u8]) -> Option<Frame<'_>> {
    let (to, from) = (mac(bytes, 0)?, mac(bytes, 6)?);
    let body = bytes.get(ETHERNET..)?;
    match array::<2>(bytes, 12)? {
        // A request for Ethernet and IPv4.
        ARP if array(body, 0)? == [0, 1, 8, 0, 6, 4, 0, 1] => Some(Frame::ArpRequest {
            target: ip(body, 24)?,
            sender: ArpAddress { mac: mac(body, 8)?, ip: ip(body, 14)? },
        }),
        IPV4 => {
            // The IPv4 header has its length in words in byte 0, flags and fragment offset at byte 6, the protocol at 9, and
            // the addresses at 12 and 16.
            let header = usize::from(*body.first()? & 0x0f) * 4;
            // A fragment has the flag "more fragments" or an offset.
            let is_unfragmented = u16::from_be_bytes(array(body, 6)?) & 0x3fff == 0;
            let is_udp = header >= 20 && body.get(9) == Some(&UDP);
            if !(is_unfragmented && is_udp) {
                return None;
            }
            let udp = body.get(header..)?;
            let udp_field = |at: usize| array(udp, at).map(u16::from_be_bytes);
            let length = usize::from(udp_field(4)?);
            let addresses = DatagramAddresses {
                from: DatagramEnd { mac: from, socket: SocketAddrV4::new(ip(body, 12)?, udp_field(0)?) },
                to: DatagramEnd { mac: to, socket: SocketAddrV4::new(ip(body, 16)?, udp_field(2)?) },
            };
            Some(Frame::Datagram { addresses, payload: udp.get(8..length)? })
        }
        _ => None,
    }
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

fn mac(bytes: &[u8], at: usize) -> Option<MacAddr> {
    array(bytes, at).map(MacAddr)
}

fn ip(bytes: &[u8], at: usize) -> Option<Ipv4Addr> {
    array::<4>(bytes, at).map(Ipv4Addr::from)
}

/// The ARP reply that says which MAC has the address in `own`.
pub fn arp_reply(own: ArpAddress, requester: ArpAddress) -> Vec<u8> {
    let mut frame = begin(requester.mac, own.mac, ARP);
    frame.extend_from_slice(&[0, 1, 8, 0, 6, 4, 0, 2]);
    for ArpAddress { mac, ip } in [own, requester] {
        frame.extend_from_slice(&mac.0);
        frame.extend_from_slice(&ip.octets());
    }
    frame
}

fn begin(to: MacAddr, from: MacAddr, kind: [u8; 2]) -> Vec<u8> {
    [&to.0[..], &from.0, &kind].concat()
}

/// One datagram, split into fragments if `mtu` requires it.
pub fn datagram(addresses: &DatagramAddresses, payload: &[u8], mtu: u32) -> Vec<Vec<u8>> {
    let length = u16::try_from(payload.len() + 8).unwrap_or(u16::MAX);
    let mut udp = Vec::with_capacity(payload.len() + 8);
    for field in [addresses.from.socket.port(), addresses.to.socket.port(), length, 0] {
        udp.extend_from_slice(&field.to_be_bytes());
    }
    udp.extend_from_slice(payload);
    // Fragment offsets count in units of eight bytes.
    let fragment_bytes = (usize::try_from(mtu).unwrap_or_default().max(HEADERS + 8) - 20) & !7;
    let last = udp.len().saturating_sub(1) / fragment_bytes;
    // All fragments of a datagram have the same identification. It is made from the content, so two datagrams sent at
    // the same time usually differ.
    let identification = payload.iter().fold(length, |sum, byte| sum.rotate_left(5) ^ u16::from(*byte));
    let fragments = udp.chunks(fragment_bytes).enumerate().map(|(number, part)| {
        let offset = u16::try_from(number * fragment_bytes / 8).unwrap_or_default();
        let more_fragments = if number < last { 0x2000 } else { 0 };
        packet(addresses, identification, offset | more_fragments, part)
    });
    fragments.collect()
}

fn packet(addresses: &DatagramAddresses, identification: u16, offset: u16, part: &[u8]) -> Vec<u8> {
    let length = u16::try_from(part.len() + 20).unwrap_or(u16::MAX);
    let ([a, b], [c, d], [e, f]) = (length.to_be_bytes(), identification.to_be_bytes(), offset.to_be_bytes());
    // An IPv4 header without options, with a TTL of 64. The checksum at byte 10 is filled in below.
    let mut header = [0x45, 0, a, b, c, d, e, f, 64, UDP, 0, 0].to_vec();
    header.extend_from_slice(&addresses.from.socket.ip().octets());
    header.extend_from_slice(&addresses.to.socket.ip().octets());
    let sum = checksum(&header).to_be_bytes();
    header.iter_mut().skip(10).zip(sum).for_each(|(to, from)| *to = from);
    [&begin(addresses.to.mac, addresses.from.mac, IPV4)[..], &header, part].concat()
}

/// The Internet checksum (RFC 1071).
pub(crate) fn checksum(header: &[u8]) -> u16 {
    let words =
        header.chunks(2).map(|pair| pair.iter().fold(0u32, |word, byte| (word << 8) | u32::from(*byte)));
    let sum: u32 = words.sum();
    let folded = (sum & 0xffff) + (sum >> 16);
    !u16::try_from((folded & 0xffff) + (folded >> 16)).unwrap_or_default()
}
