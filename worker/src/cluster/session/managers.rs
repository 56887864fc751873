//! The managers that this worker can connect to: their addresses, the current session, and why there is none.

use super::candidates::candidates;
use super::failures::{SessionFailure, SessionFailures, Severity};
use crate::WorkerConfig;
use crate::cluster::assignment::Assignments;
use crate::cluster::dial::Dial;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{ManagerPeer, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;

/// The manager of the current session.
#[derive(Clone)]
pub(crate) struct Current {
    pub(crate) addr: String,
    /// The manager's node id, as the manager sent it; `None` if the manager's release is too old to send it.
    pub(crate) node: Option<NodeId>,
    pub(crate) channel: Channel,
}

/// An address of a manager, and the connection to it if there is one.
pub(crate) struct Route {
    pub(crate) addr: String,
    pub(crate) channel: Option<Channel>,
}

/// After this many heartbeat intervals without a message, the path to the manager is tested. The session ends somewhat later.
const OVERDUE_HEARTBEATS: u32 = 2;

/// The reachability of managers, as seen by this node's sessions.
pub(crate) struct ManagerReachability {
    /// The manager of the session, and when its last message came.
    pub(crate) heard: Option<(NodeId, Instant)>,
    /// Managers that were not reached or are silent, and when that was noticed.
    pub(crate) lost: BTreeMap<NodeId, Instant>,
}

pub(crate) struct Managers {
    dial: Arc<dyn Dial>,
    node: NodeId,
    seeds: Mutex<Vec<String>>,
    /// Addresses that an operator named. They are tried first, and at once.
    named: watch::Sender<Vec<String>>,
    assignments: Arc<Assignments>,
    /// The address of the manager in this daemon, if there is one.
    own_manager: watch::Sender<Option<String>>,
    current: watch::Sender<Option<Current>>,
    /// Why there is no session, by the managers' addresses; empty while there is one.
    failures: Mutex<SessionFailures>,
    /// Why there is no session, if that is not about one address; empty while there is one.
    other_reason: Mutex<String>,
    /// When the last message of the session's manager came, and how long after it the next one is due.
    heard: Mutex<Option<(Instant, Duration)>>,
    /// When managers were last not reached, by their addresses.
    lost: Mutex<BTreeMap<String, Instant>>,
    clock_ahead_ms: Mutex<Option<i64>>,
    /// The source address that a manager has seen this node's session come from.
    seen_from: Mutex<Option<IpAddr>>,
    /// The id of this process's last session; empty before the first session. It is never written to disk, so a daemon that runs on a copy
    /// of this node's files does not have it.
    last_session: Mutex<String>,
}

impl Managers {
    pub(crate) fn new(config: &WorkerConfig, dial: Arc<dyn Dial>, assignments: Arc<Assignments>) -> Self {
        Self {
            dial,
            node: config.node,
            seeds: Mutex::new(config.seeds.clone()),
            named: watch::Sender::new(Vec::new()),
            assignments,
            own_manager: watch::Sender::new(None),
            current: watch::Sender::new(None),
            failures: Mutex::default(),
            other_reason: Mutex::new("no manager has been reached yet".into()),
            heard: Mutex::default(),
            lost: Mutex::default(),
            clock_ahead_ms: Mutex::new(None),
            seen_from: Mutex::new(None),
            last_session: Mutex::default(),
        }
    }

    /// All known addresses, in the order to try them.
    pub(crate) fn candidates(&self) -> Vec<String> {
        let own = self.own_manager.borrow().clone();
        let seeds = self.seeds.lock().clone();
        self.assignments.read(|a| candidates(self.node, own.as_deref(), &a.managers, &seeds))
    }

    /// Sets the managers to try besides those of the assignment.
    pub(crate) fn set_seeds(&self, seeds: Vec<String>) {
        *self.seeds.lock() = seeds;
    }

    /// Ends the current session and tries these addresses first. They must be among the seeds.
    pub(crate) fn prefer_managers(&self, addresses: Vec<String>) {
        self.named.send_replace(addresses);
    }

    pub(crate) fn watch_named(&self) -> watch::Receiver<Vec<String>> {
        self.named.subscribe()
    }

    /// The addresses that an operator named last.
    pub(crate) fn named(&self) -> Vec<String> {
        self.named.borrow().clone()
    }

    /// The connection of the session, then all known managers in the order to try them. The manager of the session appears twice, so that
    /// it is dialed again if its connection has broken.
    pub(crate) fn routes(&self) -> Vec<Route> {
        let current = self.current.borrow().clone();
        let current = current.map(|current| Route { addr: current.addr, channel: Some(current.channel) });
        let known = self.candidates().into_iter().map(|addr| Route { addr, channel: None });
        current.into_iter().chain(known).collect()
    }

    /// The address of the session's manager, if that has this node ID.
    pub(crate) fn session_address(&self, manager: &str) -> Option<String> {
        let current = self.current.borrow().clone()?;
        (current.node?.as_str() == manager).then_some(current.addr)
    }

    pub(crate) fn dialer(&self) -> Arc<dyn Dial> {
        self.dial.clone()
    }

    pub(crate) async fn dial(&self, addr: &str) -> Result<Channel, String> {
        self.dial.manager(addr).await
    }

    /// Dials a bulk connection if `bulk_to` has the manager's ID.
    pub(crate) async fn dial_for_streams(
        &self,
        addr: &str,
        bulk_to: Option<NodeId>,
    ) -> Result<Channel, String> {
        self.dial.streams(addr, bulk_to).await
    }

    pub(crate) fn set_own_manager(&self, addr: Option<String>) {
        self.own_manager.send_if_modified(|own| {
            let changed = *own != addr;
            *own = addr;
            changed
        });
    }

    pub(crate) fn watch_own_manager(&self) -> watch::Receiver<Option<String>> {
        self.own_manager.subscribe()
    }

    pub(crate) fn set_session(&self, current: Current, beat: Duration) {
        self.failures.lock().clear();
        self.other_reason.lock().clear();
        self.note_heard(beat);
        self.current.send_replace(Some(current));
    }

    pub(crate) fn last_session(&self) -> String {
        self.last_session.lock().clone()
    }

    pub(crate) fn set_last_session(&self, session: String) {
        *self.last_session.lock() = session;
    }

    /// The source address of this node's last session, as its manager has seen it. `None` if the manager's release is too old to send it.
    pub(crate) fn seen_from(&self) -> Option<IpAddr> {
        *self.seen_from.lock()
    }

    pub(crate) fn set_seen_from(&self, addr: Option<IpAddr>) {
        *self.seen_from.lock() = addr.map(|addr| addr.to_canonical());
    }

    /// How far this host's clock is ahead of its manager's; `None` until a manager has sent its time.
    pub(crate) fn clock_ahead_ms(&self) -> Option<i64> {
        *self.clock_ahead_ms.lock()
    }

    /// Compares this host's clock with the time that a manager has just sent. `manager_ms` is 0 if the manager's release is too old to send
    /// it.
    pub(crate) fn compare_clock(&self, manager_ms: u64) {
        let own_ms = i64::try_from(swarm_os::now_ms()).unwrap_or(i64::MAX);
        if let Some(manager_ms) = i64::try_from(manager_ms).ok().filter(|ms| *ms != 0) {
            *self.clock_ahead_ms.lock() = Some(own_ms.saturating_sub(manager_ms));
        }
    }

    /// Notes that there is no session, for a reason that is not about one address.
    pub(crate) fn set_no_session(&self, why: String) {
        self.current.send_replace(None);
        *self.other_reason.lock() = why;
    }

    /// Notes why there is no session with the manager at this address.
    pub(crate) fn note_failure(&self, addr: &str, failure: SessionFailure) {
        self.set_no_session(failure.reason.clone());
        if failure.severity == Severity::Unreachable {
            let known = self.candidates();
            let mut lost = self.lost.lock();
            lost.retain(|addr, _| known.contains(addr));
            lost.insert(addr.to_owned(), Instant::now());
        }
        self.failures.lock().note(addr, failure, std::time::Instant::now());
    }

    /// Records that a message of the manager has arrived. `beat` is the heartbeat interval.
    pub(crate) fn note_heard(&self, beat: Duration) {
        *self.heard.lock() = Some((Instant::now(), beat));
    }

    pub(crate) fn reachability(&self) -> ManagerReachability {
        let session = self.session_manager().zip(*self.heard.lock());
        let failures = self.lost.lock().clone();
        let failed_at =
            |manager: &ManagerPeer| Some((manager.node, *failures.get(&manager.addr.to_string())?));
        let mut lost: BTreeMap<NodeId, Instant> =
            self.assignments.read(|assigned| assigned.managers.iter().filter_map(failed_at).collect());
        let Some((manager, (heard_at, beat))) = session else {
            return ManagerReachability { heard: None, lost };
        };
        let overdue_at = heard_at + beat * OVERDUE_HEARTBEATS;
        if overdue_at < Instant::now() {
            lost.insert(manager, overdue_at);
        }
        ManagerReachability { heard: Some((manager, heard_at)), lost }
    }

    pub(crate) fn watch_current(&self) -> watch::Receiver<Option<Current>> {
        self.current.subscribe()
    }

    /// Why there is no session; empty while there is one.
    pub(crate) fn no_session_reason(&self) -> String {
        let most_serious = self.failures.lock().most_serious().map(|failure| failure.reason.clone());
        most_serious.unwrap_or_else(|| self.other_reason.lock().clone())
    }

    /// True if a manager has refused this node.
    pub(crate) fn is_refused(&self) -> bool {
        self.failures.lock().most_serious().is_some_and(|failure| failure.severity >= Severity::Refused)
    }

    /// The node id of the session's manager: as the manager sent it, or that of the node with the session's address in the assignment.
    pub(crate) fn session_manager(&self) -> Option<NodeId> {
        let (addr, node) =
            self.current.borrow().as_ref().map(|current| (current.addr.clone(), current.node))?;
        if node.is_some() {
            return node;
        }
        if self.own_manager.borrow().as_deref() == Some(&addr) {
            return Some(self.node);
        }
        let has_session_addr = |peer: &&ManagerPeer| peer.addr.to_string() == addr;
        self.assignments.read(|a| a.managers.iter().find(has_session_addr).map(|peer| peer.node))
    }
}
