//! Wraps `swarm_gossip::Gossip`, which makes the decisions: encrypts and decrypts its frames, and records its results. The sockets are in
//! `task` and `streams`.

use super::assigned::GossipAssignment;
use super::member_log::VerdictLog;
use super::streams::{StreamReply, StreamRequest};
use super::{GossipKey, KeyRing, Liveness};
use std::net::SocketAddr;
use std::sync::Arc;
use swarm_gossip::frame::MAX_DATAGRAM;
use swarm_gossip::{Dropped, Effect, Exchange, Gossip, Inbox, Number, Opened, Outbox, Roster, Settings};
use swarm_health::tunnels::Probe;
use swarm_model::{self as model, NodeId};
use tokio::time::Instant;
use zeroize::Zeroizing;

/// The cost of handling a frame, and each notification in it, in units of work. `task.rs` limits how many units are spent in a second.
const FRAME_WORK: u32 = 1;
/// The work of a frame that cannot be decrypted.
const DECRYPT_WORK: u32 = 5;
/// This many bytes of a message count as one notification.
const UPDATE_BYTES: u32 = 24;

/// A datagram to send, or a stream to open.
pub(super) enum Outgoing {
    Datagram { frame: Vec<u8>, to: SocketAddr },
    Stream { with: Number, to: SocketAddr },
}

/// The identity of this node in one run.
#[derive(Clone, Copy)]
pub(super) struct MemberIdentity {
    pub number: Number,
    pub addr: SocketAddr,
    pub run: u32,
}

pub(super) struct LocalMember {
    number: Number,
    addr: SocketAddr,
    gossip: Gossip,
    inbox: Inbox,
    outbox: Outbox,
    ring: KeyRing,
    /// The keys that `ring` was made from.
    keys: Vec<model::GossipKey>,
    roster: Arc<Roster>,
    /// The member that is being probed, and since when.
    probed: Option<(Number, Instant)>,
    begun: Instant,
    liveness: Arc<Liveness>,
    /// The work done since the last call of `take_work`.
    work: u32,
    log: VerdictLog,
    /// A later run that others have heard of, though this node never began it.
    later_run: Option<u32>,
}

impl LocalMember {
    pub(super) fn new(me: MemberIdentity, seed: u64, liveness: Arc<Liveness>) -> Self {
        Self {
            number: me.number,
            addr: me.addr,
            gossip: Gossip::new(me.number, me.addr, me.run, seed, Settings::default()),
            inbox: Inbox::new(me.number),
            outbox: Outbox::new(me.number, me.run),
            ring: KeyRing::default(),
            keys: Vec::new(),
            roster: Arc::default(),
            probed: None,
            begun: Instant::now(),
            liveness,
            work: 0,
            log: VerdictLog::new(),
            later_run: None,
        }
    }

    /// Returns a later run that others ascribe to this node, if one was found since the last call. They ignore this node
    /// until it begins a run that is later still.
    pub(super) fn take_later_run(&mut self) -> Option<u32> {
        self.later_run.take()
    }

    /// Sets the highest run that any member can be in by now.
    pub(super) fn set_latest_run(&mut self, latest: u32) {
        self.inbox.set_latest_boot(latest);
        self.gossip.set_latest_run(latest);
    }

    /// Begins a new run as after a restart. What is known of other members is forgotten, because they may begin runs with lower numbers
    /// too. Frames that were accepted before are still refused.
    pub(super) fn start_again(&mut self, run: u32, seed: u64, is_relied_on: bool) -> Vec<Outgoing> {
        self.gossip = Gossip::new(self.number, self.addr, run, seed, Settings::default());
        self.outbox = Outbox::new(self.number, run);
        self.begun = Instant::now();
        self.probed = None;
        self.later_run = None;
        self.liveness.retain(|_| false);
        let mut effects = self.gossip.set_roster(self.now(), &self.roster);
        effects.extend(self.gossip.set_relied_on(self.now(), is_relied_on));
        self.apply_effects(effects)
    }

