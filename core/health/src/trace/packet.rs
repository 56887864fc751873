//! Recognizes the packets of a trace among all others: in the kernel by a socket filter, and exactly in
//! [`PacketPattern::recognise`].
//!
//! No packet is changed: a ping of the trace holds a random number, and a connection comes from a port that belongs to
//! the trace alone. Address translation may replace either address on the way, so an address that may change is not
//! compared.

use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use swarm_model::Protocol;

/// An instruction of a classic BPF program: the code, the numbers of instructions to skip if true and if false, and the
/// constant.
pub type Instruction = (u16, u8, u8, u32);

/// The values that distinguish the packets of one probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// Pings with this identifier and random number.
    Echo { id: u16, nonce: u64 },
    /// A connection from this port.
    Tcp { port: u16 },
    /// Datagrams from this port.
    Udp { port: u16 },
}

/// The packets of one probe, and the answers to them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PacketPattern {
    pub ipv4: bool,
    /// `None` if the address is translated on the way.
    pub from: Option<IpAddr>,
    pub to: Option<IpAddr>,
    pub flow: Flow,
}

/// A packet of the trace, with its addresses at the place where it was seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TracePacket {
    pub is_answer: bool,
    pub from: IpAddr,
    pub to: IpAddr,
}

/// The outer headers of a network's VXLAN packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Encapsulation {
    /// The IP version between the hosts.
    pub ipv4: bool,
    pub port: u16,
    pub vni: u32,
}

const ICMP: u8 = 1;
const TCP: u8 = Protocol::Tcp.number();
const UDP: u8 = Protocol::Udp.number();
const ICMPV6: u8 = 58;
/// Types of an echo request and its reply, by IP version.
const ECHO_V4: [u8; 2] = [8, 0];
const ECHO_V6: [u8; 2] = [128, 129];
const IPV4_BYTES: u32 = 20;
const IPV6_BYTES: u32 = 40;
/// UDP header, VXLAN header and inner Ethernet header.
const VXLAN_BYTES: u32 = 8 + 8 + 14;
/// Type, code, checksum, identifier and sequence number.
const ECHO_BYTES: usize = 8;
const ECHO_ID_OFFSET: u32 = 4;
const ECHO_SEQUENCE_OFFSET: usize = 6;
const NONCE_BYTES: usize = 8;

impl Flow {
    fn protocol(self, ipv4: bool) -> u8 {
        match self {
            Self::Echo { .. } if ipv4 => ICMP,
            Self::Echo { .. } => ICMPV6,
            Self::Tcp { .. } => TCP,
            Self::Udp { .. } => UDP,
        }
    }
}

impl PacketPattern {
    /// Reads a packet that begins with its IP header. `None` if it does not belong to the trace.
    pub fn recognise(&self, packet: &[u8]) -> Option<TracePacket> {
        let IpPacket { protocol, from, to, payload } =
            if self.ipv4 { split_ipv4(packet)? } else { split_ipv6(packet)? };
        if protocol != self.flow.protocol(self.ipv4) {
            return None;
        }
        let is_answer = match self.flow {
            Flow::Echo { id, nonce } => is_echo_reply(payload, self.ipv4, (id, nonce))?,
            // Requests come from the trace's port, so answers go to it.
            Flow::Tcp { port } | Flow::Udp { port } => is_to_port(payload, port)?,
        };
        // The pattern has the addresses of a request; in an answer they are swapped.
        let (sender, receiver) = if is_answer { (to, from) } else { (from, to) };
        let is_wanted = |wanted: Option<IpAddr>, found| wanted.is_none_or(|wanted| wanted == found);
        (is_wanted(self.from, sender) && is_wanted(self.to, receiver)).then_some(TracePacket {
            is_answer,
            from,
            to,
        })
    }

    /// Like [`PacketPattern::recognise`], for a packet inside a VXLAN packet.
    pub fn recognise_encapsulated(
        &self,
        packet: &[u8],
        encapsulation: &Encapsulation,
    ) -> Option<TracePacket> {
        self.recognise(packet.get(encapsulation.header_bytes() as usize..)?)
    }

