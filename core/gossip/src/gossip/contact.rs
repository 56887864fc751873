//! Probes one particular member, so that the path between the two nodes can be checked.
//!
//! Regular probes choose their targets at random, and also go through other members. So they do not show whether
//! messages from this member reach a particular one.
//!
//! A broken path looks like a failed member. So a second probe goes through another member, and its response is reported separately.

use super::Gossip;
use crate::effect::Effect;
use crate::frame::Number;
use crate::message::{Kind, MemberRun};
use crate::roster::{RosterEntry, Slot};
use alloc::vec::Vec;
use foca::State;
use rand::RngExt;

/// All probes sent out of turn have this number. Every 256th regular probe has it too, which only causes a needless
/// check of the path.
pub(super) const OUT_OF_TURN: u8 = 0;

impl Gossip {
    /// Probes a member now. Its responses are reported as [`Effect::Heard`] and [`Effect::Relayed`]. If there is none, the member
    /// is not suspected for that.
    pub fn ask(&mut self, now: u64, of: &Number) -> Vec<Effect> {
        self.advance_clock(now);
        if let Some(slot) = self.roster.other_slot(of)
            && let Some(member) = self.roster.member(slot).copied()
        {
            self.send_message(&member, Kind::Ping(OUT_OF_TURN), Vec::new());
            self.ask_through_relay(slot, member.number);
        }
        core::mem::take(&mut self.effects)
    }

    /// A member that was declared dead has failed such probes already.
    fn ask_through_relay(&mut self, slot: Slot, number: Number) {
        let Some(known) = self.known.get(slot).filter(|known| known.state() != State::Down) else { return };
        let Some(relay) = self.choose_relay(slot) else { return };
        let target = MemberRun { number, run: known.run };
        self.send_message(&relay, Kind::PingReq { target, probe: OUT_OF_TURN }, Vec::new());
    }

    /// The first live member from a random slot on. Each probe has another relay, because a relay's paths may be broken too.
    fn choose_relay(&mut self, target: Slot) -> Option<RosterEntry> {
        let slots = Slot::try_from(self.roster.shared.slot_count()).ok()?;
        let first = self.rng.random_range(0..slots.max(1));
        let is_alive = |slot: &Slot| self.known.get(*slot).is_some_and(|known| known.state() == State::Alive);
        let live = (first..slots).chain(0..first).filter(|slot| *slot != target).filter(is_alive);
        let mut members = live.filter_map(|slot| self.roster.member(slot));
        members.find(|member| self.roster.other_slot(&member.number).is_some()).copied()
    }

    pub(super) fn report_contact(&mut self, of: Number, kind: &Kind) {
        let asks = *kind == Kind::Ping(OUT_OF_TURN);
        let answers = *kind == Kind::Ack(OUT_OF_TURN);
        self.effects.push(Effect::Heard { of, asks, answers });
        if let Kind::ForwardedAck { origin, probe: OUT_OF_TURN } = kind
            && let Some(slot) = self.roster.other_slot(&origin.number)
        {
            self.effects.push(Effect::Relayed { of: origin.number });
            self.excuse_missing_heartbeat(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::effect::Effect;
    use crate::frame::Number;
    use crate::roster::Roster;
    use crate::{Gossip, Settings};
    use alloc::sync::Arc;
    use alloc::vec::Vec;
    use core::net::SocketAddr;

    fn number(n: u8) -> Number {
        Number([n; 16])
    }

    fn member(me: u8) -> Gossip {
        let addr = |n: u8| SocketAddr::from(([192, 0, 2, n], 7946));
        let mut gossip = Gossip::new(number(me), addr(me), 900, me.into(), Settings::default());
        let all: Vec<_> = (1..=3).map(|n| (number(n), addr(n))).collect();
        gossip.set_roster(0, &Arc::new(Roster::default().with_members(&all)));
        gossip
    }

    fn sent(effects: &[Effect]) -> Vec<u8> {
        let message = effects.iter().find_map(|effect| match effect {
            Effect::Send { message, .. } => Some(message.clone()),
            _ => None,
        });
        message.expect("something is sent")
    }

    #[test]
    fn response_through_a_third_member_is_no_direct_contact() {
        let mut one = member(1);
        let mut two = member(2);
        let mut three = member(3);
        let mut asked = one.ask(1, &number(2));
        asked.retain(|effect| matches!(effect, Effect::Send { to, .. } if *to == number(3)));
        let at_relay = three.receive(2, number(1), &sent(&asked)).expect("a message");
        let at_two = two.receive(3, number(3), &sent(&at_relay)).expect("a message");
        let back_at_relay = three.receive(4, number(2), &sent(&at_two)).expect("a message");
        let at_one = one.receive(5, number(3), &sent(&back_at_relay)).expect("a message");
        assert!(at_one.contains(&Effect::Relayed { of: number(2) }), "{at_one:?}");
        let is_direct = |effect: &Effect| matches!(effect, Effect::Heard { of, .. } if *of == number(2));
        assert!(!at_one.iter().any(is_direct), "{at_one:?}");
    }

    #[test]
    fn asked_member_answers_and_knows_that_it_was_asked() {
        let (mut one, mut two) = (member(1), member(2));
        let probe = sent(&one.ask(1, &number(2)));
        let at_two = two.receive(2, number(1), &probe).expect("a message");
        assert!(at_two.contains(&Effect::Heard { of: number(1), asks: true, answers: false }), "{at_two:?}");
        let at_one = one.receive(3, number(2), &sent(&at_two)).expect("a message");
        assert!(at_one.contains(&Effect::Heard { of: number(2), asks: false, answers: true }), "{at_one:?}");
        assert!(at_one.contains(&Effect::Started { of: number(2) }), "{at_one:?}");
        assert_eq!(one.ask(4, &number(9)), [], "an unknown node was probed");
    }
}
