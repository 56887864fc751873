//! MAC addresses, and how an endpoint's MAC is derived from its IP address.

use crate::Id;
use alloc::string::{String, ToString};
use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A 48-bit Ethernet address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MacAddr(pub [u8; 6]);

/// The MAC address an endpoint gets unless another one is chosen: `02:42` and the four bytes of an IPv4 address (as Docker
/// does), or `02:43` and the last four bytes of an IPv6 address. Locally administered, unicast.
///
/// The MAC depends only on the address, so a neighbor entry stays right when the address moves to another host. An address has
/// another MAC if a user chose one (`--mac`), on a network with a policy, or if it is the IPv6 address beside an IPv4 one. Then each host announces a change
/// of the MAC to its sandboxes, by gratuitous ARP or an unsolicited neighbor advertisement.
pub fn mac_for_ip(ip: IpAddr) -> MacAddr {
    match ip {
        IpAddr::V4(v4) => {
            let [a, b, c, d] = v4.octets();
            MacAddr([0x02, 0x42, a, b, c, d])
        }
        IpAddr::V6(v6) => {
            let [.., a, b, c, d] = v6.octets();
            MacAddr([0x02, 0x43, a, b, c, d])
        }
    }
}

/// A MAC address that only the node or endpoint with this ID gets: 46 bits of a hash (FNV-1a) of the ID, locally administered, unicast.
pub fn mac_for_id<K>(id: Id<K>) -> MacAddr {
    let hash = id.as_str().bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let [_, _, first, rest @ ..] = hash.to_be_bytes();
    let [b, c, d, e, f] = rest;
    MacAddr([first & 0xfc | 0x02, b, c, d, e, f])
}

impl MacAddr {
    /// True for an address that one interface may have: neither multicast nor all zero.
    pub fn is_unicast(&self) -> bool {
        self.0[0] & 1 == 0 && self.0 != [0; 6]
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{given:?} is not a MAC address: expected six hexadecimal bytes as in 02:42:0a:00:00:05")]
pub struct ParseMacError {
    pub given: String,
}

impl FromStr for MacAddr {
    type Err = ParseMacError;

    /// Accepts colons, or dashes as Windows prints them.
    fn from_str(given: &str) -> Result<Self, ParseMacError> {
        let wrong = || ParseMacError { given: given.chars().take(64).collect() };
        let mut bytes = [0u8; 6];
        let mut parts = given.trim().split([':', '-']);
        let is_byte = |part: &&str| part.len() == 2 && part.bytes().all(|c| c.is_ascii_hexdigit());
        for byte in &mut bytes {
            let part = parts.next().filter(is_byte).ok_or_else(wrong)?;
            *byte = u8::from_str_radix(part, 16).map_err(|_| wrong())?;
        }
        match parts.next() {
            None => Ok(Self(bytes)),
            Some(_) => Err(wrong()),
        }
    }
}

impl fmt::Display for MacAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}
impl fmt::Debug for MacAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
impl Serialize for MacAddr {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&self.to_string())
    }
}
impl<'de> Deserialize<'de> for MacAddr {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(|e: ParseMacError| de::Error::custom(e.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_have_different_unicast_macs() {
        let macs: alloc::collections::BTreeSet<MacAddr> =
            (0..=255).map(|n| mac_for_id(crate::NodeId::from_random([n; 16]))).collect();
        assert_eq!(macs.len(), 256);
        assert!(macs.iter().all(|mac| mac.is_unicast() && mac.0[0] & 2 != 0), "{macs:?}");
    }

    #[test]
    fn a_mac_address_is_read_with_colons_or_dashes() {
        for given in ["02:42:0a:00:00:05", "02-42-0A-00-00-05", " 02:42:0A:00:00:05\n"] {
            assert_eq!(given.parse(), Ok(MacAddr([2, 0x42, 10, 0, 0, 5])), "{given}");
        }
        for bad in ["", "02:42", "02:42:0a:00:00:5", "02:42:0a:00:00:+5", "02:42:0a:00:00:05:06"] {
            assert!(bad.parse::<MacAddr>().is_err(), "{bad:?} was accepted");
        }
    }
}
