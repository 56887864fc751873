//! Compares all that two members know, over a stream (push-pull).
//!
//! First each side sends a digest of what it knows. If the digests differ, both send everything. Each member does
//! this once a minute, and about every second while it hears of new members. So a thousand members that join at once
//! know each other within seconds; datagrams alone would take minutes. While nothing changes, the exchanges cost a
//! few bytes a second, however large the cluster is. They also deliver updates whose datagrams were lost.
//!
//! A member that the other side reports dead is only suspected at first, unless nothing is known of that run of it. It
//! gets the longest time to refute its death. So when two halves of a cluster find each other again, nobody is
//! declared dead by mistake. A member also opens a stream to each member that did not answer its probe: if only
//! datagrams are lost, the other can say there that it is alive.

use super::{Gossip, TimerEvent};
use crate::effect::Effect;
use crate::exchange::{Exchange, MAX_UPDATES, StreamReply, ToSend};
use crate::foca_codec::{MemberId, UNKNOWN_RUN};
use crate::foca_output::FocaOutput;
use crate::frame::Number;
use crate::message::{Digest, Kind, Malformed, Message, Update};
use crate::roster::{RosterEntry, Slot};
use crate::roster_view::ME;
use alloc::vec::Vec;
use foca::{Member, OwnedNotification, State};
use rand::RngExt;

/// The pause after an exchange that brought the first update about a member. While members are unknown, the pause doubles
/// after each exchange without such an update.
pub(super) const QUICK_EXCHANGE_MS: u64 = 1000;
/// This member knows most members if at most one in this many is known only from the roster.
const MEMBERS_PER_UNHEARD: usize = 16;
/// Attempts to pick a living member at random.
const MAX_TRIES: usize = 8;

impl Gossip {
    /// Returns the first message for the stream that this member has opened to `with`.
    pub fn open(&self, with: Number) -> (Exchange, Vec<u8>) {
        let digest = self.digest();
        (Exchange::initiator(with, digest), self.encode_message(Kind::Digest(digest), Vec::new()))
    }

    /// Handles a message that came over a stream. `exchange` is `None` for the first message on a stream that the
    /// other side opened. `from` is the member that sealed the message.
    ///
    /// # Errors
    /// If it is not a valid message, or not the one expected next. An error changes nothing, and the stream
    /// has to be closed.
    pub fn proceed(
        &mut self,
        now: u64,
        exchange: Option<Exchange>,
        (from, bytes): (Number, &[u8]),
    ) -> Result<StreamReply, Malformed> {
        let message = Message::decode(bytes)?;
        let src = self.sender_id(&from, &message)?;
        let is_first = exchange.is_none();
        let mut exchange = exchange.unwrap_or_else(|| Exchange::responder(from, self.digest()));
        let to_send = exchange.accept(from, &message)?;
        self.advance_clock(now);
        let mut output = FocaOutput::default();
        self.record_sender_alive(src, message.incarnation, &mut output);
        let mut messages = Vec::new();
        if is_first {
            messages.push(self.encode_message(Kind::Digest(exchange.own_digest()), Vec::new()));
        }
        if !message.updates.is_empty() {
            self.merge_updates(&message.updates, src, &mut output);
        }
        let (suspected, mentioned) = (core::iter::empty(), core::iter::once(src.slot));
        self.update_suspicions(suspected, mentioned);
        let effects = self.apply_foca_output(output);
        if to_send == ToSend::AllKnown {
            messages.extend(self.encode_all_known());
        }
        Ok(StreamReply { effects, messages, next: (!exchange.is_over()).then_some(exchange) })
    }

    pub(super) fn encode_message(&self, kind: Kind, updates: Vec<Update>) -> Vec<u8> {
        let (run, incarnation) = (self.foca.identity().run, self.incarnation);
        Message { kind, run, incarnation, updates, accusations: Vec::new() }.encode()
    }

    /// A digest of all that this member knows, itself included. The order of members is the same on every node.
    fn digest(&self) -> Digest {
        let mut hash = Fnv::default();
        let mut members = 0;
        for (number, slot) in self.roster.all() {
            members += 1;
            number.0.into_iter().for_each(|byte| hash.add(u64::from(byte)));
            hash.add(self.fingerprint(slot));
        }
        Digest { members, hash: hash.0 }
    }

    fn fingerprint(&self, slot: Slot) -> u64 {
        if slot == ME {
            let id = self.foca.identity();
            // The same layout as `KnownState::fingerprint` gives a living member, so that this digest equals those of the others.
            return (u64::from(id.run) << 32) | (u64::from(self.incarnation) << 8);
        }
        self.known.get(slot).unwrap_or_default().fingerprint()
    }

