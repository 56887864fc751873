//! Translates openraft's errors into those of this crate.

use openraft::errors::{
    ChangeMembershipError, ClientWriteError, Fatal, ForwardToLeader, LinearizableReadError, RaftError,
};

use crate::api::Member;
use crate::error::{MemberError, ProposeError, ReadError};
use crate::types::Types;

type WriteError = RaftError<Types, ClientWriteError<Types>>;

pub fn propose_error(error: WriteError) -> ProposeError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            ProposeError::NotLeader(leader(forward))
        }
        // The entry was in this leader's log and perhaps in others. The next leader decides about it.
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::Unknown,
        RaftError::APIError(other) => ProposeError::Stopped(other.to_string()),
        RaftError::Fatal(fatal) => ProposeError::Stopped(fatal_reason(&fatal)),
    }
}

pub fn read_error(error: RaftError<Types, LinearizableReadError<Types>>) -> ReadError {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
            ReadError::NotLeader(leader(forward))
        }
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => ReadError::NoQuorum,
        RaftError::Fatal(fatal) => ReadError::Stopped(fatal_reason(&fatal)),
    }
}

/// Why a membership change did not happen.
pub enum ChangeError {
    Failed(MemberError),
    /// Another change is in progress. Try again after it.
    Busy,
}

pub fn member_error(error: WriteError) -> ChangeError {
    use ChangeError::{Busy, Failed};
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            Failed(MemberError::NotLeader(leader(forward)))
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => Failed(MemberError::Unknown),
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        )) => Busy,
        // Another manager's change came between the two steps of this one. Repeat both steps.
        RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => Busy,
        RaftError::APIError(other) => Failed(MemberError::Refused(other.to_string())),
        RaftError::Fatal(fatal) => Failed(MemberError::Stopped(fatal_reason(&fatal))),
    }
}

pub fn fatal_reason(fatal: &Fatal<Types>) -> String {
    match fatal {
        Fatal::Stopped => "it was shut down".to_owned(),
        Fatal::Panicked => "it panicked; see the log above".to_owned(),
        Fatal::StorageError(error) => error.to_string(),
    }
}

fn leader(forward: ForwardToLeader<Types>) -> Option<(u64, Member)> {
    forward.leader_id.zip(forward.leader_node)
}
