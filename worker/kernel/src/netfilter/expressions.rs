//! Writes the expressions of an nftables rule. The kernel evaluates them in order, and leaves the rule at the first comparison that fails.
//!
//! `nft --debug=netlink` prints the expressions that `nft` makes of a rule.

use super::transaction::SetRef;
use crate::netlink::uapi::*;
use crate::netlink::wire::Messages;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use swarm_model::Protocol;

/// `include/uapi/linux/netfilter/nf_tables.h`
mod nf {
    pub const EXPRESSION_NAME: u16 = 1;
    pub const EXPRESSION_DATA: u16 = 2;
    /// The first attribute of every expression that loads a value, and of `cmp` and `bitwise`.
    pub const REGISTER: u16 = 1;
    /// This attribute says which value `meta` or `ct` loads.
    pub const KEY: u16 = 2;
    pub const CT_DIRECTION: u16 = 3;
    pub const CT_STATE: u32 = 0;
    pub const CT_DESTINATION_PORT: u32 = 12;
    pub const ORIGINAL: u8 = 0;
    pub const PAYLOAD_BASE: u16 = 2;
    pub const PAYLOAD_OFFSET: u16 = 3;
    pub const PAYLOAD_LENGTH: u16 = 4;
    pub const PAYLOAD_FROM: u16 = 5;
    pub const PAYLOAD_CHECKSUM: u16 = 6;
    pub const PAYLOAD_CHECKSUM_OFFSET: u16 = 7;
    pub const INTERNET_CHECKSUM: u32 = 1;
    pub const NETWORK_HEADER: u32 = 1;
    pub const TRANSPORT_HEADER: u32 = 2;
    pub const COMPARE_HOW: u16 = 2;
    pub const COMPARE_DATA: u16 = 3;
    pub const EQUAL: u32 = 0;
    pub const NOT_EQUAL: u32 = 1;
    pub const BITWISE_TO: u16 = 2;
    pub const BITWISE_LENGTH: u16 = 3;
    pub const BITWISE_MASK: u16 = 4;
    pub const BITWISE_XOR: u16 = 5;
    pub const IMMEDIATE_DATA: u16 = 2;
    pub const LOOKUP_SET: u16 = 1;
    pub const LOOKUP_FROM: u16 = 2;
    pub const LOOKUP_TO: u16 = 3;
    pub const LOOKUP_SET_ID: u16 = 4;
    pub const NUMGEN_MODULUS: u16 = 2;
    pub const NUMGEN_TYPE: u16 = 3;
    pub const RANDOM: u32 = 1;
    pub const NAT_TYPE: u16 = 1;
    pub const NAT_FAMILY: u16 = 2;
    pub const NAT_ADDRESS_FROM: u16 = 3;
    pub const NAT_PORT_FROM: u16 = 5;
    pub const DNAT: u32 = 1;
    pub const OBJECT_TYPE: u16 = 1;
    pub const OBJECT_NAME: u16 = 2;
    pub const DATA_VERDICT: u16 = 2;
    pub const VERDICT_CODE: u16 = 1;
    pub const VERDICT_CHAIN: u16 = 2;
    pub const DROP: i32 = 0;
    pub const ACCEPT: i32 = 1;
    pub const GOTO: i32 = -4;
}

/// The registers: for the rule's verdict, for the value that was loaded last, and for the port of a translation.
const VERDICT: u32 = 0;
const VALUE: u32 = 1;
const PORT: u32 = 2;

/// A field of a packet's header.
#[derive(Clone, Copy)]
pub(super) struct Field {
    header: u32,
    offset: u32,
    length: u32,
}

impl Field {
    pub(super) const SOURCE: Self = Self { header: nf::NETWORK_HEADER, offset: 12, length: 4 };
    pub(super) const DESTINATION: Self = Self { header: nf::NETWORK_HEADER, offset: 16, length: 4 };
    pub(super) const DESTINATION_V6: Self = Self { header: nf::NETWORK_HEADER, offset: 24, length: 16 };
    pub(super) const SOURCE_PORT: Self = Self { header: nf::TRANSPORT_HEADER, offset: 0, length: 2 };
    pub(super) const DESTINATION_PORT: Self = Self { header: nf::TRANSPORT_HEADER, offset: 2, length: 2 };
    pub(super) const TCP_FLAGS: Self = Self { header: nf::TRANSPORT_HEADER, offset: 13, length: 1 };

