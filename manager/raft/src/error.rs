//! The errors of this crate, one type for each kind of call.

use crate::api::Member;

/// Why a Raft node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{0}")]
    Config(String),
    #[error("cannot open the Raft store in {dir}: {reason}")]
    Store { dir: String, reason: String },
    #[error("Raft did not start: {0}")]
    Raft(String),
}

/// Why no Raft directory was created. An existing one is unchanged.
#[derive(Debug, thiserror::Error)]
#[error("cannot create a Raft store in {dir}: {reason}")]
pub struct SeedError {
    pub dir: String,
    pub reason: String,
}

/// Why a command was not committed, or may not have been.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written. `None`: no leader is known, or the new leader is not ready yet. Ask again shortly.
    #[error("this manager is not the leader{}", leader_hint(.0))]
    NotLeader(Option<(u64, Member)>),
    /// The command may still be committed. Only a retry with the same request ID is safe.
    #[error("a majority of managers did not confirm the change in time; the outcome is unknown")]
    Unknown,
    /// Nothing was written.
    #[error("the change is {bytes} bytes, more than the limit of {limit} for a Raft entry; split it")]
    TooLarge { bytes: usize, limit: usize },
    /// Nothing was written. Proposals work again as soon as there is space.
    #[error("the disk that holds this manager's Raft log is full; free some space, or use another manager")]
    DiskFull,
    #[error("Raft has stopped on this manager: {0}")]
    Stopped(String),
}

/// Why there is no read index. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("this manager is not the leader{}", leader_hint(.0))]
    NotLeader(Option<(u64, Member)>),
    #[error("a majority of managers did not confirm the leader in time; check that they are reachable")]
    NoQuorum,
    #[error("Raft has stopped on this manager: {0}")]
    Stopped(String),
}

/// Why a change of members or of the leader did not happen, or may not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MemberError {
    #[error("this manager is not the leader{}", leader_hint(.0))]
    NotLeader(Option<(u64, Member)>),
    /// The change may still complete.
    #[error("the Raft membership change was not confirmed in time; the outcome is unknown")]
    Unknown,
    #[error("{0}")]
    Refused(String),
    #[error("Raft has stopped on this manager: {0}")]
    Stopped(String),
}

/// Why a wait failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WaitError {
    #[error("timed out waiting for log entry {wanted}; this manager has applied the log up to {applied}")]
    Deadline { wanted: u64, applied: u64 },
    #[error("timed out waiting for the commit index; this manager has applied the log up to {applied}")]
    Recovery { applied: u64 },
    #[error("Raft has stopped on this manager: {0}")]
    Stopped(String),
}

fn leader_hint(leader: &Option<(u64, Member)>) -> String {
    match leader {
        Some((_, member)) => format!("; the leader is {member}"),
        None => ", and no leader is known at the moment; try again shortly".to_owned(),
    }
}
