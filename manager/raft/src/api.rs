//! The types this crate shares with its caller: the state machine, the members, and the status.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tonic::transport::Channel;

use crate::voters::VoterSets;

/// The replicated state machine. Every manager applies the same entries at the same indexes, one at a time.
///
/// `apply` and `restore` run on Raft's task and must not block. The closure that `snapshot` returns runs on a blocking
/// thread.
pub trait ReplicatedStateMachine: Send + 'static {
    /// Applies the command at `index` and returns the reply for its proposer. After an error (a command that is unknown
    /// or cannot be decoded) this manager stops and applies nothing later.
    fn apply(&mut self, index: u64, entry: &[u8]) -> Result<AnyReply, StateMachineError>;
    /// Captures the current state. The closure encodes it later, while further entries are applied.
    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send>;
    /// Replaces the whole state with a snapshot that covers everything up to and including `index`.
    fn restore(&mut self, index: u64, bytes: &[u8]) -> Result<(), StateMachineError>;
}

/// A value of the state machine's own type. It never leaves the process, so it is not encoded.
pub type AnyReply = Box<dyn std::any::Any + Send + Sync>;

/// Why the state machine cannot continue: one sentence that says what was read and what was expected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StateMachineError(pub String);

/// A member of the Raft group, as recorded in the replicated membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Node ID of the manager, as in its certificate.
    pub node: String,
    /// The address of its Raft service.
    pub addr: SocketAddr,
}

impl std::fmt::Display for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.node, self.addr)
    }
}

/// Opens authenticated channels to other managers. Called again whenever a channel has failed.
pub trait Dial: Send + Sync + 'static {
    /// Returns a channel that ends at `member` and at no other node. The error is a sentence for the log.
    fn channel(&self, member: &Member) -> BoxFuture<'static, Result<Channel, String>>;
}

/// Checks whether the peer of a connection may speak for a Raft ID. The connection's extensions carry the TLS identity.
/// The member is `None` while this manager does not know that ID, because it lags behind or is just joining.
pub type SenderCheck =
    Arc<dyn Fn(&tonic::Extensions, u64, Option<&Member>) -> Result<(), String> + Send + Sync>;

/// A command that a majority has on disk and that this manager has applied.
#[derive(Debug)]
pub struct Committed {
    /// Its index in the log; commands begin at 1.
    pub index: u64,
    /// The result of [`ReplicatedStateMachine::apply`] for it.
    pub reply: AnyReply,
}

/// The role of this manager in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Leader,
    Candidate,
    Follower,
    /// Receives the log and has no vote. A manager that was not added to a group yet is a learner too.
    Learner,
    /// Raft has failed (see [`Status::stopped`]) or was shut down.
    Stopped,
}

/// The state of the disk under the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DiskState {
    #[default]
    Writable,
    Full,
    /// The disk has not completed a write for several seconds.
    Hangs,
}

/// The round trip to another member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoundTrip {
    pub time: Duration,
    /// False if the member did not respond to the latest measurement.
    pub is_current: bool,
}

/// This manager's view of Raft. Other managers may know more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub id: u64,
    pub term: u64,
    /// The leader as this manager knows it. `None` also if its address is not in the membership.
    pub leader: Option<(u64, Member)>,
    pub role: Role,
    /// Index of the last entry this manager has applied; 0 before the first.
    pub applied: u64,
    /// Index of the last entry of this manager's log, committed or not; 0 while the log is empty. The manager with the
    /// greatest (`last_term`, `last_index`) may know more than the others.
    pub last_index: u64,
    pub last_term: u64,
    pub voters: BTreeMap<u64, Member>,
    /// Decides which of the `voters` are a quorum.
    pub voter_sets: VoterSets,
    pub learners: BTreeMap<u64, Member>,
    /// On the leader: its own ID, and the IDs of the managers that responded to it within the last election timeout.
    /// Empty on other managers.
    pub heard: BTreeSet<u64>,
    /// Those in `heard` that responded within the last few heartbeats. With a long election timeout, the others may have died.
    pub just_heard: BTreeSet<u64>,
    /// Why Raft stopped by itself, for example a damaged file or a failed flush.
    pub stopped: Option<String>,
}

impl Status {
    /// Whether this manager is the leader and hears from a majority.
    pub fn leads_with_majority(&self) -> bool {
        self.role == Role::Leader && self.voter_sets.is_quorum(|id| self.heard.contains(&id))
    }
}
