//! Suspicions: who accuses whom, and when a suspect is declared dead.

use super::{Gossip, TimerEvent};
use crate::effect::Effect;
use crate::foca_codec::MemberId;
use crate::foca_output::FocaOutput;
use crate::message::{Accusation, MemberRun};
use crate::roster::Slot;
use crate::roster_view::ME;
use crate::timer::TimerKey;
use foca::{Member, State, Timer};

impl Gossip {
    /// Called when a member answered neither this member's probe nor those of the members that this one asked for help.
    /// Starts the timeout of the suspect. Returns false if its timeout runs already, or if a newer update
    /// has replaced the suspicion.
    pub(super) fn start_suspicion(&mut self, id: MemberId, incarnation: u16, timer: Timer<MemberId>) -> bool {
        self.known.record(&Member::new(id, incarnation, State::Suspect));
        self.update_suspicion(id.slot);
        let now = self.now;
        let Some(suspect) = self.suspicions.by_slot.get_mut(&id.slot) else { return false };
        let is_outdated = (suspect.run, suspect.incarnation) != (id.run, incarnation);
        if suspect.timer.is_some() || is_outdated {
            return false;
        }
        suspect.since = Some(now);
        // The delay is a placeholder: the timeout depends on the number of accusers, so `add_accuser` sets it.
        let key = self.start_timer(0, TimerEvent::Foca(timer));
        self.suspicions.by_slot.entry(id.slot).and_modify(|suspect| suspect.timer = Some(key));
        self.add_accuser(id.slot, ME, incarnation);
        if let Some(member) = self.roster.member(id.slot).copied() {
            self.effects.push(Effect::Unanswered { of: member.number });
            // Perhaps only its datagrams are lost: on a stream it can still say that it is alive.
            self.request_exchange(&member);
        }
        true
    }

    /// Synchronizes the suspicion of a member with foca's state.
    pub(super) fn update_suspicion(&mut self, slot: Slot) {
        let Some(known) = self.known.get(slot).filter(|known| known.state() == State::Suspect) else {
            self.clear_suspicion(slot);
            return;
        };
        let replaced = self.suspicions.record(slot, known.run, known.incarnation);
        if let Some(key) = replaced.and_then(|outdated| outdated.timer) {
            self.timers.remove(&key);
        }
        self.changed.insert(slot);
    }

    pub(super) fn clear_suspicion(&mut self, slot: Slot) {
        if let Some(suspect) = self.suspicions.by_slot.remove(&slot) {
            if let Some(key) = suspect.timer {
                self.timers.remove(&key);
            }
            if let Some(member) = self.roster.member(slot) {
                self.suspicions.drop_accusations_of(member.number);
            }
            self.changed.insert(slot);
        }
    }

    /// Handles another member's report that its probe of `target` failed.
    pub(super) fn receive_accusation(&mut self, accusation: &Accusation, output: &mut FocaOutput) {
        let (Some(target), Some(accuser)) =
            (self.roster.other_slot(&accusation.target.number), self.roster.other_slot(&accusation.accuser))
        else {
            return;
        };
        let run = self.known.get(target).map(|known| known.run);
        if target == accuser || run != Some(accusation.target.run) {
            return;
        }
        let id = MemberId { slot: target, run: accusation.target.run };
        self.apply_update(Member::new(id, accusation.incarnation, State::Suspect), output);
        self.update_suspicion(target);
        self.add_accuser(target, accuser, accusation.incarnation);
    }

    /// Adds an accuser and passes the accusation on, as long as a further accuser shortens the timeout.
    fn add_accuser(&mut self, target: Slot, accuser: Slot, incarnation: u16) {
        // foca does not count this member.
        let members = self.foca.num_members() + 1;
        // The first accuser, and those that confirm its accusation.
        let max_accusers = self.settings.confirmations(members) + 1;
        let Some(suspect) = self.suspicions.by_slot.get_mut(&target) else { return };
        // This member is added even if there are enough accusers, because `start_suspicion` needs the timeout to be set.
        let is_wanted = suspect.accusers.len() < max_accusers || accuser == ME;
        if suspect.incarnation != incarnation || !is_wanted {
            return;
        }
        let run = suspect.run;
        let is_new = suspect.accusers.insert(accuser);
        if is_new
            && !self.settings.is_plain_swim()
            && let Some(target_entry) = self.roster.member(target)
            && let Some(accuser_entry) = self.roster.member(accuser)
        {
            let accusation = Accusation {
                target: MemberRun { number: target_entry.number, run },
                incarnation,
                accuser: accuser_entry.number,
            };
            self.suspicions.queue_accusation(accusation, self.settings.transmissions(members));
        }
        self.update_timeout(target, members);
    }

    /// Sets a suspect's timeout according to the number of accusers.
    fn update_timeout(&mut self, slot: Slot, members: usize) {
        let Some(suspect) = self.suspicions.by_slot.get_mut(&slot) else { return };
        let (Some(since), Some(key)) = (suspect.since, suspect.timer) else { return };
        let others = suspect.accusers.iter().filter(|slot| **slot != ME).count();
        let due = since.saturating_add(self.settings.suspect_timeout_ms(members, others));
        if let Some(timer) = self.timers.remove(&key) {
            let new_key = TimerKey { due, ..key };
            suspect.timer = Some(new_key);
            self.timers.insert(new_key, timer);
        }
    }

