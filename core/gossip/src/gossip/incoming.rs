//! Handles messages that arrive as datagrams.
//!
//! A message meant for an earlier run of this member is answered anyway, so a restart causes no suspicion: the
//! sender learns the new run from the response. Only an update about this member's own death must name the current run.
//! Updates from a member's earlier run are ignored.

use super::Gossip;
use crate::effect::Effect;
use crate::foca_codec::{self, MemberId};
use crate::foca_output::FocaOutput;
use crate::frame::Number;
use crate::known_states::KnownState;
use crate::message::{Kind, Malformed, Message, Update};
use crate::roster::Slot;
use crate::roster_view::ME;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use foca::{Header, Member, State};

impl Gossip {
    /// Handles a message from `from`, the member that sealed it.
    ///
    /// # Errors
    /// If it is not a valid message, or not one that is sent as a datagram. An error changes nothing.
    pub fn receive(&mut self, now: u64, from: Number, bytes: &[u8]) -> Result<Vec<Effect>, Malformed> {
        let message = Message::decode(bytes)?;
        let src = self.sender_id(&from, &message)?;
        let foca_message = self.roster.foca_message(&message.kind).ok_or(Malformed)?;
        self.advance_clock(now);
        self.report_contact(from, &message.kind);
        self.record_answer(&foca_message, src.slot);
        self.watch_heartbeat(src.slot, &message.kind);
        self.report_later_run(&message);
        let mut output = FocaOutput::default();
        self.record_sender_alive(src, message.incarnation, &mut output);

        // A death notice for another run of this member is not meant for this one, so its updates are ignored.
        let members = match message.kind {
            Kind::TurnUndead(dead_run) if dead_run != self.foca.identity().run => Vec::new(),
            _ => self.accepted_updates(&message.updates, src),
        };
        members.iter().for_each(|member| self.apply_update(member.clone(), &mut output));

        // A death notice is addressed to the run that it names. Any other message counts for the current run, which
        // the updates above may just have renewed.
        let dst = match message.kind {
            Kind::TurnUndead(dead_run) => MemberId { slot: ME, run: dead_run },
            _ => *self.foca.identity(),
        };
        let header = Header { src, src_incarnation: message.incarnation, dst, message: foca_message };
        // An error needs no action: foca is unchanged, or the packet was for another run of this member.
        let _ = self.foca.handle_data(&foca_codec::encode_packet(&header, &[])?, &mut output);

        let suspected =
            members.iter().filter(|member| member.state() == State::Suspect).map(|member| member.id().slot);
        let mentioned = members.iter().map(|member| member.id().slot).chain([src.slot]);
        self.update_suspicions(suspected, mentioned);
        message.accusations.iter().for_each(|accusation| self.receive_accusation(accusation, &mut output));
        Ok(self.apply_foca_output(output))
    }

    /// Identifies the sender of a message. It must be another member on the roster, in a plausible run.
    pub(super) fn sender_id(&self, from: &Number, message: &Message) -> Result<MemberId, Malformed> {
        let slot = self.roster.other_slot(from).ok_or(Malformed)?;
        if !self.is_plausible_run(message.run) {
            return Err(Malformed);
        }
        Ok(MemberId { slot, run: message.run })
    }

    /// The updates in a message that this member takes into account. Updates from a member that it considers dead, or from an
    /// earlier run of a member, are ignored. An update saying that this member itself is suspected raises its `awareness`.
    pub(super) fn accepted_updates(&mut self, updates: &[Update], src: MemberId) -> Vec<Member<MemberId>> {
        let is_current = |known: KnownState| known.run == src.run && known.state() != State::Down;
        if !self.known.get(src.slot).is_some_and(is_current) {
            return Vec::new();
        }
        let plausible = updates.iter().filter(|update| self.is_plausible_run(update.member.run));
        let members: Vec<_> = plausible.filter_map(|update| self.roster.foca_member(update)).collect();
        members.iter().for_each(|member| self.count_own_suspicion(member));
        members
    }

