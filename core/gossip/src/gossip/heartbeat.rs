//! Heartbeats of members with published ports, whose failure has to be noticed quickly.
//!
//! Nodes stop sending connections for a published port to a dead host within two seconds. Random probes can take
//! three seconds to find a dead host. So a member whose endpoints get such connections sends a heartbeat twice a
//! second to three others. If a heartbeat is overdue, the receiver probes the member. If there is no response, it tells
//! everybody that it suspects the member, until the member responds, directly or through another one.
//!
//! Such a suspicion does not start the timer that declares a member dead; only failed regular probes do. A lost
//! heartbeat therefore costs the member some connections for a moment, and nothing more.

use super::contact::OUT_OF_TURN;
use super::{Gossip, TimerEvent};
use crate::effect::Effect;
use crate::foca_codec::MemberId;
use crate::foca_output::FocaOutput;
use crate::message::{Kind, Update};
use crate::roster::{RosterEntry, Slot};
use crate::timer::TimerKey;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use foca::{Member, State};

/// How many members receive the heartbeats. One is not enough, because the receiver may be cut off or dead itself.
const RECEIVERS: usize = 3;
const PERIOD_MS: u64 = 500;
/// How late a heartbeat may be before the member is probed.
const LATE_MS: u64 = 200;
/// How long the response to that probe may take.
const ANSWER_MS: u64 = 400;
/// A member that answers this many probes without sending a heartbeat is no longer watched. It is alive, and has
/// stopped its heartbeats or chosen other receivers.
const MAX_ANSWERS: u8 = 3;

#[derive(Default)]
pub(super) struct Heartbeats {
    /// The timer of this member's next heartbeat; `None` if it sends none.
    own_timer: Option<TimerKey>,
    /// The members that send heartbeats to this one.
    watched: BTreeMap<Slot, Watched>,
}

struct Watched {
    /// Fires when the next heartbeat, or the response to a probe, is overdue.
    timer: TimerKey,
    /// A probe waits for its response.
    is_probed: bool,
    /// How many probes the member has answered since its last heartbeat.
    answers: u8,
}

impl Gossip {
    /// Sets whether other nodes send connections to this one, for published ports.
    pub fn set_relied_on(&mut self, now: u64, is_relied_on: bool) -> Vec<Effect> {
        self.advance_clock(now);
        match (is_relied_on, self.heartbeats.own_timer) {
            (true, None) => self.send_heartbeat(),
            (false, Some(key)) => {
                self.timers.remove(&key);
                self.heartbeats.own_timer = None;
            }
            (true, Some(_)) | (false, None) => {}
        }
        core::mem::take(&mut self.effects)
    }

    pub(super) fn send_heartbeat(&mut self) {
        self.heartbeats.own_timer = Some(self.start_timer(PERIOD_MS, TimerEvent::SendHeartbeat));
        let is_alive = |slot: Slot| self.known.get(slot).is_some_and(|known| known.state() == State::Alive);
        // A member that was cut off considers all others dead, but they must receive its heartbeats again as soon as
        // possible. So members that are not alive are chosen too, if too few are alive.
        let (alive, others): (Vec<Slot>, Vec<Slot>) =
            self.roster.after_me().map(|(_, slot)| slot).partition(|slot| is_alive(*slot));
        let chosen = alive.into_iter().chain(others).take(RECEIVERS);
        let receivers: Vec<RosterEntry> =
            chosen.filter_map(|slot| self.roster.member(slot).copied()).collect();
        receivers.iter().for_each(|to| self.send_message(to, Kind::Heartbeat, Vec::new()));
    }

    /// Restarts the wait for the member's next heartbeat. While the member is probed, any message from it counts as the
    /// response. Otherwise only a heartbeat counts.
    pub(super) fn watch_heartbeat(&mut self, slot: Slot, kind: &Kind) {
        if *kind == Kind::Heartbeat {
            self.expect_heartbeat(slot, 0);
        } else if let Some(watched) = self.heartbeats.watched.get(&slot)
            && watched.is_probed
        {
            let answers = watched.answers + 1;
            self.expect_heartbeat(slot, answers);
        }
    }

    /// `answers`: how many probes the member has answered since its last heartbeat.
    fn expect_heartbeat(&mut self, slot: Slot, answers: u8) {
        self.stop_watching(slot);
        if answers < MAX_ANSWERS && !self.settings.is_plain_swim() {
            let timer = self.start_timer(PERIOD_MS + LATE_MS, TimerEvent::HeartbeatOverdue(slot));
            self.heartbeats.watched.insert(slot, Watched { timer, is_probed: false, answers });
        }
    }

    /// The member has responded through another one, so only the path from it is broken. Suspecting it would take its connections away
    /// on all nodes. Its next heartbeat that arrives starts the watch again.
    pub(super) fn excuse_missing_heartbeat(&mut self, slot: Slot) {
        if self.heartbeats.watched.get(&slot).is_some_and(|watched| watched.is_probed) {
            self.stop_watching(slot);
        }
    }

    pub(super) fn stop_watching(&mut self, slot: Slot) {
        if let Some(watched) = self.heartbeats.watched.remove(&slot) {
            self.timers.remove(&watched.timer);
        }
    }

    /// Probes a silent member, and tells it if it is suspected. This is repeated until the member sends a message or
    /// is declared dead.
    pub(super) fn probe_silent(&mut self, slot: Slot) {
        let (Some(member), Some(known)) = (self.roster.member(slot).copied(), self.known.get(slot)) else {
            return;
        };
        let mut updates = Vec::new();
        if known.state() == State::Suspect {
            let suspect = Member::new(MemberId { slot, run: known.run }, known.incarnation, State::Suspect);
            updates.extend(self.roster.wire_update(&suspect));
        }
        self.send_message(&member, Kind::Ping(OUT_OF_TURN), updates);
        self.effects.push(Effect::Overdue { of: member.number });
        let answers = self.heartbeats.watched.get(&slot).map_or(0, |watched| watched.answers);
        let timer = self.start_timer(ANSWER_MS, TimerEvent::AnswerOverdue(slot));
        self.heartbeats.watched.insert(slot, Watched { timer, is_probed: true, answers });
    }

    /// Tells everybody that a silent member is suspected. If another update has cleared the member since the last time,
    /// the suspicion is sent again.
    pub(super) fn suspect_silent(&mut self, slot: Slot, output: &mut FocaOutput) {
        let Some(known) = self.known.get(slot).filter(|known| known.state() != State::Down) else {
            self.heartbeats.watched.remove(&slot);
            return;
        };
        if known.state() == State::Alive {
            let suspect = Member::new(MemberId { slot, run: known.run }, known.incarnation, State::Suspect);
            self.apply_update(suspect, output);
            self.update_suspicion(slot);
            let _ = self.foca.gossip(&mut *output);
        }
        self.probe_silent(slot);
    }

    pub(super) fn send_message(&mut self, to: &RosterEntry, kind: Kind, updates: Vec<Update>) {
        let message = self.encode_message(kind, updates);
        self.effects.push(Effect::Send { to: to.number, addr: to.addr, message });
    }
}