    /// Begins a new run as after a restart, but keeps what is known of other members.
    pub(super) fn begin_run(&mut self, run: u32) -> Vec<Outgoing> {
        self.outbox = Outbox::new(self.number, run);
        let effects = self.gossip.begin_run(self.now(), run);
        self.apply_effects(effects)
    }

    pub(super) fn liveness(&self) -> Arc<Liveness> {
        self.liveness.clone()
    }

    /// Returns the work done since the last call.
    pub(super) fn take_work(&mut self) -> u32 {
        std::mem::take(&mut self.work)
    }

    /// Probes a node out of turn.
    pub(super) fn ask(&mut self, node: &NodeId) -> Vec<Outgoing> {
        let effects = Number::of(node).map(|number| self.gossip.ask(self.now(), &number));
        self.apply_effects(effects.unwrap_or_default())
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.gossip.next_timer().map(|ms| self.begun + std::time::Duration::from_millis(ms))
    }

    pub(super) fn tick(&mut self) -> Vec<Outgoing> {
        let effects = self.gossip.tick(self.now());
        self.apply_effects(effects)
    }

    fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Adopts the members and keys that are assigned now.
    pub(super) fn set_assignment(&mut self, assignment: &GossipAssignment) -> Vec<Outgoing> {
        if self.keys != assignment.keys {
            let key = |k: &model::GossipKey| GossipKey {
                generation: k.generation,
                secret: Zeroizing::new(k.secret.0),
            };
            self.ring = KeyRing::new(assignment.keys.iter().map(key).collect());
            self.keys.clone_from(&assignment.keys);
        }
        self.roster = Arc::new(self.roster.with_members(&assignment.roster));
        let members: std::collections::BTreeSet<_> =
            assignment.roster.iter().map(|(number, _)| number.node()).collect();
        self.inbox.admit(assignment.roster.iter().map(|(number, _)| *number));
        self.liveness.retain(|node| members.contains(node));
        let mut effects = self.gossip.set_roster(self.now(), &self.roster);
        effects.extend(self.gossip.set_relied_on(self.now(), assignment.is_relied_on));
        self.apply_effects(effects)
    }

    pub(super) fn receive_datagram(&mut self, frame: &[u8]) -> Vec<Outgoing> {
        if frame.len() > MAX_DATAGRAM {
            self.drop_frame(Dropped::BadFormat);
            return Vec::new();
        }
        if let Some(probe) = Probe::among_gossip(frame) {
            self.work += FRAME_WORK;
            self.liveness.contacts.note_port_probe(probe);
            return Vec::new();
        }
        let Some(opened) = self.open(frame) else { return Vec::new() };
        self.count_work(&opened.message);
        let effects = self.gossip.receive(self.now(), opened.sender, &opened.message);
        self.apply_effects(effects.unwrap_or_default())
    }

    /// Answers a request of a stream at once. `None` as the answer closes the stream.
    pub(super) fn answer_stream(&mut self, request: StreamRequest) -> Vec<Outgoing> {
        match request {
            StreamRequest::Opened { with, reply } => {
                let (exchange, message) = self.gossip.open(with);
                let answer = self
                    .seal(with, &message)
                    .map(|frame| StreamReply { frames: vec![frame], next: Some(exchange) });
                let _ = reply.send(answer);
                Vec::new()
            }
            StreamRequest::Frame { exchange, frame, reply } => {
                let (answer, outgoing) = self.proceed(exchange, &frame);
                let _ = reply.send(answer);
                outgoing
            }
        }
    }

    /// Handles one frame of a stream. Returns the reply on that stream, and what is to be sent to other members.
    fn proceed(&mut self, exchange: Option<Exchange>, frame: &[u8]) -> (Option<StreamReply>, Vec<Outgoing>) {
        let Some(Opened { sender, message }) = self.open(frame) else { return (None, Vec::new()) };
        self.count_work(&message);
        let Ok(progress) = self.gossip.proceed(self.now(), exchange, (sender, &message)) else {
            return (None, Vec::new());
        };
        let frames: Option<Vec<_>> =
            progress.messages.iter().map(|message| self.seal(sender, message)).collect();
        let answer = frames.map(|frames| StreamReply { frames, next: progress.next });
        (answer, self.apply_effects(progress.effects))
    }

