//! The messages in gossip frames, and how they are encoded.
//!
//! These are SWIM's messages, each with member updates and accusations, the heartbeat, and the two messages of a
//! push-pull exchange. The sender is not in the message but in the frame. The length of the frame bounds every length
//! here, and bytes left over at the end are an error.
//!
//! Two numbers order the updates about a member. `run` is the number of the member's run. A new run begins when the member's
//! daemon starts, and when the member learns that it was declared dead or that a copy of it has gossiped.
//! `incarnation` is SWIM's counter within one run: the member raises it to refute a suspicion.

use crate::frame::Number;
use alloc::vec::Vec;

/// One run of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberRun {
    pub number: Number,
    pub run: u32,
}

/// The state of a member in the opinion of the one that sends the update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SwimState {
    Alive,
    Suspect,
    Down,
}

/// An update about one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Update {
    pub member: MemberRun,
    /// Raised only by the member itself, when it refutes a suspicion.
    pub incarnation: u16,
    pub state: SwimState,
}

/// `accuser` probed `target` itself and got no response. Each further accuser shortens the time until `target` is
/// declared dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Accusation {
    pub target: MemberRun,
    pub incarnation: u16,
    pub accuser: Number,
}

/// A hash of all that a member knows of all members, itself included. Two members with the same knowledge have the same
/// digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    pub members: u32,
    pub hash: u64,
}

/// The first ten are SWIM's messages. Their names are those of foca, which describes them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    Ping(u8),
    Ack(u8),
    PingReq {
        target: MemberRun,
        probe: u8,
    },
    IndirectPing {
        origin: MemberRun,
        probe: u8,
    },
    IndirectAck {
        target: MemberRun,
        probe: u8,
    },
    ForwardedAck {
        origin: MemberRun,
        probe: u8,
    },
    Announce,
    Feed,
    Gossip,
    /// Tells the receiver that the sender considers it dead, in the receiver's run with this number.
    TurnUndead(u32),
    /// Begins an exchange over a stream. Both sides send their digest. If the digests differ, `AllKnown` follows.
    Digest(Digest),
    /// On a stream: all that the sender knows of other members, in `updates`.
    AllKnown,
    /// A heartbeat of a member whose failure should be noticed soon. The next one follows half a second later.
    Heartbeat,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    pub kind: Kind,
    /// The sender's current run. `incarnation` is the sender's too.
    pub run: u32,
    pub incarnation: u16,
    pub updates: Vec<Update>,
    pub accusations: Vec<Accusation>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a gossip message")]
pub struct Malformed;

/// The encoded size of an [`Update`].
pub const UPDATE_BYTES: usize = 23;
/// The encoded size of an [`Accusation`].
pub const ACCUSATION_BYTES: usize = 38;
/// The maximum size of a message without updates and accusations: kind, run, incarnation, probe and member, two counts.
pub const MAX_FIXED_BYTES: usize = 1 + 4 + 2 + 21 + 2 + 1;

impl Message {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(MAX_FIXED_BYTES + UPDATE_BYTES * self.updates.len());
        out.push(self.kind.code());
        out.extend(self.run.to_be_bytes());
        out.extend(self.incarnation.to_be_bytes());
        self.kind.encode(&mut out);
        // If there are more items than the count can express, the message does not fit into a frame either.
        let update_count = u16::try_from(self.updates.len()).unwrap_or(u16::MAX);
        out.extend(update_count.to_be_bytes());
        self.updates.iter().take(update_count.into()).for_each(|update| update.encode(&mut out));
        let accusation_count = u8::try_from(self.accusations.len()).unwrap_or(u8::MAX);
        out.push(accusation_count);
        self.accusations
            .iter()
            .take(accusation_count.into())
            .for_each(|accusation| accusation.encode(&mut out));
        out
    }

    /// # Errors
    /// The bytes are not exactly one message.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut rest = Reader(bytes);
        let code = rest.byte()?;
        let (run, incarnation) = (rest.u32()?, rest.u16()?);
        let kind = Kind::decode(code, &mut rest)?;
        let update_count = rest.u16()?;
        let updates = rest.list(update_count.into(), UPDATE_BYTES, Reader::update)?;
        let accusation_count = rest.byte()?;
        let accusations = rest.list(accusation_count.into(), ACCUSATION_BYTES, Reader::accusation)?;
        if rest.0.is_empty() {
            Ok(Self { kind, run, incarnation, updates, accusations })
        } else {
            Err(Malformed)
        }
    }
}