    /// Notes that the sender of a message is alive, in the run it names.
    pub(super) fn record_sender_alive(&mut self, src: MemberId, incarnation: u16, output: &mut FocaOutput) {
        let update = Member::new(src, incarnation, State::Alive);
        if self.known.get(src.slot).is_some_and(|known| known.is_unheard()) {
            self.apply_first_update(update, output);
        } else {
            self.apply_update(update, output);
        }
    }

    /// Updates the suspicions after a message. `suspected`: the members that the message calls suspect. `mentioned`:
    /// its sender and all members in its updates; these are updated only if they are suspected already.
    pub(super) fn update_suspicions(
        &mut self,
        suspected: impl Iterator<Item = Slot>,
        mentioned: impl Iterator<Item = Slot>,
    ) {
        let already_suspected = mentioned.filter(|slot| self.suspicions.by_slot.contains_key(slot));
        let slots: BTreeSet<Slot> = suspected.chain(already_suspected).filter(|slot| *slot != ME).collect();
        slots.into_iter().for_each(|slot| self.update_suspicion(slot));
    }
}

#[cfg(test)]
mod tests {
    use crate::effect::Verdict;
    use crate::frame::Number;
    use crate::message::{Kind, Malformed, MemberRun, Message, SwimState, Update};
    use crate::roster::Roster;
    use crate::{Gossip, Settings};
    use alloc::sync::Arc;
    use alloc::vec::Vec;
    use core::net::SocketAddr;

    const NOW: u32 = 1_000;

    fn number(n: u8) -> Number {
        Number([n; 16])
    }

    fn member() -> Gossip {
        let addr = |n: u8| SocketAddr::from(([192, 0, 2, n], 7946));
        let mut gossip = Gossip::new(number(1), addr(1), 900, 1, Settings::default());
        let all: Vec<_> = (1..=3).map(|n| (number(n), addr(n))).collect();
        gossip.set_roster(0, &Arc::new(Roster::default().with_members(&all)));
        gossip.set_latest_run(NOW);
        gossip
    }

    /// Handles a message of the second member, in its run `run`, with an update about the third.
    fn receive_news(
        gossip: &mut Gossip,
        run: u32,
        (third_run, state): (u32, SwimState),
    ) -> Result<(), Malformed> {
        let member = MemberRun { number: number(3), run: third_run };
        let updates = Vec::from([Update { member, incarnation: 0, state }]);
        let message = Message { kind: Kind::Gossip, run, incarnation: 0, updates, accusations: Vec::new() };
        gossip.receive(1, number(2), &message.encode()).map(drop)
    }

    /// A member that was declared dead in the highest possible run could never refute that.
    #[test]
    fn news_of_an_implausible_run_is_ignored() {
        let mut gossip = member();
        let third =
            |gossip: &Gossip| gossip.verdicts().find(|(of, _)| *of == number(3)).map(|(_, verdict)| verdict);
        for run in [u32::MAX, NOW + 1] {
            receive_news(&mut gossip, 950, (run, SwimState::Alive)).unwrap();
            receive_news(&mut gossip, 950, (run, SwimState::Down)).unwrap();
            assert_eq!(third(&gossip), Some(Verdict::Alive), "{run}");
            assert_eq!(receive_news(&mut gossip, run, (NOW, SwimState::Down)), Err(Malformed));
        }
        receive_news(&mut gossip, 950, (NOW, SwimState::Alive)).unwrap();
        receive_news(&mut gossip, 950, (NOW, SwimState::Down)).unwrap();
        assert_eq!(third(&gossip), Some(Verdict::Down), "news of a plausible run is accepted");
        gossip.set_latest_run(NOW + 1);
        receive_news(&mut gossip, 950, (NOW + 1, SwimState::Alive)).unwrap();
        assert_eq!(third(&gossip), Some(Verdict::Alive), "news of the next run makes the member alive again");
    }
}