    /// Counts the work for the notifications in a message.
    fn count_work(&mut self, message: &[u8]) {
        let notifications = u32::try_from(message.len()).unwrap_or(u32::MAX) / UPDATE_BYTES;
        self.work = self.work.saturating_add(notifications * FRAME_WORK);
    }

    fn seal(&mut self, to: Number, message: &[u8]) -> Option<Vec<u8>> {
        self.outbox.seal(&mut self.ring, to, message)
    }

    fn open(&mut self, frame: &[u8]) -> Option<Opened> {
        match self.inbox.open(&mut self.ring, frame) {
            Ok(opened) => {
                self.work += FRAME_WORK;
                Some(opened)
            }
            Err(why) => {
                self.drop_frame(why);
                None
            }
        }
    }

    fn drop_frame(&mut self, why: Dropped) {
        self.liveness.count_dropped(why);
        self.work += if why == Dropped::NotAuthentic { DECRYPT_WORK } else { FRAME_WORK };
    }

    fn apply_effects(&mut self, effects: Vec<Effect>) -> Vec<Outgoing> {
        effects.into_iter().filter_map(|effect| self.apply_effect(effect)).collect()
    }

    fn note_heard(&self, node: NodeId, is_check_probe: bool, is_check_response: bool) {
        self.liveness.contacts.note(node, |contact, now| {
            contact.heard = Some(now);
            if is_check_response {
                contact.answered = Some(now);
            }
        });
        // The other node has sent a probe for a check, so it may be missing frames from this one. If this one sends it
        // a hello frame on the data path, both learn which direction is broken.
        if is_check_probe {
            self.liveness.contacts.greet([node]);
        }
    }

    /// Only one probe is pending at a time, so the previous one counts as missed if it is still unanswered.
    fn note_probe(&mut self, member: Number) {
        let unanswered = self.probed.replace((member, Instant::now()));
        if let Some((silent, _)) = unanswered {
            self.liveness.contacts.note(silent.node(), |contact, now| contact.missed = Some(now));
            self.liveness.contacts.greet([silent.node()]);
        }
    }

    fn note_answer(&mut self, member: Number) {
        let Some((_, sent_at)) = self.probed.take_if(|(probed, _)| *probed == member) else { return };
        let took = sent_at.elapsed();
        self.liveness.set_round_trip(member.node(), took);
        self.liveness.contacts.note(member.node(), |contact, now| contact.round_trip = Some((now, took)));
    }

    fn apply_effect(&mut self, effect: Effect) -> Option<Outgoing> {
        match effect {
            Effect::Send { to, addr, message } => {
                let frame = self.seal(to, &message)?;
                return Some(Outgoing::Datagram { frame, to: addr });
            }
            Effect::Exchange { with, addr } => return Some(Outgoing::Stream { with, to: addr }),
            Effect::Verdict { of, verdict } => {
                self.log.write(of, verdict);
                self.liveness.set(of.node(), verdict);
            }
            Effect::Unanswered { of } => self.liveness.set_unanswered(of.node()),
            Effect::FirstNews { of } => self.liveness.set_heard(of.node()),
            Effect::Started { of } => {
                self.liveness.contacts.note(of.node(), |contact, now| contact.started = Some(now));
            }
            Effect::Heard { of, asks, answers } => self.note_heard(of.node(), asks, answers),
            Effect::Relayed { of } => {
                self.liveness.contacts.note(of.node(), |contact, now| contact.relayed = Some(now));
            }
            Effect::Overdue { of } => self.liveness.contacts.greet([of.node()]),
            Effect::Probe { of } => self.note_probe(of),
            Effect::LaterRun { run } => self.later_run = self.later_run.max(Some(run)),
            Effect::Answer { of } => self.note_answer(of),
        }
        None
    }
}
