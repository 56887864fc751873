//! One member of the gossip protocol: it handles messages and timers, and keeps its opinion of the other members.
//!
//! foca implements SWIM, but not its extension Lifeguard (Dadgar, Phillips, Currey 2018). This module adds that. foca
//! itself needs no change, because it leaves its timers and packets to its caller. These rules are added:
//! - A slow member probes less often and waits longer before it accuses others. A timer that fires late shows that
//!   the member was not running. Its clock then leaves out that time, so that messages that arrived in the meantime are
//!   handled before anybody is suspected.
//! - If a member's own probe of a suspect fails, it sends an accusation that names itself, in addition to foca's update.
//!   The more members accuse a suspect, the sooner it is declared dead.
//! - A probe tells a suspected member that it is suspected, so it can refute that early.
//!
//! The sender of a message is the member in whose name its frame was sealed. Any node that holds the cluster's gossip
//! keys can seal frames in another member's name (see `frame.rs`), so gossip is only advisory.

mod contact;
mod health;
mod heartbeat;
mod incoming;
mod later_run;
mod membership;
mod outgoing;
mod push_pull;
mod suspects;

use crate::effect::{Effect, Verdict};
use crate::foca_codec::{FocaCodec, MemberId};
use crate::foca_output::FocaOutput;
use crate::frame::Number;
use crate::known_states::KnownStates;
use crate::roster::Slot;
use crate::roster_view::{ME, RosterView};
use crate::settings::Settings;
use crate::suspicion::Suspicions;
use crate::timer::TimerKey;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;
use foca::{Foca, NoCustomBroadcast, OwnedNotification, Timer};
use health::Probe;
use heartbeat::Heartbeats;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

enum TimerEvent {
    Foca(Timer<MemberId>),
    /// Contact some dead members, in case they are back.
    ContactDead,
    /// Compare all that is known with another member, over a stream.
    StartExchange,
    /// Declare a member dead that others reported dead, if it has not refuted that.
    /// The number is the incarnation in which it is suspected.
    DeclareDead(MemberId, u16),
    /// Send this member's heartbeat.
    SendHeartbeat,
    /// A heartbeat is overdue: probe the member.
    HeartbeatOverdue(Slot),
    /// The response to that probe is overdue too: suspect the member.
    AnswerOverdue(Slot),
}

pub struct Gossip {
    roster: RosterView,
    settings: Settings,
    foca: Foca<MemberId, FocaCodec, SmallRng, NoCustomBroadcast>,
    rng: SmallRng,
    known: KnownStates,
    timers: BTreeMap<TimerKey, TimerEvent>,
    timers_started: u64,
    /// The caller's time, less the time during which this member did not run.
    now: u64,
    /// The total time during which this member did not run.
    paused_ms: u64,
    /// The probe of the current period.
    probe: Option<Probe>,
    /// How slow this member considers itself (Lifeguard's local health multiplier). 0: not slow.
    awareness: u32,
    /// This member's own incarnation, as sent in its messages.
    incarnation: u16,
    /// The lowest incarnation in which a suspicion of this member still raises `awareness`. So each incarnation does
    /// that at most once.
    first_uncounted_incarnation: u16,
    suspicions: Suspicions,
    heartbeats: Heartbeats,
    down: BTreeSet<Slot>,
    /// Members that others reported dead, with the timer that ends their time to refute it.
    reported_dead: BTreeMap<Slot, TimerKey>,
    /// The highest run that any member can plausibly be in.
    latest_run: u32,
    /// The number of members of which nothing has been heard yet.
    unheard_members: usize,
    /// The shortened pause between exchanges while members are unknown. `None`: the usual period applies.
    quick_exchange_ms: Option<u64>,
    /// The timer of the next exchange.
    exchange_timer: Option<TimerKey>,
    /// The last verdict reported to the caller, for each member that is not alive.
    reported: BTreeMap<Slot, Verdict>,
    /// Members whose verdict may have changed since it was last reported.
    changed: BTreeSet<Slot>,
    effects: Vec<Effect>,
}

