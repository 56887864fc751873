//! The frames with which nodes check the data path between them.
//!
//! After the Ethernet header come ten bytes: version, kind, number of the probe (4), turn, unanswered turns, and the
//! size that arrived (2). Numbers are big endian. Any bytes may follow, so that a hello can have every size.

use alloc::vec::Vec;
use swarm_model::MacAddr;

/// IEEE 802 reserves this EtherType for experiments.
pub const ETHERTYPE: u16 = 0x88b5;
pub const ETHERNET_HEADER: usize = 14;
/// The size of the smallest frame, without its Ethernet header.
pub const SMALL: u16 = 10;

/// Frames of other versions are ignored.
const VERSION: u8 = 1;
const HELLO: u8 = 1;
const ANSWER: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Every node answers the hellos of nodes that it knows.
    Hello,
    /// `arrived` is the size of the hello, without its Ethernet header.
    Answer { arrived: u16 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message {
    pub kind: Kind,
    /// A random number for each probe. The answers repeat it.
    pub probe: u32,
    /// Counts the turns of a probe. Hellos of different sizes are sent in one turn. The answers repeat it.
    pub turn: u8,
    /// In a hello: how many turns of this probe have got no answer so far. In an answer: how many hellos with this probe's
    /// number have arrived; 0 if unknown. Older releases repeat the number of the hello.
    pub unanswered: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Frame {
    pub to: MacAddr,
    pub from: MacAddr,
    pub message: Message,
    /// Bytes after the Ethernet header.
    pub size: u16,
}

impl Frame {
    pub fn encode(&self) -> Vec<u8> {
        let Message { kind, probe, turn, unanswered } = self.message;
        let (kind, arrived) = match kind {
            Kind::Hello => (HELLO, 0),
            Kind::Answer { arrived } => (ANSWER, arrived),
        };
        let size = usize::from(self.size.max(SMALL));
        let mut bytes = Vec::with_capacity(ETHERNET_HEADER + size);
        bytes.extend(self.to.0);
        bytes.extend(self.from.0);
        bytes.extend(ETHERTYPE.to_be_bytes());
        bytes.extend([VERSION, kind]);
        bytes.extend(probe.to_be_bytes());
        bytes.extend([turn, unanswered]);
        bytes.extend(arrived.to_be_bytes());
        bytes.resize(ETHERNET_HEADER + size, 0);
        bytes
    }

    /// `None` if the bytes are not a frame of this version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (to, rest) = bytes.split_first_chunk()?;
        let (from, rest) = rest.split_first_chunk()?;
        let (ethertype, body) = rest.split_first_chunk()?;
        let ([version, kind], rest) = body.split_first_chunk()?;
        let (probe, rest) = rest.split_first_chunk()?;
        let ([turn, unanswered], rest) = rest.split_first_chunk()?;
        let (arrived, _) = rest.split_first_chunk()?;
        if u16::from_be_bytes(*ethertype) != ETHERTYPE || *version != VERSION {
            return None;
        }
        let kind = match *kind {
            HELLO => Kind::Hello,
            ANSWER => Kind::Answer { arrived: u16::from_be_bytes(*arrived) },
            _ => return None,
        };
        let message =
            Message { kind, probe: u32::from_be_bytes(*probe), turn: *turn, unanswered: *unanswered };
        let size = u16::try_from(body.len()).unwrap_or(u16::MAX);
        Some(Self { to: MacAddr(*to), from: MacAddr(*from), message, size })
    }
}