    fn write(self, message: &mut Messages) {
        number(message, nf::PAYLOAD_BASE, self.header);
        number(message, nf::PAYLOAD_OFFSET, self.offset);
        number(message, nf::PAYLOAD_LENGTH, self.length);
    }
}

/// A key of a packet's metadata (`NFT_META_…`).
#[derive(Clone, Copy)]
pub(super) enum Meta {
    Mark = 3,
    InputInterface = 6,
    OutputInterface = 7,
    Family = 15,
    Protocol = 16,
}

/// A constant in a rule or in a map: a value or a verdict.
#[derive(Clone, Copy)]
pub(super) enum Data<'d> {
    Bytes(&'d [u8]),
    Address(Ipv4Addr),
    Accept,
    Drop,
    Goto(&'d str),
}

impl Data<'_> {
    pub(super) fn write(self, message: &mut Messages, attribute: u16) {
        let data = message.open(attribute);
        match self {
            Self::Bytes(bytes) => message.attr(NFTA_DATA_VALUE, bytes),
            Self::Address(ip) => message.attr(NFTA_DATA_VALUE, &ip.octets()),
            Self::Accept => verdict(message, nf::ACCEPT, None),
            Self::Drop => verdict(message, nf::DROP, None),
            Self::Goto(chain) => verdict(message, nf::GOTO, Some(chain)),
        }
        .close(data);
    }
}

fn verdict<'m>(message: &'m mut Messages, code: i32, chain: Option<&str>) -> &'m mut Messages {
    let verdict = message.open(nf::DATA_VERDICT);
    message.attr(nf::VERDICT_CODE, &code.to_be_bytes());
    if let Some(chain) = chain {
        message.attr_text(nf::VERDICT_CHAIN, chain);
    }
    message.close(verdict)
}

/// The expressions of one rule. Methods whose names begin with `load` set a value, which the following ones use.
#[derive(Default)]
pub(super) struct Expressions(Messages);

impl Expressions {
    pub(super) fn attributes(&self) -> &[u8] {
        self.0.bytes()
    }

    pub(super) fn load_field(&mut self, field: Field) -> &mut Self {
        self.add("payload", |m| field.write(number(m, nf::REGISTER, VALUE)))
    }

    pub(super) fn load_meta(&mut self, key: Meta) -> &mut Self {
        self.add("meta", |m| numbers(m, &[(nf::REGISTER, VALUE), (nf::KEY, key as u32)]))
    }

    /// Loads the packet's state in connection tracking, as one bit in host byte order.
    pub(super) fn load_flow_state(&mut self) -> &mut Self {
        self.add("ct", |m| numbers(m, &[(nf::REGISTER, VALUE), (nf::KEY, nf::CT_STATE)]))
    }

    /// Loads the flow's destination port before any translation.
    pub(super) fn load_original_port(&mut self) -> &mut Self {
        self.add("ct", |m| {
            numbers(m, &[(nf::REGISTER, VALUE), (nf::KEY, nf::CT_DESTINATION_PORT)]);
            m.attr_u8(nf::CT_DIRECTION, nf::ORIGINAL);
        })
    }

    pub(super) fn load_random_below(&mut self, limit: u32) -> &mut Self {
        let attributes = [(nf::REGISTER, VALUE), (nf::NUMGEN_MODULUS, limit), (nf::NUMGEN_TYPE, nf::RANDOM)];
        self.add("numgen", |m| numbers(m, &attributes))
    }

    pub(super) fn load_constant(&mut self, value: Data<'_>) -> &mut Self {
        self.immediate(VALUE, value)
    }

    /// Clears all other bits of the value.
    pub(super) fn mask(&mut self, mask: &[u8]) -> &mut Self {
        let length = u32::try_from(mask.len()).unwrap_or_default();
        self.add("bitwise", |m| {
            numbers(m, &[(nf::REGISTER, VALUE), (nf::BITWISE_TO, VALUE), (nf::BITWISE_LENGTH, length)]);
            Data::Bytes(mask).write(m, nf::BITWISE_MASK);
            Data::Bytes(&vec![0; mask.len()]).write(m, nf::BITWISE_XOR);
        })
    }

    /// Replaces the value by its entry in the map.
    pub(super) fn map_by(&mut self, map: SetRef<'_>) -> &mut Self {
        self.look_up(map, VALUE)
    }

    pub(super) fn require_protocol(&mut self, protocol: Protocol) -> &mut Self {
        self.load_meta(Meta::Protocol).require_equal(&[protocol.number()])
    }