impl Gossip {
    /// `run` must be larger than in any earlier run of this member that others have heard of. `addr` is its own address; it is not sent to
    /// others.
    pub fn new(me: Number, addr: SocketAddr, run: u32, seed: u64, settings: Settings) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let config = settings.foca_config(1);
        let foca =
            Foca::new(MemberId { slot: ME, run }, config, SmallRng::seed_from_u64(rng.random()), FocaCodec);
        let mut gossip = Self {
            roster: RosterView::new(me, addr),
            foca,
            rng,
            settings,
            known: KnownStates::default(),
            timers: BTreeMap::new(),
            timers_started: 0,
            now: 0,
            paused_ms: 0,
            probe: None,
            awareness: 0,
            incarnation: 0,
            first_uncounted_incarnation: 0,
            suspicions: Suspicions::default(),
            heartbeats: Heartbeats::default(),
            down: BTreeSet::new(),
            reported_dead: BTreeMap::new(),
            latest_run: u32::MAX,
            unheard_members: 0,
            quick_exchange_ms: None,
            exchange_timer: None,
            reported: BTreeMap::new(),
            changed: BTreeSet::new(),
            effects: Vec::new(),
        };
        gossip.start_timer(gossip.settings.contact_dead_ms, TimerEvent::ContactDead);
        gossip.exchange_soon();
        gossip
    }

    /// Sets the highest run that any member can plausibly be in. Updates about higher runs are ignored: a member declared
    /// dead in the highest possible run could never refute that.
    pub fn set_latest_run(&mut self, run: u32) {
        self.latest_run = run;
    }

    pub(crate) fn is_plausible_run(&self, run: u32) -> bool {
        run <= self.latest_run.max(self.foca.identity().run)
    }

    /// Runs the timers that are due. To be called at the time that `next_timer` returns.
    pub fn tick(&mut self, now: u64) -> Vec<Effect> {
        self.advance_clock(now);
        let mut out = Vec::new();
        while let Some(entry) = self.timers.first_entry().filter(|entry| entry.key().due <= self.now) {
            let mut output = FocaOutput::default();
            match entry.remove() {
                TimerEvent::ContactDead => self.contact_dead(&mut output),
                TimerEvent::StartExchange => self.start_periodic_exchange(),
                TimerEvent::DeclareDead(id, incarnation) => self.declare_dead(id, incarnation, &mut output),
                TimerEvent::SendHeartbeat => self.send_heartbeat(),
                TimerEvent::HeartbeatOverdue(slot) => self.probe_silent(slot),
                TimerEvent::AnswerOverdue(slot) => self.suspect_silent(slot, &mut output),
                TimerEvent::Foca(timer) => {
                    if matches!(timer, Timer::ProbeRandomMember(_)) {
                        self.count_probe_result();
                    }
                    let _ = self.foca.handle_timer(timer, &mut output);
                }
            }
            out.extend(self.apply_foca_output(output));
        }
        debug_assert!(self.known_matches_foca(), "the copy of foca's member states differs from foca");
        out
    }

    fn known_matches_foca(&self) -> bool {
        let mut others = self.foca.iter_membership_state().filter(|member| member.id().slot != ME);
        others.all(|member| self.known.get(member.id().slot).is_some_and(|known| known.matches(member)))
    }

    pub fn next_timer(&self) -> Option<u64> {
        self.timers.keys().next().map(|key| key.due.saturating_add(self.paused_ms))
    }

    /// This member's opinion of every other member on the roster.
    pub fn verdicts(&self) -> impl Iterator<Item = (Number, Verdict)> {
        self.roster.others().map(|(number, slot)| (number, self.verdict_on(slot)))
    }

    /// How many members are known only from the roster.
    pub fn unheard_members(&self) -> usize {
        self.unheard_members
    }

    /// How slow this member considers itself. 0: not slow.
    pub fn awareness(&self) -> u32 {
        self.awareness
    }

    fn verdict_on(&self, slot: Slot) -> Verdict {
        if self.down.contains(&slot) {
            Verdict::Down
        } else if self.suspicions.by_slot.contains_key(&slot) {
            Verdict::Suspect
        } else {
            Verdict::Alive
        }
    }

    fn start_timer(&mut self, after: u64, event: TimerEvent) -> TimerKey {
        self.timers_started += 1;
        let key = TimerKey { due: self.now.saturating_add(after), sequence: self.timers_started };
        self.timers.insert(key, event);
        key
    }

    /// Carries out what foca asked for, and returns the effects.
    fn apply_foca_output(&mut self, output: FocaOutput) -> Vec<Effect> {
        output.notifications.into_iter().for_each(|note| self.handle_notification(note));
        let mut has_new_suspect = false;
        for (timer, after) in output.timers {
            if let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = timer {
                has_new_suspect |= self.start_suspicion(member_id, incarnation, timer);
            } else {
                self.start_foca_timer(timer, after);
            }
        }
        output.sent.iter().for_each(|packet| self.send_foca_packet(packet));
        if has_new_suspect {
            // The accusation of a new suspect travels with the next messages, so send some now.
            let mut extra_output = FocaOutput::default();
            let _ = self.foca.gossip(&mut extra_output);
            extra_output.sent.iter().for_each(|packet| self.send_foca_packet(packet));
        }
        for slot in core::mem::take(&mut self.changed) {
            self.report_verdict(slot);
        }
        core::mem::take(&mut self.effects)
    }

    fn handle_notification(&mut self, note: OwnedNotification<MemberId>) {
        match note {
            OwnedNotification::MemberUp(id) => {
                self.down.remove(&id.slot);
                self.changed.insert(id.slot);
            }
            OwnedNotification::MemberDown(id) => self.mark_dead(id),
            OwnedNotification::Rename(before, id) => {
                self.report_new_run(&before, &id);
                self.update_suspicion(id.slot);
            }
            OwnedNotification::Rejoin(_) => self.reset_incarnation(),
            OwnedNotification::Active | OwnedNotification::Idle | OwnedNotification::Defunct => {}
        }
    }

    fn start_foca_timer(&mut self, timer: Timer<MemberId>, after: Duration) {
        let after = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
        match timer {
            Timer::ProbeRandomMember(_) | Timer::SendIndirectProbe { .. } => {
                // A slow member probes less often, and waits longer for responses.
                let after = after.saturating_mul(u64::from(self.awareness) + 1);
                self.start_timer(after, TimerEvent::Foca(timer));
            }
            // `start_suspicion` starts this timer, with a timeout of its own.
            Timer::ChangeSuspectToDown { .. } => {}
            // A dead member stays known as long as it is on the roster.
            Timer::RemoveDown(_) => {}
            Timer::PeriodicAnnounce(_) | Timer::PeriodicAnnounceDown(_) | Timer::PeriodicGossip(_) => {
                self.start_timer(after, TimerEvent::Foca(timer));
            }
        }
    }

    fn report_verdict(&mut self, slot: Slot) {
        let verdict = self.verdict_on(slot);
        let last_reported = self.reported.remove(&slot).unwrap_or(Verdict::Alive);
        if verdict != Verdict::Alive {
            self.reported.insert(slot, verdict);
        }
        if verdict != last_reported
            && let Some(member) = self.roster.member(slot)
        {
            self.effects.push(Effect::Verdict { of: member.number, verdict });
        }
    }
}
