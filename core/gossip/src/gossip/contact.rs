//! Probes one particular member, so that the path between the two nodes can be checked.
//!
//! Regular probes choose their targets at random, and also go through other members. So they do not show whether
//! messages from this member reach a particular one.

use super::Gossip;
use crate::effect::Effect;
use crate::frame::Number;
use crate::message::Kind;
use alloc::vec::Vec;

/// All probes sent out of turn have this number. Every 256th regular probe has it too, which only causes a needless
/// check of the path.
pub(super) const OUT_OF_TURN: u8 = 0;

impl Gossip {
    /// Probes a member now. Its response is reported as [`Effect::Heard`]. If there is none, the member is not suspected
    /// for that.
    pub fn ask(&mut self, now: u64, of: &Number) -> Vec<Effect> {
        self.advance_clock(now);
        let member = self.roster.other_slot(of).and_then(|slot| self.roster.member(slot)).copied();
        if let Some(member) = member {
            self.send_message(&member, Kind::Ping(OUT_OF_TURN), Vec::new());
        }
        core::mem::take(&mut self.effects)
    }

    pub(super) fn report_contact(&mut self, of: Number, kind: &Kind) {
        let asks = *kind == Kind::Ping(OUT_OF_TURN);
        let answers = *kind == Kind::Ack(OUT_OF_TURN);
        self.effects.push(Effect::Heard { of, asks, answers });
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
        let all: Vec<_> = (1..=2).map(|n| (number(n), addr(n))).collect();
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
