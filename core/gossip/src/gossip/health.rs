//! Notices when this member itself is slow, so that it waits longer before it accuses others.

use super::Gossip;
use crate::effect::Effect;
use crate::foca_codec::MemberId;
use crate::roster::Slot;
use foca::{Member, Message as FocaMessage, State};

/// If a timer fires more than this many milliseconds late, this member was not running, while the others were.
const PAUSED_MS: u64 = 200;
/// After a pause no timer fires for this time, so that the messages that arrived in the meantime are handled first.
const CATCH_UP_MS: u64 = 100;

pub(super) struct Probe {
    pub slot: Slot,
    pub number: u8,
    pub answered: bool,
}

impl Gossip {
    /// Moves this member's clock forward, never back. Time in which this member did not run is left out, because it
    /// could not receive messages then.
    pub(super) fn advance_clock(&mut self, now: u64) {
        let own_time = now.saturating_sub(self.paused_ms).max(self.now);
        let first_due = self.timers.keys().next().map(|key| key.due);
        let late_ms = first_due.map_or(0, |due| own_time.saturating_sub(due));
        if late_ms <= PAUSED_MS || self.settings.is_plain_swim() {
            self.now = own_time;
            return;
        }
        // Advance only to `CATCH_UP_MS` before the overdue timer, so that waiting messages are handled before it fires.
        let left_out_ms = late_ms + CATCH_UP_MS;
        self.paused_ms += left_out_ms;
        self.now = own_time.saturating_sub(left_out_ms).max(self.now);
        self.change_awareness(1);
    }

    /// The higher `awareness` is, the slower this member considers itself.
    pub(super) fn change_awareness(&mut self, by: i32) {
        self.awareness = self.awareness.saturating_add_signed(by).min(self.settings.max_awareness);
    }

    pub(super) fn count_probe_result(&mut self) {
        match self.probe.take() {
            Some(probe) if probe.answered => self.change_awareness(-1),
            Some(_) => self.change_awareness(1),
            None => {}
        }
    }

    /// Marks the current probe as answered if the message acknowledges it, directly or through another member.
    pub(super) fn record_answer(&mut self, message: &FocaMessage<MemberId>, src: Slot) {
        let Some(probe) = self.probe.as_mut().filter(|probe| !probe.answered) else { return };
        let (number, responder) = match message {
            FocaMessage::Ack(number) => (*number, src),
            FocaMessage::ForwardedAck { origin, probe_number } => (*probe_number, origin.slot),
            _ => return,
        };
        if number != probe.number || responder != probe.slot {
            return;
        }
        probe.answered = true;
        let is_direct = matches!(message, FocaMessage::Ack(_));
        if is_direct && let Some(member) = self.roster.member(responder) {
            self.effects.push(Effect::Answer { of: member.number });
        }
    }

    /// If another member suspects this one, this one was slow to respond. That raises `awareness` at most once for
    /// each incarnation.
    pub(super) fn count_own_suspicion(&mut self, member: &Member<MemberId>) {
        let is_self_suspected = member.id() == self.foca.identity() && member.state() == State::Suspect;
        if is_self_suspected && member.incarnation() >= self.first_uncounted_incarnation {
            self.first_uncounted_incarnation = member.incarnation().saturating_add(1);
            self.change_awareness(1);
        }
    }
}