    /// A filter for a packet socket whose packets begin with the IP header. It passes the packets of the trace and few
    /// others, and the kernel runs it before it copies anything. With an encapsulation, it looks into VXLAN packets.
    pub fn filter(&self, encapsulation: Option<&Encapsulation>) -> Vec<Instruction> {
        let mut program = Program::default();
        if let Some(encapsulation) = encapsulation {
            let udp = if encapsulation.ipv4 { IPV4_BYTES } else { IPV6_BYTES };
            program.header(0, encapsulation.ipv4, UDP);
            // The destination port, then the VNI: the upper 24 bits of the second word of the VXLAN header.
            program.equal(LOAD_HALF, udp + 2, encapsulation.port.into());
            program.equal(LOAD_WORD, udp + 12, encapsulation.vni << 8);
        }
        let at = encapsulation.map_or(0, Encapsulation::header_bytes);
        program.header(at, self.ipv4, self.flow.protocol(self.ipv4));
        let payload = at + if self.ipv4 { IPV4_BYTES } else { IPV6_BYTES };
        match self.flow {
            Flow::Echo { id, .. } => program.equal(LOAD_HALF, payload + ECHO_ID_OFFSET, id.into()),
            Flow::Tcp { port } | Flow::Udp { port } => program.port(payload, port.into()),
        }
        program.finish()
    }
}

impl Encapsulation {
    /// Bytes before the inner IP header.
    fn header_bytes(&self) -> u32 {
        VXLAN_BYTES + if self.ipv4 { IPV4_BYTES } else { IPV6_BYTES }
    }
}

struct IpPacket<'a> {
    protocol: u8,
    from: IpAddr,
    to: IpAddr,
    payload: &'a [u8],
}

/// The `N` bytes at this offset.
fn bytes_at<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// `None` for a later fragment, which has no ports.
fn split_ipv4(packet: &[u8]) -> Option<IpPacket<'_>> {
    let first = *packet.first()?;
    let version = first >> 4;
    let header_bytes = usize::from(first & 0xf) * 4;
    let fragment_offset = u16::from_be_bytes(bytes_at(packet, 6)?) & 0x1fff;
    if version != 4 || fragment_offset != 0 {
        return None;
    }
    Some(IpPacket {
        protocol: *packet.get(9)?,
        from: Ipv4Addr::from(bytes_at::<4>(packet, 12)?).into(),
        to: Ipv4Addr::from(bytes_at::<4>(packet, 16)?).into(),
        payload: packet.get(header_bytes..)?,
    })
}

fn split_ipv6(packet: &[u8]) -> Option<IpPacket<'_>> {
    let version = *packet.first()? >> 4;
    if version != 6 {
        return None;
    }
    Some(IpPacket {
        protocol: *packet.get(6)?,
        from: Ipv6Addr::from(bytes_at::<16>(packet, 8)?).into(),
        to: Ipv6Addr::from(bytes_at::<16>(packet, 24)?).into(),
        payload: packet.get(IPV6_BYTES as usize..)?,
    })
}

/// True for the reply, false for the request, `None` for another ping.
fn is_echo_reply(message: &[u8], ipv4: bool, (id, nonce): (u16, u64)) -> Option<bool> {
    let [request, reply] = if ipv4 { ECHO_V4 } else { ECHO_V6 };
    let kind = *message.first()?;
    let found_id = u16::from_be_bytes(bytes_at(message, ECHO_ID_OFFSET as usize)?);
    let found_nonce = u64::from_be_bytes(bytes_at(message, ECHO_BYTES)?);
    let is_echo = kind == request || kind == reply;
    (is_echo && found_id == id && found_nonce == nonce).then_some(kind == reply)
}

