//! A DHCP server with a single lease (RFC 2131, options of RFC 2132 and 3442).
//!
//! The server announces no router. The lease can always be renewed, because the address belongs to the machine as
//! long as the machine is attached.

use super::Lease;
use super::frame::DatagramEnd;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};
use swarm_model::MacAddr;

const COOKIE: [u8; 4] = [0x63, 0x82, 0x53, 0x63];
/// The cookie follows the fixed fields of a message, and the options follow the cookie.
const COOKIE_START: usize = 236;
const OPTIONS_START: usize = COOKIE_START + COOKIE.len();
/// The client's UDP port.
const CLIENT: u16 = 68;
/// Older clients ignore shorter messages.
const MIN_BYTES: usize = 300;
/// Clients renew after half of this time. Changes of the configuration reach them within a day at the latest.
const LEASE_S: u32 = 86_400;

mod option {
    pub const MASK: u8 = 1;
    pub const NAME_SERVER: u8 = 6;
    pub const HOSTNAME: u8 = 12;
    pub const MTU: u8 = 26;
    pub const REQUESTED: u8 = 50;
    pub const LEASE_TIME: u8 = 51;
    pub const KIND: u8 = 53;
    pub const SERVER: u8 = 54;
    pub const ROUTES: u8 = 121;
    pub const END: u8 = 255;
}

mod kind {
    pub const DISCOVER: u8 = 1;
    pub const OFFER: u8 = 2;
    pub const REQUEST: u8 = 3;
    pub const ACK: u8 = 5;
    pub const NAK: u8 = 6;
}

/// The answer and its receiver. `None` if the message is not a request from this machine, or is for another server.
pub fn answer(request: &[u8], lease: &Lease) -> Option<(Vec<u8>, DatagramEnd)> {
    // The first bytes say: a request, Ethernet, addresses of 6 bytes. `chaddr` is at byte 28, and `ciaddr` at byte 12.
    let is_request = request.get(..3)? == [1, 1, 6] && request.get(COOKIE_START..OPTIONS_START)? == COOKIE;
    let from = MacAddr(request.get(28..34)?.try_into().ok()?);
    if !is_request || from != lease.mac {
        return None;
    }
    let current = address(request.get(12..16)?)?;
    let option = |code: u8| find(request.get(OPTIONS_START..)?, code);
    if option(option::SERVER).is_some_and(|server| server != lease.server.octets()) {
        return None;
    }
    let requested = option(option::REQUESTED).and_then(address).unwrap_or(current);
    let reply = match *option(option::KIND)?.first()? {
        kind::DISCOVER => kind::OFFER,
        kind::REQUEST if requested == lease.address.addr() => kind::ACK,
        kind::REQUEST => kind::NAK,
        _ => return None,
    };
    // A client without an address, or with one that it must give up, is reached only by broadcast.
    let is_broadcast = current.is_unspecified() || reply == kind::NAK;
    let (mac, ip) = if is_broadcast { (MacAddr([0xff; 6]), Ipv4Addr::BROADCAST) } else { (from, current) };
    Some((message(request, reply, lease)?, DatagramEnd { mac, socket: SocketAddrV4::new(ip, CLIENT) }))
}

fn address(bytes: &[u8]) -> Option<Ipv4Addr> {
    <[u8; 4]>::try_from(bytes).ok().map(Ipv4Addr::from)
}

/// Finds an option. Each consists of its code, its length and its value.
fn find(mut options: &[u8], wanted: u8) -> Option<&[u8]> {
    loop {
        match options {
            // Padding.
            [0, rest @ ..] => options = rest,
            [option::END, ..] | [] | [_] => return None,
            [code, length, rest @ ..] => {
                let (value, rest) = rest.split_at_checked(usize::from(*length))?;
                if *code == wanted {
                    return Some(value);
                }
                options = rest;
            }
        }
    }
}

fn message(request: &[u8], reply: u8, lease: &Lease) -> Option<Vec<u8>> {
    let offered = if reply == kind::NAK { Ipv4Addr::UNSPECIFIED } else { lease.address.addr() };
    // A reply, Ethernet, addresses of 6 bytes, no hops.
    let mut bytes = [2, 1, 6, 0].to_vec();
    // Transaction, seconds, flags, and the client's current address.
    bytes.extend_from_slice(request.get(4..16)?);
    bytes.extend_from_slice(&offered.octets());
    // No next server, then the relay, if any, and the client's hardware address.
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(request.get(24..44)?);
    bytes.resize(COOKIE_START, 0);
    bytes.extend_from_slice(&COOKIE);
    let mut put = |code: u8, value: &[u8]| {
        // A long option is split (RFC 3396).
        for part in value.chunks(u8::MAX.into()) {
            bytes.extend_from_slice(&[code, u8::try_from(part.len()).unwrap_or(u8::MAX)]);
            bytes.extend_from_slice(part);
        }
    };
    put(option::KIND, &[reply]);
    put(option::SERVER, &lease.server.octets());
    if reply != kind::NAK {
        put(option::LEASE_TIME, &LEASE_S.to_be_bytes());
        put(option::MASK, &lease.address.netmask().octets());
        put(option::NAME_SERVER, &lease.server.octets());
        put(option::MTU, &u16::try_from(lease.mtu).unwrap_or(u16::MAX).to_be_bytes());
        put(option::HOSTNAME, lease.hostname.as_bytes());
        if !lease.on_link.is_empty() {
            put(option::ROUTES, &routes(lease));
        }
    }
    bytes.push(option::END);
    let length = bytes.len().max(MIN_BYTES);
    bytes.resize(length, 0);
    Some(bytes)
}

/// Each route is a prefix length, the significant bytes of the network, and a gateway: 0.0.0.0 for a route on the
/// link.
fn routes(lease: &Lease) -> Vec<u8> {
    let encode = |net: &ipnet::Ipv4Net| {
        let significant = usize::from(net.prefix_len()).div_ceil(8);
        let mut route = [net.prefix_len()].to_vec();
        route.extend(net.network().octets().into_iter().take(significant));
        route.extend([0; 4]);
        route
    };
    ipnet::Ipv4Net::aggregate(&lease.on_link).iter().flat_map(encode).collect()
}