impl Kind {
    fn code(&self) -> u8 {
        match self {
            Self::Ping(_) => 1,
            Self::Ack(_) => 2,
            Self::PingReq { .. } => 3,
            Self::IndirectPing { .. } => 4,
            Self::IndirectAck { .. } => 5,
            Self::ForwardedAck { .. } => 6,
            Self::Announce => 7,
            Self::Feed => 8,
            Self::Gossip => 9,
            Self::TurnUndead(_) => 10,
            Self::Digest(_) => 11,
            Self::AllKnown => 12,
            Self::Heartbeat => 13,
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Ping(probe) | Self::Ack(probe) => out.push(*probe),
            Self::PingReq { target: member, probe }
            | Self::IndirectPing { origin: member, probe }
            | Self::IndirectAck { target: member, probe }
            | Self::ForwardedAck { origin: member, probe } => {
                out.push(*probe);
                member.encode(out);
            }
            Self::TurnUndead(run) => out.extend(run.to_be_bytes()),
            Self::Announce | Self::Feed | Self::Gossip | Self::AllKnown | Self::Heartbeat => {}
            Self::Digest(digest) => {
                out.extend(digest.members.to_be_bytes());
                out.extend(digest.hash.to_be_bytes());
            }
        }
    }

    fn decode(code: u8, rest: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match code {
            1 => Self::Ping(rest.byte()?),
            2 => Self::Ack(rest.byte()?),
            3..=6 => {
                let (probe, member) = (rest.byte()?, rest.member_run()?);
                match code {
                    3 => Self::PingReq { target: member, probe },
                    4 => Self::IndirectPing { origin: member, probe },
                    5 => Self::IndirectAck { target: member, probe },
                    _ => Self::ForwardedAck { origin: member, probe },
                }
            }
            7 => Self::Announce,
            8 => Self::Feed,
            9 => Self::Gossip,
            10 => Self::TurnUndead(rest.u32()?),
            11 => Self::Digest(Digest { members: rest.u32()?, hash: rest.u64()? }),
            12 => Self::AllKnown,
            13 => Self::Heartbeat,
            _ => return Err(Malformed),
        })
    }
}

impl MemberRun {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.number.0);
        out.extend(self.run.to_be_bytes());
    }
}

impl Update {
    fn encode(&self, out: &mut Vec<u8>) {
        self.member.encode(out);
        out.extend(self.incarnation.to_be_bytes());
        out.push(match self.state {
            SwimState::Alive => 0,
            SwimState::Suspect => 1,
            SwimState::Down => 2,
        });
    }
}

impl Accusation {
    fn encode(&self, out: &mut Vec<u8>) {
        self.target.encode(out);
        out.extend(self.incarnation.to_be_bytes());
        out.extend(self.accuser.0);
    }
}

/// The bytes that are still to be decoded.
struct Reader<'b>(&'b [u8]);

impl Reader<'_> {
    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (chunk, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*chunk)
    }

    fn byte(&mut self) -> Result<u8, Malformed> {
        self.chunk().map(|[byte]| byte)
    }

    fn u16(&mut self) -> Result<u16, Malformed> {
        self.chunk().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, Malformed> {
        self.chunk().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Result<u64, Malformed> {
        self.chunk().map(u64::from_be_bytes)
    }

    fn member_run(&mut self) -> Result<MemberRun, Malformed> {
        Ok(MemberRun { number: Number(self.chunk()?), run: self.u32()? })
    }

    fn update(&mut self) -> Result<Update, Malformed> {
        let (member, incarnation) = (self.member_run()?, self.u16()?);
        let state = match self.byte()? {
            0 => SwimState::Alive,
            1 => SwimState::Suspect,
            2 => SwimState::Down,
            _ => return Err(Malformed),
        };
        Ok(Update { member, incarnation, state })
    }

    fn accusation(&mut self) -> Result<Accusation, Malformed> {
        let (target, incarnation) = (self.member_run()?, self.u16()?);
        Ok(Accusation { target, incarnation, accuser: Number(self.chunk()?) })
    }

    /// A count larger than the remaining bytes allow is rejected before any memory is reserved for it.
    fn list<T>(
        &mut self,
        count: usize,
        item_bytes: usize,
        read: fn(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        if count.saturating_mul(item_bytes) > self.0.len() {
            return Err(Malformed);
        }
        (0..count).map(|_| read(self)).collect()
    }
}
