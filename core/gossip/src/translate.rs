//! Translates between foca's types, in which a member is a slot, and the types that are sent, in which a member is a
//! node number.

use crate::foca_codec::MemberId;
use crate::message::{Kind, MemberRun, SwimState, Update};
use crate::roster_view::RosterView;
use foca::{Message as FocaMessage, State};

impl RosterView {
    pub(crate) fn member_id(&self, member_run: &MemberRun) -> Option<MemberId> {
        self.slot(&member_run.number).map(|slot| MemberId { slot, run: member_run.run })
    }

    pub(crate) fn wire_member(&self, id: &MemberId) -> Option<MemberRun> {
        self.member(id.slot).map(|member| MemberRun { number: member.number, run: id.run })
    }

    /// `None` if the member is not on the roster (yet).
    pub(crate) fn foca_member(&self, update: &Update) -> Option<foca::Member<MemberId>> {
        let state = match update.state {
            SwimState::Alive => State::Alive,
            SwimState::Suspect => State::Suspect,
            SwimState::Down => State::Down,
        };
        Some(foca::Member::new(self.member_id(&update.member)?, update.incarnation, state))
    }

    pub(crate) fn wire_update(&self, member: &foca::Member<MemberId>) -> Option<Update> {
        let state = match member.state() {
            State::Alive => SwimState::Alive,
            State::Suspect => SwimState::Suspect,
            State::Down => SwimState::Down,
        };
        Some(Update { member: self.wire_member(member.id())?, incarnation: member.incarnation(), state })
    }

    /// `None` if the message belongs to a push-pull exchange or names an unknown member.
    pub(crate) fn foca_message(&self, kind: &Kind) -> Option<FocaMessage<MemberId>> {
        Some(match kind {
            Kind::Ping(number) => FocaMessage::Ping(*number),
            Kind::Ack(number) => FocaMessage::Ack(*number),
            Kind::PingReq { target, probe } => {
                FocaMessage::PingReq { target: self.member_id(target)?, probe_number: *probe }
            }
            Kind::IndirectPing { origin, probe } => {
                FocaMessage::IndirectPing { origin: self.member_id(origin)?, probe_number: *probe }
            }
            Kind::IndirectAck { target, probe } => {
                FocaMessage::IndirectAck { target: self.member_id(target)?, probe_number: *probe }
            }
            Kind::ForwardedAck { origin, probe } => {
                FocaMessage::ForwardedAck { origin: self.member_id(origin)?, probe_number: *probe }
            }
            Kind::Announce => FocaMessage::Announce,
            Kind::Feed => FocaMessage::Feed,
            // A heartbeat is handled as a gossip message without updates.
            Kind::Gossip | Kind::Heartbeat => FocaMessage::Gossip,
            Kind::TurnUndead(_) => FocaMessage::TurnUndead,
            Kind::Digest(_) | Kind::AllKnown => return None,
        })
    }

    pub(crate) fn wire_kind(&self, message: &FocaMessage<MemberId>, to: &MemberId) -> Option<Kind> {
        Some(match message {
            FocaMessage::Ping(number) => Kind::Ping(*number),
            FocaMessage::Ack(number) => Kind::Ack(*number),
            FocaMessage::PingReq { target, probe_number } => {
                Kind::PingReq { target: self.wire_member(target)?, probe: *probe_number }
            }
            FocaMessage::IndirectPing { origin, probe_number } => {
                Kind::IndirectPing { origin: self.wire_member(origin)?, probe: *probe_number }
            }
            FocaMessage::IndirectAck { target, probe_number } => {
                Kind::IndirectAck { target: self.wire_member(target)?, probe: *probe_number }
            }
            FocaMessage::ForwardedAck { origin, probe_number } => {
                Kind::ForwardedAck { origin: self.wire_member(origin)?, probe: *probe_number }
            }
            FocaMessage::Announce => Kind::Announce,
            FocaMessage::Feed => Kind::Feed,
            FocaMessage::Gossip | FocaMessage::Broadcast => Kind::Gossip,
            FocaMessage::TurnUndead => Kind::TurnUndead(to.run),
        })
    }
}