    /// All that this member knows of others, as messages. The last message is not full, which marks the end. Members
    /// of which nothing is known are left out.
    fn encode_all_known(&self) -> Vec<Vec<u8>> {
        let update = |(_, slot)| {
            let known = self.known.get(slot).filter(|known| !known.is_unheard())?;
            let id = MemberId { slot, run: known.run };
            self.roster.wire_update(&Member::new(id, known.incarnation, known.state()))
        };
        let updates: Vec<Update> = self.roster.others().filter_map(update).collect();
        let mut messages: Vec<_> = updates
            .chunks(MAX_UPDATES)
            .map(|chunk| self.encode_message(Kind::AllKnown, chunk.to_vec()))
            .collect();
        if updates.len().is_multiple_of(MAX_UPDATES) {
            messages.push(self.encode_message(Kind::AllKnown, Vec::new()));
        }
        messages
    }

    fn merge_updates(&mut self, updates: &[Update], src: MemberId, output: &mut FocaOutput) {
        for update in self.accepted_updates(updates, src) {
            let slot = update.id().slot;
            self.merge_update(update, output);
            if slot != ME {
                self.update_suspicion(slot);
            }
        }
        // While exchanges still bring unknown members, the pause between them goes back to its minimum.
        let has_first_update = output.notifications.iter().any(is_first_update);
        if has_first_update && self.quick_exchange_ms.is_some() {
            self.quick_exchange_ms = Some(QUICK_EXCHANGE_MS);
        }
    }

    fn merge_update(&mut self, update: Member<MemberId>, output: &mut FocaOutput) {
        let id = *update.id();
        let known = self.known.get(id.slot).unwrap_or_default();
        let reports_known_run_dead = update.state() == State::Down && id.run == known.run;
        if known.is_unheard() {
            self.apply_first_update(update, output);
        } else if reports_known_run_dead {
            let needs_timeout = match known.state() {
                State::Alive => true,
                // A suspect whose timeout runs already gets no more time.
                State::Suspect => !self.reported_dead.contains_key(&id.slot),
                State::Down => false,
            };
            if needs_timeout {
                self.suspect_reported_dead(id, update.incarnation().max(known.incarnation), output);
            }
        } else {
            self.apply_update(update, output);
        }
    }

    pub(super) fn knows_most_members(&self) -> bool {
        self.unheard_members.saturating_mul(MEMBERS_PER_UNHEARD) <= self.roster.shared.member_count()
    }

    /// Starts the periodic exchange with a random member.
    pub(super) fn start_periodic_exchange(&mut self) {
        if let Some(member) = self.random_member() {
            self.request_exchange(&member);
        }
        self.exchange_timer = None;
        let period = self.settings.exchange_period_ms;
        match self.quick_exchange_ms {
            Some(pause) if self.unheard_members > 0 && pause < period => {
                self.quick_exchange_ms = Some(pause.saturating_mul(2));
                self.schedule_exchange(pause);
            }
            _ => {
                self.quick_exchange_ms = None;
                self.schedule_exchange(period);
            }
        }
    }

    /// Schedules an exchange soon, because many members may be unknown.
    pub(super) fn exchange_soon(&mut self) {
        if let Some(key) = self.exchange_timer.take() {
            self.timers.remove(&key);
        }
        self.quick_exchange_ms = Some(QUICK_EXCHANGE_MS);
        self.schedule_exchange(QUICK_EXCHANGE_MS);
    }

    /// Asks the caller to open a stream to the member. A period of 0 turns exchanges off.
    pub(super) fn request_exchange(&mut self, member: &RosterEntry) {
        if self.settings.exchange_period_ms > 0 {
            self.effects.push(Effect::Exchange { with: member.number, addr: member.addr });
        }
    }

    /// Starts the timer of the next exchange. The time varies between half and one and a half times `pause`, so that
    /// members do not all begin at once.
    fn schedule_exchange(&mut self, pause: u64) {
        if self.settings.exchange_period_ms > 0 {
            let after = pause / 2 + self.rng.random_range(0..=pause);
            self.exchange_timer = Some(self.start_timer(after, TimerEvent::StartExchange));
        }
    }

    fn random_member(&mut self) -> Option<RosterEntry> {
        let slots = self.roster.shared.slot_count();
        if slots == 0 {
            return None;
        }
        for _ in 0..MAX_TRIES {
            let index = self.rng.random_range(0..slots);
            if let Some(member) = self.living_peer(index) {
                return Some(member);
            }
        }
        None
    }

    /// The member in this slot, unless it is dead or is this member itself.
    fn living_peer(&self, index: usize) -> Option<RosterEntry> {
        let slot = Slot::try_from(index).ok().filter(|slot| !self.down.contains(slot))?;
        let member = self.roster.shared.member(slot)?;
        let is_other = self.roster.other_slot(&member.number).is_some();
        is_other.then_some(*member)
    }
}

/// foca reports the first update about a member as a change of its identity, from the unknown run to a real one.
fn is_first_update(note: &OwnedNotification<MemberId>) -> bool {
    matches!(note, OwnedNotification::Rename(before, _) if before.run == UNKNOWN_RUN)
}

/// A hash like FNV-1a, over words instead of bytes. It does not protect against forged digests, because a member can
/// lie about what it knows anyway.
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Fnv {
    fn add(&mut self, word: u64) {
        self.0 = (self.0 ^ word).wrapping_mul(0x0000_0100_0000_01b3);
        self.0 ^= self.0 >> 29;
    }
}
