//! Keeps the sessions of this manager and a queue of changes for each.

use super::recent_events::RecentEvents;
use super::session_queue::{Next, Queue};
use super::session_requests::{NotSent, SessionQuestions};
use super::shared_members::{EncodedMembers, SharedMembers};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_model::{Assignment, Change, NodeId, Revision, SessionId};
use swarm_proto::v1;
use swarm_state::{AffectedNodes, Event, State};
use tokio::sync::{Notify, watch};

/// Changes of gossip members wake all sessions only while at most this many are open. Otherwise each node that joins would cause a
/// message to every other one. Sessions also look for such changes with each heartbeat.
const MAX_SESSIONS_TO_WAKE: usize = 100;
/// After all sessions were woken, the next wake-up waits this long per open session. That limits these messages to a
/// thousand a second.
const WAKE_PAUSE_PER_SESSION: Duration = Duration::from_millis(1);

/// Why this manager ends a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndReason {
    /// The node opened a newer session with this manager.
    Replaced,
    /// This manager stops.
    Stopping,
    /// This manager has had no contact with a majority for too long, so its state may be out of date.
    Stale,
    /// This manager's disk is full or does not respond, so it receives no changes.
    Full,
    /// This manager has fallen behind the leader.
    Behind,
}

impl EndReason {
    /// The reason, as the node logs it.
    pub fn sentence(self) -> &'static str {
        match self {
            Self::Replaced => "the node has opened a newer session",
            Self::Stopping => "this manager is stopping; the node connects to another one",
            Self::Stale => {
                "this manager cannot reach a majority of managers; the node connects to another one"
            }
            Self::Full => {
                "this manager's disk is full or not responding, so it receives no changes; the node connects to another one"
            }
            Self::Behind => "this manager is lagging behind the others; the node connects to another one",
        }
    }
}

/// The changes and requests that one session still has to send. Bounded: see [`Queue`] and [`SessionQuestions`].
#[derive(Debug)]
pub struct Outbox {
    pub session: SessionId,
    queue: Mutex<Queue>,
    pub questions: SessionQuestions,
    wakeup: Notify,
    node_changed: Notify,
    ended: watch::Sender<Option<EndReason>>,
    /// The last revision whose rules the node has loaded into its kernel.
    programmed: watch::Sender<Revision>,
}

impl Outbox {
    fn new(session: SessionId, revision: Revision) -> Self {
        Self {
            session,
            queue: Mutex::new(Queue::starting_at(revision)),
            questions: SessionQuestions::default(),
            wakeup: Notify::new(),
            node_changed: Notify::new(),
            ended: watch::Sender::new(None),
            programmed: watch::Sender::new(0),
        }
    }

    /// Makes the session look for changes.
    pub fn wake(&self) {
        self.wakeup.notify_one();
    }

    pub fn set_programmed(&self, revision: Revision) {
        self.programmed.send_replace(revision);
    }

    /// Waits until the node has acknowledged all its changes up to this revision, which this manager must have applied.
    pub async fn wait_programmed(&self, revision: Revision) {
        let needed = self.queue.lock().revision_covering(revision);
        // Cannot fail: `self` has the sender.
        let _ = self.programmed.subscribe().wait_for(|programmed| *programmed >= needed).await;
    }

    /// Sends a request to the node and waits for the response. `None`: the session has ended.
    pub async fn ask(&self, question: v1::Question) -> Result<Option<v1::Answer>, NotSent> {
        let mut open = self.questions.add(question)?;
        self.wakeup.notify_one();
        Ok(open.answer().await)
    }

    /// Waits until there is something to send. If nobody waits when that happens, the next call returns at
    /// once.
    pub async fn wait_for_messages(&self) {
        self.wakeup.notified().await;
    }

    /// Waits until the node's own record has changed.
    pub async fn node_changed(&self) {
        self.node_changed.notified().await;
    }

    pub async fn ended(&self) -> EndReason {
        let mut ended = self.ended.subscribe();
        match ended.wait_for(Option::is_some).await {
            Ok(reason) => reason.unwrap_or(EndReason::Stopping),
            Err(_) => EndReason::Stopping,
        }
    }

    fn push(&self, index: Revision, changes: Vec<Change>) {
        self.queue.lock().push(index, changes);
        self.wake();
    }

    fn end(&self, reason: EndReason) {
        self.ended.send_replace(Some(reason));
    }
}

/// An assignment for one session.
#[derive(Debug)]
pub struct Delivery {
    pub assignment: Assignment,
    /// Those that `assignment` lacks.
    pub members: EncodedMembers,
}

#[derive(Debug, Default)]
pub struct SessionRegistry {
    sessions: Mutex<Sessions>,
}

#[derive(Debug, Default)]
struct Sessions {
    open: BTreeMap<NodeId, Arc<Outbox>>,
    /// The latest events, for nodes that had a session with another manager a moment ago.
    recent: RecentEvents<Event>,
    /// They concern every session, so they are kept once and not in each queue.
    members: SharedMembers,
    /// When changes of members last woke all sessions.
    woken: Option<Instant>,
    stopping: bool,
    /// Why new sessions are rejected.
    refused: Option<EndReason>,
}

impl SessionRegistry {
    /// Rejects new sessions for this reason, or accepts them again (`None`). True: this is a change.
    pub fn set_refusal(&self, reason: Option<EndReason>) -> bool {
        let mut sessions = self.sessions.lock();
        let has_changed = sessions.refused != reason;
        sessions.refused = reason;
        has_changed
    }

    pub fn refusal(&self) -> Option<EndReason> {
        self.sessions.lock().refused
    }