    /// Suspects a member that another one reports dead, but that this member does not consider dead. The suspect gets
    /// the longest time to refute that.
    pub(super) fn suspect_reported_dead(&mut self, id: MemberId, incarnation: u16, output: &mut FocaOutput) {
        self.apply_update(Member::new(id, incarnation, State::Suspect), output);
        self.update_suspicion(id.slot);
        let longest = self.settings.suspect_timeout_ms(self.foca.num_members() + 1, 0);
        let key = self.start_timer(longest, TimerEvent::DeclareDead(id, incarnation));
        // One timer for each member, however often others report it dead and alive again.
        if let Some(earlier) = self.reported_dead.insert(id.slot, key) {
            self.timers.remove(&earlier);
        }
    }

    /// Declares a member dead that others reported dead, unless it has refuted that.
    pub(super) fn declare_dead(&mut self, id: MemberId, incarnation: u16, output: &mut FocaOutput) {
        self.reported_dead.remove(&id.slot);
        let known = self.known.get(id.slot);
        let is_still_suspect = known.is_some_and(|known| {
            known.state() == State::Suspect && (known.run, known.incarnation) == (id.run, incarnation)
        });
        if is_still_suspect && self.roster.member(id.slot).is_some() {
            self.apply_update(Member::new(id, incarnation, State::Down), output);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::effect::{Effect, Verdict};
    use crate::frame::Number;
    use crate::message::{Accusation, Digest, Kind, MemberRun, Message, SwimState, Update};
    use crate::roster::Roster;
    use crate::{Gossip, Settings};
    use alloc::collections::BTreeSet;
    use alloc::sync::Arc;
    use alloc::vec::Vec;
    use core::net::SocketAddr;

    fn number(n: u8) -> Number {
        Number([n; 16])
    }

    /// The first member of a cluster of this size.
    fn member(members: u8, settings: Settings) -> Gossip {
        let addr = |n: u8| SocketAddr::from(([192, 0, 2, n], 7946));
        let mut gossip = Gossip::new(number(1), addr(1), 1, 1, settings);
        let all: Vec<_> = (1..=members).map(|n| (number(n), addr(n))).collect();
        gossip.set_roster(0, &Arc::new(Roster::default().with_members(&all)));
        gossip
    }

    fn member_run(n: u8) -> MemberRun {
        MemberRun { number: number(n), run: 1 }
    }

    fn message(kind: Kind, told: &[(u8, SwimState)]) -> Message {
        let update =
            |(n, state): &(u8, SwimState)| Update { member: member_run(*n), incarnation: 0, state: *state };
        let updates = told.iter().map(update).collect();
        Message { kind, run: 1, incarnation: 0, updates, accusations: Vec::new() }
    }

    fn run(gossip: &mut Gossip, until: u64) -> Vec<Effect> {
        let mut effects = Vec::new();
        while let Some(due) = gossip.next_timer().filter(|due| *due <= until) {
            effects.extend(gossip.tick(due));
        }
        effects
    }

    /// When many members die at once, every accusation must still reach the others, or the timeouts of the dead stay
    /// long.
    #[test]
    fn every_one_of_many_accusations_is_passed_on() {
        let mut gossip = member(100, Settings::default());
        let (dead, accusers) = (11..=40, 2..=4);
        let alive: Vec<_> = dead.clone().map(|n| (n, SwimState::Alive)).collect();
        gossip.receive(1, number(2), &message(Kind::Gossip, &alive).encode()).unwrap();
        let accused = |by: u8| {
            dead.clone().map(move |n| Accusation {
                target: member_run(n),
                incarnation: 0,
                accuser: number(by),
            })
        };
        for by in accusers.clone() {
            let message = Message { accusations: accused(by).collect(), ..message(Kind::Gossip, &[]) };
            gossip.receive(1, number(by), &message.encode()).unwrap();
        }
        let told: BTreeSet<Accusation> = run(&mut gossip, 3_000)
            .into_iter()
            .filter_map(|effect| match effect {
                Effect::Send { message, .. } => Message::decode(&message).ok(),
                _ => None,
            })
            .flat_map(|message| message.accusations)
            .collect();
        let missing = accusers.flat_map(accused).filter(|said| !told.contains(said)).count();
        assert_eq!(missing, 0, "not all of the 90 accusations were passed on");
    }

    /// Only members whose own probe failed start a suspect's timeout. A member that has no such timeout, and missed
    /// the update about the death, must learn of it over a stream.
    #[test]
    fn missed_death_is_learned_over_a_stream() {
        // The probe period is so long that this member's own probes find nothing during the test.
        let settings = Settings {
            probe_period_ms: 100_000,
            suspicion_factor: 1,
            suspicion_max_factor: 1,
            ..Settings::default()
        };
        let mut gossip = member(3, settings);
        let third =
            |gossip: &Gossip| gossip.verdicts().find(|(of, _)| *of == number(3)).map(|(_, verdict)| verdict);
        for state in [SwimState::Alive, SwimState::Suspect] {
            gossip.receive(1, number(2), &message(Kind::Gossip, &[(3, state)]).encode()).unwrap();
        }
        for now in [2, 50_000] {
            run(&mut gossip, now);
            let differs = message(Kind::Digest(Digest { members: 0, hash: 0 }), &[]);
            let mut exchange = Some(gossip.open(number(2)).0);
            for said in [differs, message(Kind::AllKnown, &[(3, SwimState::Down)])] {
                exchange = gossip.proceed(now, exchange, (number(2), &said.encode())).unwrap().next;
            }
            assert_eq!(
                third(&gossip),
                Some(Verdict::Suspect),
                "the suspect must still have time to refute its death"
            );
        }
        run(&mut gossip, 110_000);
        assert_eq!(third(&gossip), Some(Verdict::Down), "the suspect's time to refute its death is over");
    }
}