/// True if the segment or datagram goes to this port, false if it comes from there, `None` if neither.
fn is_to_port(payload: &[u8], port: u16) -> Option<bool> {
    let source = u16::from_be_bytes(bytes_at(payload, 0)?);
    let destination = u16::from_be_bytes(bytes_at(payload, 2)?);
    if source == port {
        Some(false)
    } else if destination == port {
        Some(true)
    } else {
        None
    }
}

/// An echo request of `bytes` bytes, not counting the IP header. For IPv6 the kernel fills in the checksum.
pub fn echo_request(ipv4: bool, (id, nonce): (u16, u64), sequence: u16, bytes: usize) -> Vec<u8> {
    let [kind, _] = if ipv4 { ECHO_V4 } else { ECHO_V6 };
    let mut message = Vec::with_capacity(bytes.max(ECHO_BYTES + NONCE_BYTES));
    message.extend([kind, 0, 0, 0]);
    message.extend(id.to_be_bytes());
    message.extend(sequence.to_be_bytes());
    message.extend(nonce.to_be_bytes());
    message.resize(message.len().max(bytes), 0);
    let sum = if ipv4 { checksum(&message) } else { 0 };
    // The checksum follows the type and the code.
    if let Some(field) = message.get_mut(2..4) {
        field.copy_from_slice(&sum.to_be_bytes());
    }
    message
}

/// The sequence number of an echo reply to [`echo_request`], and its size without the IP header. `packet` is what a raw
/// socket receives: for IPv4 with the IP header.
pub fn echo_reply(packet: &[u8], ipv4: bool, identity: (u16, u64)) -> Option<(u16, usize)> {
    let message = if ipv4 { split_ipv4(packet)?.payload } else { packet };
    let sequence = u16::from_be_bytes(bytes_at(message, ECHO_SEQUENCE_OFFSET)?);
    is_echo_reply(message, ipv4, identity)?.then_some((sequence, message.len()))
}

/// RFC 1071.
fn checksum(bytes: &[u8]) -> u16 {
    let word = |pair: &[u8]| match pair {
        [high, low] => u32::from(u16::from_be_bytes([*high, *low])),
        [high] => u32::from(*high) << 8,
        _ => 0,
    };
    let mut sum: u32 = bytes.chunks(2).map(word).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap_or_default()
}

const LOAD_WORD: u16 = 0x20;
const LOAD_HALF: u16 = 0x28;
const LOAD_BYTE: u16 = 0x30;
const AND: u16 = 0x54;
const IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;
/// Placeholder for the jump to the end, until the length of the program is known.
const TO_REJECT: u8 = u8::MAX;

/// A filter in which every condition must hold.
#[derive(Default)]
struct Program(Vec<Instruction>);

impl Program {
    fn equal(&mut self, load: u16, at: u32, value: u32) {
        self.0.extend([(load, 0, 0, at), (IF_EQUAL, 0, TO_REJECT, value)]);
    }

    /// An IP header without options at this offset, which is followed by a header of `protocol`.
    fn header(&mut self, at: u32, ipv4: bool, protocol: u8) {
        if ipv4 {
            // Version 4, and a header of five words.
            self.equal(LOAD_BYTE, at, 0x45);
        } else {
            // Version 6, in the upper four bits.
            self.0.extend([(LOAD_BYTE, 0, 0, at), (AND, 0, 0, 0xf0), (IF_EQUAL, 0, TO_REJECT, 0x60)]);
        }
        // The field `protocol` of IPv4, or `next header` of IPv6.
        self.equal(LOAD_BYTE, at + if ipv4 { 9 } else { 6 }, protocol.into());
    }

    /// Requires this port as the source or the destination. A matching source skips the two instructions that test the
    /// destination.
    fn port(&mut self, at: u32, port: u32) {
        self.0.extend([(LOAD_HALF, 0, 0, at), (IF_EQUAL, 2, 0, port)]);
        self.equal(LOAD_HALF, at + 2, port);
    }

