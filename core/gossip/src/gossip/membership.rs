//! Follows the roster, passes member updates to foca, and contacts dead members in case they are back.

use super::{Gossip, TimerEvent};
use crate::effect::Effect;
use crate::foca_codec::{MemberId, UNKNOWN_RUN};
use crate::foca_output::FocaOutput;
use crate::message::Kind;
use crate::roster::{Roster, Slot};
use crate::roster_view::ME;
use alloc::sync::Arc;
use alloc::vec::Vec;
use foca::{Member, State, Timer};
use rand::RngExt;

/// How many dead members are contacted at a time.
const DEAD_CONTACTED: usize = 2;

/// Distinguishes a restart from a refuted death, by how far a member's run rises. A daemon that starts takes its run from the
/// clock, in seconds, so the run jumps. A member that learns that it was declared dead only adds one.
const MIN_RUN_JUMP_OF_RESTART: u32 = 5;

/// The value of foca's parameter `do_broadcast` that applies an update without passing it on to other members.
const NO_BROADCAST: bool = false;

impl Gossip {
    /// Sets the members of the cluster. `roster` must be derived from the previous one with [`Roster::with_members`],
    /// so that members keep their slots. A new member counts as alive until a probe or another update says otherwise.
    pub fn set_roster(&mut self, now: u64, roster: &Arc<Roster>) -> Vec<Effect> {
        self.advance_clock(now);
        let before = core::mem::replace(&mut self.roster.shared, roster.clone());
        let mut output = FocaOutput::default();
        for (number, slot) in before.numbers() {
            if roster.slot(&number).is_none() {
                self.remove_member(slot, &before, &mut output);
            }
        }
        self.known.grow(roster.slot_count());
        let is_new = |slot: &Slot| before.member(*slot).is_none();
        let new_slots: Vec<Slot> = self.roster.others().map(|(_, slot)| slot).filter(is_new).collect();
        self.unheard_members += new_slots.len();
        let _ = self.foca.set_config(self.settings.foca_config(roster.member_count().max(1)));
        let new_members =
            new_slots.into_iter().map(|slot| Member::alive(MemberId { slot, run: UNKNOWN_RUN }));
        let _ = self.foca.apply_many(new_members, NO_BROADCAST, &mut output);
        if !self.knows_most_members() {
            self.exchange_soon();
        }
        self.apply_foca_output(output)
    }

    fn remove_member(&mut self, slot: Slot, before: &Roster, output: &mut FocaOutput) {
        let known = self.known.get(slot).unwrap_or_default();
        let id = MemberId { slot, run: known.run };
        // foca forgets only dead members. So mark the member dead, and fire the timer that removes it.
        let _ = self.foca.apply_many(core::iter::once(Member::down(id)), NO_BROADCAST, &mut *output);
        let _ = self.foca.handle_timer(Timer::RemoveDown(id), &mut *output);
        // foca's notifications concern a member that is no longer on the roster.
        output.notifications.clear();
        self.clear_suspicion(slot);
        self.stop_watching(slot);
        if let Some(member) = before.member(slot) {
            self.suspicions.drop_accusations_of(member.number);
        }
        self.reported.remove(&slot);
        self.changed.remove(&slot);
        self.down.remove(&slot);
        if let Some(key) = self.reported_dead.remove(&slot) {
            self.timers.remove(&key);
        }
        if known.is_unheard() {
            self.unheard_members = self.unheard_members.saturating_sub(1);
        }
    }

    /// Gives an update to foca, which passes it on to other members. Does nothing if foca knows the update already.
    pub(super) fn apply_update(&mut self, update: Member<MemberId>, output: &mut FocaOutput) {
        let broadcast = true;
        self.give_to_foca(update, broadcast, output);
    }

    /// Like `apply_update`, for the first update about a member. While this member knows few others, it does not pass the update
    /// on: the others hear it anyway, and in a large cluster updates about all members at once would keep everybody busy.
    pub(super) fn apply_first_update(&mut self, update: Member<MemberId>, output: &mut FocaOutput) {
        let broadcast = self.knows_most_members();
        self.give_to_foca(update, broadcast, output);
    }

    fn give_to_foca(&mut self, update: Member<MemberId>, broadcast: bool, output: &mut FocaOutput) {
        // foca gets every update about this member itself, so that it can refute a suspicion.
        if update.id().slot == ME || self.known.is_newer(&update) {
            self.known.record(&update);
            let _ = self.foca.apply_many(core::iter::once(update), broadcast, &mut *output);
        }
    }

    /// Reports a member that has begun a new run, or of which this member hears for the first time.
    pub(super) fn report_new_run(&mut self, before: &MemberId, id: &MemberId) {
        let Some(member) = self.roster.member(id.slot) else { return };
        let has_restarted = id.run.saturating_sub(before.run) >= MIN_RUN_JUMP_OF_RESTART;
        if has_restarted {
            self.effects.push(Effect::Started { of: member.number });
        }
        if before.run == UNKNOWN_RUN {
            self.unheard_members = self.unheard_members.saturating_sub(1);
            self.effects.push(Effect::FirstNews { of: member.number });
        }
    }

    /// Notes that a member was declared dead.
    pub(super) fn mark_dead(&mut self, id: MemberId) {
        if self.roster.member(id.slot).is_some() {
            let incarnation = self.known.get(id.slot).map_or(0, |known| known.incarnation);
            self.known.record(&Member::new(id, incarnation, State::Down));
            self.clear_suspicion(id.slot);
            self.down.insert(id.slot);
            self.changed.insert(id.slot);
        }
    }

    /// Tells a dead member which of its runs this member considers dead, so that it can begin a later run.
    ///
    /// The member may be in an earlier run than that: a clone of its disk may have gossiped in its name. Its messages
    /// are then ignored as outdated, and it learns the reason only from this notice.
    fn send_death_notice(&mut self, slot: Slot, run: u32) {
        if let Some(to) = self.roster.member(slot).copied() {
            self.send_message(&to, Kind::TurnUndead(run), Vec::new());
        }
    }

    pub(super) fn contact_dead(&mut self, output: &mut FocaOutput) {
        for _ in 0..DEAD_CONTACTED.min(self.down.len()) {
            let index = self.rng.random_range(0..self.down.len());
            let Some(slot) = self.down.iter().nth(index).copied() else { continue };
            let Some(known) = self.known.get(slot) else { continue };
            let _ = self.foca.announce(MemberId { slot, run: known.run }, &mut *output);
            self.send_death_notice(slot, known.run);
        }
        self.start_timer(self.settings.contact_dead_ms, TimerEvent::ContactDead);
    }
}