    pub(super) fn require_equal(&mut self, bytes: &[u8]) -> &mut Self {
        self.compare(nf::EQUAL, bytes)
    }

    pub(super) fn require_other_than(&mut self, bytes: &[u8]) -> &mut Self {
        self.compare(nf::NOT_EQUAL, bytes)
    }

    /// Writes the value into a field of the UDP or TCP header, and corrects the checksum at this offset.
    pub(super) fn store_field(&mut self, field: Field, checksum_offset: u32) -> &mut Self {
        self.add("payload", |m| {
            field.write(number(m, nf::PAYLOAD_FROM, VALUE));
            number(m, nf::PAYLOAD_CHECKSUM, nf::INTERNET_CHECKSUM);
            number(m, nf::PAYLOAD_CHECKSUM_OFFSET, checksum_offset);
        })
    }

    pub(super) fn verdict(&mut self, verdict: Data<'_>) -> &mut Self {
        self.immediate(VERDICT, verdict)
    }

    /// The verdict is the value's entry in the map.
    pub(super) fn verdict_map(&mut self, map: SetRef<'_>) -> &mut Self {
        self.look_up(map, VERDICT)
    }

    /// Makes the value the flow's destination address.
    pub(super) fn dnat(&mut self) -> &mut Self {
        self.nat(NFT_FAMILY_IPV4, &[(nf::NAT_ADDRESS_FROM, VALUE)])
    }

    pub(super) fn dnat_to(&mut self, target: impl Into<SocketAddr>) -> &mut Self {
        let target: SocketAddr = target.into();
        let family = if target.is_ipv4() { NFT_FAMILY_IPV4 } else { NFT_FAMILY_IPV6 };
        match target.ip() {
            IpAddr::V4(ip) => self.load_constant(Data::Address(ip)),
            IpAddr::V6(ip) => self.load_constant(Data::Bytes(&ip.octets())),
        };
        self.immediate(PORT, Data::Bytes(&target.port().to_be_bytes()));
        self.nat(family, &[(nf::NAT_ADDRESS_FROM, VALUE), (nf::NAT_PORT_FROM, PORT)])
    }

    pub(super) fn set_timeouts(&mut self, object: &str) -> &mut Self {
        self.add("objref", |m| {
            number(m, nf::OBJECT_TYPE, NFT_OBJECT_TIMEOUTS).attr_text(nf::OBJECT_NAME, object);
        })
    }

    fn nat(&mut self, family: u8, registers: &[(u16, u32)]) -> &mut Self {
        self.add("nat", |m| {
            numbers(m, &[(nf::NAT_TYPE, nf::DNAT), (nf::NAT_FAMILY, family.into())]);
            numbers(m, registers);
        })
    }

    fn immediate(&mut self, register: u32, data: Data<'_>) -> &mut Self {
        self.add("immediate", |m| data.write(number(m, nf::REGISTER, register), nf::IMMEDIATE_DATA))
    }

    fn compare(&mut self, how: u32, bytes: &[u8]) -> &mut Self {
        self.add("cmp", |m| {
            numbers(m, &[(nf::REGISTER, VALUE), (nf::COMPARE_HOW, how)]);
            Data::Bytes(bytes).write(m, nf::COMPARE_DATA);
        })
    }

    fn look_up(&mut self, map: SetRef<'_>, to: u32) -> &mut Self {
        self.add("lookup", |m| {
            m.attr_text(nf::LOOKUP_SET, map.name);
            numbers(m, &[(nf::LOOKUP_SET_ID, map.id), (nf::LOOKUP_FROM, VALUE), (nf::LOOKUP_TO, to)]);
        })
    }

    fn add(&mut self, name: &str, fill: impl FnOnce(&mut Messages)) -> &mut Self {
        let element = self.0.open(NFTA_LIST_ELEM);
        let data = self.0.attr_text(nf::EXPRESSION_NAME, name).open(nf::EXPRESSION_DATA);
        fill(&mut self.0);
        self.0.close(data).close(element);
        self
    }
}

/// Adds a number; nftables expects network byte order.
pub(super) fn number(message: &mut Messages, attribute: u16, number: u32) -> &mut Messages {
    message.attr(attribute, &number.to_be_bytes())
}

fn numbers(message: &mut Messages, attributes: &[(u16, u32)]) {
    for (attribute, value) in attributes {
        number(message, *attribute, *value);
    }
}