    /// Opens a session's queue. Ends an older session of the same node.
    pub fn open(&self, node: NodeId, session: SessionId, revision: Revision) -> Arc<Outbox> {
        let outbox = Arc::new(Outbox::new(session, revision));
        let mut sessions = self.sessions.lock();
        if sessions.stopping {
            outbox.end(EndReason::Stopping);
        }
        if let Some(older) = sessions.open.insert(node, outbox.clone()) {
            older.end(EndReason::Replaced);
        }
        outbox
    }

    /// Removes this session. False: the node has a newer session with this manager.
    pub fn close(&self, node: NodeId, outbox: &Arc<Outbox>) -> bool {
        let mut sessions = self.sessions.lock();
        let is_current = sessions.open.get(&node).is_some_and(|open| Arc::ptr_eq(open, outbox));
        if is_current {
            sessions.open.remove(&node);
        }
        is_current
    }

    /// The open session of this node.
    pub fn session_of(&self, node: NodeId) -> Option<Arc<Outbox>> {
        self.sessions.lock().open.get(&node).cloned()
    }

    pub fn holds(&self, node: NodeId) -> bool {
        self.sessions.lock().open.contains_key(&node)
    }

    /// The number of open sessions.
    pub fn count(&self) -> usize {
        self.sessions.lock().open.len()
    }

    /// Ends all current sessions.
    pub fn end_all(&self, reason: EndReason) {
        self.sessions.lock().open.values().for_each(|outbox| outbox.end(reason));
    }

    /// Ends all current and future sessions.
    pub fn stop(&self) {
        let mut sessions = self.sessions.lock();
        sessions.stopping = true;
        sessions.open.values().for_each(|outbox| outbox.end(EndReason::Stopping));
    }

    /// Queues the changes for each session. `state` is the state after these events.
    pub fn publish(&self, state: &State, index: Revision, events: &[Event]) {
        if events.is_empty() {
            return;
        }
        let mut sessions = self.sessions.lock();
        for event in events {
            let may_affect_assignments = !matches!(event, Event::NodeChanged(_) | Event::LockChanged);
            if may_affect_assignments {
                sessions.recent.push(index, *event);
            }
        }
        let mut others = Vec::new();
        for event in events {
            match event {
                Event::MemberChanged(node) => sessions.members.note_change(state, index, *node),
                other => others.push(*other),
            }
        }
        if others.len() < events.len() {
            sessions.wake_for_members(Instant::now());
        }
        sessions.queue_changes(state, index, &others);
    }

    /// The changes that lead from `node`'s assignment at this revision to the current one. `None` if some are no longer known.
    pub fn changes_after(&self, state: &State, node: &NodeId, revision: Revision) -> Option<Vec<Change>> {
        let events: Vec<Event> = self.sessions.lock().recent.after(revision)?.copied().collect();
        Some(state.changes_for(node, &events))
    }

    /// `state` is the current state.
    pub fn complete(&self, state: &State, node: &NodeId) -> Delivery {
        let assignment = Assignment::Complete(state.assigned_without_members(node));
        Delivery { assignment, members: self.sessions.lock().members.all() }
    }

    /// Returns what a session has to send next: the changes since its last assignment, or a complete one if there were too many.
    /// `state` is the current state.
    pub fn take(&self, state: &State, node: &NodeId, outbox: &Outbox) -> Option<Delivery> {
        let sent = outbox.queue.lock().sent();
        // A node can resume with another manager only from a revision whose later events are still known. So an idle node gets the
        // current revision before those events are dropped.
        let must_send_revision = self.sessions.lock().recent.forgets_soon(sent);
        let members = self.sessions.lock().members.changed_after(sent);
        if let Some(members) = members {
            let next = outbox.queue.lock().take(state.revision(), must_send_revision || !members.is_empty());
            match next {
                Next::Nothing => return None,
                Next::Incremental(assignment) => return Some(Delivery { assignment: *assignment, members }),
                Next::StartOver => {}
            }
        }
        *outbox.queue.lock() = Queue::starting_at(state.revision());
        Some(self.complete(state, node))
    }

    /// Makes every session start again with a complete assignment of this state or a later one.
    pub fn restart_all(&self, state: &State) {
        let mut sessions = self.sessions.lock();
        sessions.recent = RecentEvents::starting_at(state.revision());
        sessions.members = SharedMembers::of(state);
        for outbox in sessions.open.values() {
            outbox.queue.lock().overflow();
            outbox.wake();
            outbox.node_changed.notify_one();
        }
    }
}

impl Sessions {
    fn queue_changes(&self, state: &State, index: Revision, events: &[Event]) {
        if self.open.is_empty() {
            return;
        }
        let affected: Vec<(&NodeId, &Arc<Outbox>)> = match state.affected_nodes(events) {
            AffectedNodes::All => self.open.iter().collect(),
            AffectedNodes::Nodes(nodes) => {
                nodes.iter().filter_map(|node| self.open.get_key_value(node)).collect()
            }
        };
        for (node, outbox) in affected {
            let changes = state.changes_for(node, events);
            if !changes.is_empty() {
                outbox.push(index, changes);
            }
        }
        for event in events {
            if let Event::NodeChanged(node) | Event::NodeRemoved(node) = event
                && let Some(outbox) = self.open.get(node)
            {
                outbox.node_changed.notify_one();
            }
        }
    }

    fn wake_for_members(&mut self, now: Instant) {
        if self.open.len() > MAX_SESSIONS_TO_WAKE {
            return;
        }
        let pause = WAKE_PAUSE_PER_SESSION.saturating_mul(u32::try_from(self.open.len()).unwrap_or(u32::MAX));
        if self.woken.is_none_or(|woken| now.saturating_duration_since(woken) >= pause) {
            self.woken = Some(now);
            self.open.values().for_each(|outbox| outbox.wake());
        }
    }
}
