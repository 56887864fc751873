//! How foca identifies members, and the format of its packets inside this process.
//!
//! These packets never leave the process. Each message that is sent is built anew in `message`, because foca's own
//! header would let a sender claim any identity.

use crate::message::Malformed;
use crate::roster::Slot;
use alloc::vec::Vec;
use bytes::{Buf, BufMut};
use foca::{Codec, Header, Identity, Member, Message, State};

/// foca's identity of a member: its slot in the roster, and its run, which rises with each restart. The identity is
/// small, so that foca needs only 12 bytes for each member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemberId {
    pub slot: Slot,
    pub run: u32,
}

/// The run of a member that is known only from the roster. Every real run is later.
pub(crate) const UNKNOWN_RUN: u32 = 0;

impl Identity for MemberId {
    type Addr = Slot;

    /// A member that learns that it was declared dead begins a new run.
    fn renew(&self) -> Option<Self> {
        Some(Self { run: self.run.checked_add(1)?, ..*self })
    }

    fn addr(&self) -> Slot {
        self.slot
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        self.run > other.run
    }
}

/// The maximum size of a foca packet. The message made from it has a longer header, which names members by their node
/// numbers instead of their slots. It must still fit into a datagram.
pub(crate) const MAX_FOCA_PACKET: usize = 1000;
/// Padding. It makes an update as long in foca's packet as in the message that is sent, so foca puts no more updates
/// into a packet than fit into a datagram.
const PAD: [u8; 12] = [0; 12];
/// The longest header: sender (8 bytes), incarnation (2), receiver (8), and a message about an indirect probe (10).
const MAX_HEADER_BYTES: usize = 28;
/// An update without its padding: identity (8 bytes), incarnation (2) and state (1).
const MEMBER_BYTES: usize = 11;

#[derive(Debug, Default)]
pub(crate) struct FocaCodec;

impl Codec<MemberId> for FocaCodec {
    type Error = Malformed;

    fn encode_header(&mut self, header: &Header<MemberId>, mut buf: impl BufMut) -> Result<(), Malformed> {
        if buf.remaining_mut() < MAX_HEADER_BYTES {
            return Err(Malformed);
        }
        put_id(&header.src, &mut buf);
        buf.put_u16(header.src_incarnation);
        put_id(&header.dst, &mut buf);
        // The first byte says which message follows. `get_message` reads the same codes.
        match &header.message {
            Message::Ping(probe) => buf.put_slice(&[1, *probe]),
            Message::Ack(probe) => buf.put_slice(&[2, *probe]),
            Message::PingReq { target: id, probe_number } => put_relay(3, *probe_number, id, &mut buf),
            Message::IndirectPing { origin: id, probe_number } => put_relay(4, *probe_number, id, &mut buf),
            Message::IndirectAck { target: id, probe_number } => put_relay(5, *probe_number, id, &mut buf),
            Message::ForwardedAck { origin: id, probe_number } => put_relay(6, *probe_number, id, &mut buf),
            Message::Announce => buf.put_u8(7),
            Message::Feed => buf.put_u8(8),
            Message::Gossip | Message::Broadcast => buf.put_u8(9),
            Message::TurnUndead => buf.put_u8(10),
        }
        Ok(())
    }

    fn decode_header(&mut self, mut buf: impl Buf) -> Result<Header<MemberId>, Malformed> {
        let src = get_id(&mut buf)?;
        let src_incarnation = buf.try_get_u16().map_err(|_| Malformed)?;
        let dst = get_id(&mut buf)?;
        let message = get_message(&mut buf)?;
        Ok(Header { src, src_incarnation, dst, message })
    }

    fn encode_member(&mut self, member: &Member<MemberId>, mut buf: impl BufMut) -> Result<(), Malformed> {
        if buf.remaining_mut() < MEMBER_BYTES + PAD.len() {
            return Err(Malformed);
        }
        put_id(member.id(), &mut buf);
        buf.put_u16(member.incarnation());
        buf.put_u8(match member.state() {
            State::Alive => 0,
            State::Suspect => 1,
            State::Down => 2,
        });
        buf.put_slice(&PAD);
        Ok(())
    }

    fn decode_member(&mut self, mut buf: impl Buf) -> Result<Member<MemberId>, Malformed> {
        let id = get_id(&mut buf)?;
        let incarnation = buf.try_get_u16().map_err(|_| Malformed)?;
        let state = match buf.try_get_u8().map_err(|_| Malformed)? {
            0 => State::Alive,
            1 => State::Suspect,
            _ => State::Down,
        };
        if buf.remaining() < PAD.len() {
            return Err(Malformed);
        }
        buf.advance(PAD.len());
        Ok(Member::new(id, incarnation, state))
    }
}

fn put_id(id: &MemberId, buf: &mut impl BufMut) {
    buf.put_u32(id.slot);
    buf.put_u32(id.run);
}

fn put_relay(code: u8, probe: u8, id: &MemberId, buf: &mut impl BufMut) {
    buf.put_slice(&[code, probe]);
    put_id(id, buf);
}

fn get_id(buf: &mut impl Buf) -> Result<MemberId, Malformed> {
    let slot = buf.try_get_u32().map_err(|_| Malformed)?;
    let run = buf.try_get_u32().map_err(|_| Malformed)?;
    Ok(MemberId { slot, run })
}

fn get_message(buf: &mut impl Buf) -> Result<Message<MemberId>, Malformed> {
    let code = buf.try_get_u8().map_err(|_| Malformed)?;
    Ok(match code {
        1 => Message::Ping(buf.try_get_u8().map_err(|_| Malformed)?),
        2 => Message::Ack(buf.try_get_u8().map_err(|_| Malformed)?),
        3..=6 => {
            let probe_number = buf.try_get_u8().map_err(|_| Malformed)?;
            let id = get_id(buf)?;
            match code {
                3 => Message::PingReq { target: id, probe_number },
                4 => Message::IndirectPing { origin: id, probe_number },
                5 => Message::IndirectAck { target: id, probe_number },
                _ => Message::ForwardedAck { origin: id, probe_number },
            }
        }
        7 => Message::Announce,
        8 => Message::Feed,
        9 => Message::Gossip,
        10 => Message::TurnUndead,
        _ => return Err(Malformed),
    })
}

/// Decodes one of foca's packets.
pub(crate) fn decode_packet(
    mut packet: &[u8],
) -> Result<(Header<MemberId>, Vec<Member<MemberId>>), Malformed> {
    let header = FocaCodec.decode_header(&mut packet)?;
    // A packet without updates may end after its header, without the two bytes of their count.
    let count = if packet.len() < 2 { 0 } else { packet.get_u16() };
    let members = (0..count).map(|_| FocaCodec.decode_member(&mut packet)).collect::<Result<_, _>>()?;
    Ok((header, members))
}

/// Encodes a packet for foca.
pub(crate) fn encode_packet(
    header: &Header<MemberId>,
    members: &[Member<MemberId>],
) -> Result<Vec<u8>, Malformed> {
    let mut packet = Vec::new();
    FocaCodec.encode_header(header, &mut packet)?;
    // foca accepts no updates in an announcement.
    if header.message != Message::Announce && !members.is_empty() {
        packet.put_u16(u16::try_from(members.len()).map_err(|_| Malformed)?);
        members.iter().try_for_each(|member| FocaCodec.encode_member(member, &mut packet))?;
    }
    Ok(packet)
}