    /// Appends the two final instructions, accept and refuse, and points the jumps of failed conditions at the second.
    fn finish(mut self) -> Vec<Instruction> {
        let reject_index = self.0.len() + 1;
        for (number, (_, _, jump_if_false, _)) in self.0.iter_mut().enumerate() {
            if *jump_if_false == TO_REJECT {
                // A jump counts from the next instruction.
                *jump_if_false = u8::try_from(reject_index - number - 1).unwrap_or(TO_REJECT);
            }
        }
        // A filter returns the number of bytes to keep.
        self.0.extend([(RETURN, 0, 0, 0xffff), (RETURN, 0, 0, 0)]);
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    /// Runs a filter as the kernel does. A load beyond the end refuses the packet.
    fn passes(program: &[Instruction], packet: &[u8]) -> bool {
        let (mut value, mut next) = (0u32, 0usize);
        loop {
            let (code, yes, no, constant) = program[next];
            let load = |size: usize| {
                let bytes = packet.get(constant as usize..constant as usize + size)?;
                Some(bytes.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte)))
            };
            next += 1;
            let loaded = match code {
                LOAD_WORD => load(4),
                LOAD_HALF => load(2),
                LOAD_BYTE => load(1),
                AND => Some(value & constant),
                IF_EQUAL => {
                    next += usize::from(if value == constant { yes } else { no });
                    continue;
                }
                RETURN => return constant != 0,
                other => panic!("unknown instruction {other:#x}"),
            };
            let Some(loaded) = loaded else { return false };
            value = loaded;
        }
    }

    fn ip(number: u8, ipv4: bool) -> IpAddr {
        if ipv4 {
            IpAddr::from([10, 0, 1, number])
        } else {
            IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, u16::from(number)])
        }
    }

    fn packet(from: IpAddr, to: IpAddr, protocol: u8, payload: &[u8]) -> Vec<u8> {
        let mut packet = match from {
            IpAddr::V4(_) => vec![0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, protocol, 0, 0],
            IpAddr::V6(_) => vec![0x60, 0, 0, 0, 0, 0, protocol, 64],
        };
        for address in [from, to] {
            match address {
                IpAddr::V4(v4) => packet.extend(v4.octets()),
                IpAddr::V6(v6) => packet.extend(v6.octets()),
            }
        }
        packet.extend(payload);
        packet
    }

    fn ports(from: u16, to: u16) -> Vec<u8> {
        [from.to_be_bytes(), to.to_be_bytes(), [0; 2], [0; 2]].concat()
    }

    fn encapsulated(inner: &[u8], encapsulation: &Encapsulation) -> Vec<u8> {
        let mut payload = ports(50_000, encapsulation.port);
        payload.extend([8, 0, 0, 0]);
        payload.extend((encapsulation.vni << 8).to_be_bytes());
        payload.extend([0; 14]);
        payload.extend(inner);
        packet(ip(101, encapsulation.ipv4), ip(102, encapsulation.ipv4), UDP, &payload)
    }

    fn pattern(ipv4: bool, flow: Flow) -> PacketPattern {
        PacketPattern { ipv4, from: Some(ip(2, ipv4)), to: Some(ip(3, ipv4)), flow }
    }

    #[test]
    fn pings_of_the_trace_are_recognized_in_both_directions() {
        for ipv4 in [true, false] {
            let (identity, protocol) = ((7, 99), if ipv4 { ICMP } else { ICMPV6 });
            let pattern = pattern(ipv4, Flow::Echo { id: 7, nonce: 99 });
            let request = echo_request(ipv4, identity, 5, 100);
            let mut reply = request.clone();
            reply[0] = if ipv4 { 0 } else { 129 };
            assert_eq!(request.len(), 100);
            let (there, back) = (
                packet(ip(2, ipv4), ip(3, ipv4), protocol, &request),
                packet(ip(3, ipv4), ip(2, ipv4), protocol, &reply),
            );
            assert_eq!(pattern.recognise(&there).map(|seen| seen.is_answer), Some(false));
            assert_eq!(
                pattern.recognise(&back).map(|seen| (seen.is_answer, seen.from)),
                Some((true, ip(3, ipv4)))
            );
            let received = if ipv4 { &back } else { &reply };
            assert_eq!(echo_reply(received, ipv4, identity), Some((5, 100)));
            assert_eq!(echo_reply(received, ipv4, (7, 98)), None, "another random number");
            for packet in [&there, &back] {
                assert!(passes(&pattern.filter(None), packet));
            }
            let other = packet(ip(2, ipv4), ip(3, ipv4), protocol, &echo_request(ipv4, (8, 99), 5, 100));
            assert!(pattern.recognise(&other).is_none() && !passes(&pattern.filter(None), &other));
        }
    }

    #[test]
    fn connections_are_recognized_by_their_source_port() {
        for ipv4 in [true, false] {
            let pattern = pattern(ipv4, Flow::Tcp { port: 40_000 });
            let segment = |from, to, payload: &[u8]| packet(ip(from, ipv4), ip(to, ipv4), TCP, payload);
            for (packet, expected) in [
                (segment(2, 3, &ports(40_000, 80)), Some(false)),
                (segment(3, 2, &ports(80, 40_000)), Some(true)),
                (segment(2, 3, &ports(40_001, 80)), None),
                (packet(ip(2, ipv4), ip(3, ipv4), UDP, &ports(40_000, 80)), None),
            ] {
                assert_eq!(pattern.recognise(&packet).map(|seen| seen.is_answer), expected);
                assert_eq!(passes(&pattern.filter(None), &packet), expected.is_some());
            }
            let elsewhere = segment(2, 9, &ports(40_000, 80));
            assert_eq!(pattern.recognise(&elsewhere), None, "another receiver");
            let translated = PacketPattern { to: None, ..pattern };
            assert_eq!(translated.recognise(&elsewhere).map(|seen| seen.to), Some(ip(9, ipv4)));
        }
    }

    #[test]
    fn filter_looks_into_vxlan_packets_of_the_network_only() {
        for (inner_ipv4, ipv4) in [(true, true), (true, false), (false, true), (false, false)] {
            let encapsulation = Encapsulation { ipv4, port: 4789, vni: 4097 };
            let pattern = pattern(inner_ipv4, Flow::Udp { port: 40_000 });
            let inner = packet(ip(2, inner_ipv4), ip(3, inner_ipv4), UDP, &ports(40_000, 53));
            let outer = encapsulated(&inner, &encapsulation);
            assert!(passes(&pattern.filter(Some(&encapsulation)), &outer));
            assert_eq!(
                pattern.recognise_encapsulated(&outer, &encapsulation).map(|seen| seen.is_answer),
                Some(false)
            );
            assert!(!passes(&pattern.filter(Some(&encapsulation)), &inner));
            let other_network = encapsulated(&inner, &Encapsulation { vni: 4098, ..encapsulation });
            assert!(!passes(&pattern.filter(Some(&encapsulation)), &other_network));
            let other_port = encapsulated(&inner, &Encapsulation { port: 4790, ..encapsulation });
            assert!(!passes(&pattern.filter(Some(&encapsulation)), &other_port));
        }
    }

    #[test]
    fn checksum_is_that_of_rfc_1071() {
        assert_eq!(checksum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7]), !0xddf2);
    }

    #[test]
    fn cut_off_packets_cause_no_panic() {
        let flows = [Flow::Echo { id: 7, nonce: 99 }, Flow::Tcp { port: 40_000 }];
        for (ipv4, flow) in [(true, flows[0]), (false, flows[0]), (true, flows[1]), (false, flows[1])] {
            let whole =
                packet(ip(2, ipv4), ip(3, ipv4), flow.protocol(ipv4), &echo_request(ipv4, (7, 99), 0, 0));
            for length in 0..whole.len() {
                let _ = pattern(ipv4, flow).recognise(&whole[..length]);
                let _ = echo_reply(&whole[..length], ipv4, (7, 99));
            }
        }
    }
}
