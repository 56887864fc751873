//! Rejects Raft messages that no correct manager sends. openraft itself trusts its peers.

use openraft::raft::{AppendEntriesRequest, VoteRequest};
use tonic::Status;

use super::envelope::Envelope;
use crate::types::{LogId, SnapshotMeta, Types, Vote, next_index};

/// Limit for indexes in messages, so that adding to them cannot overflow.
const MAX_INDEX: u64 = u64::MAX / 2;

/// A manager may only send its own vote, as a leader or candidate.
pub fn check_sender_owns_vote(from: u64, vote: &Vote) -> Result<(), Status> {
    if vote.leader_id.voted_for != from {
        return Err(invalid(format!(
            "it comes from {from} but names {} as its sender",
            vote.leader_id.voted_for
        )));
    }
    Ok(())
}

pub fn append(from: u64, request: &AppendEntriesRequest<Types>) -> Result<(), Status> {
    check_sender_owns_vote(from, &request.vote)?;
    check_elected(&request.vote)?;
    let mut previous = request.prev_log_id;
    for entry in &request.entries {
        let has_next_index = entry.log_id.index == next_index(&previous);
        let has_lower_term = previous.is_some_and(|previous| term(&entry.log_id) < term(&previous));
        if !has_next_index || has_lower_term {
            return Err(invalid(format!(
                "its entry {} does not follow the one before it",
                entry.log_id.index
            )));
        }
        previous = Some(entry.log_id);
    }
    // Terms and indexes do not decrease, so checking the last entry covers all of them.
    check_log_id(&request.vote, previous.as_ref())?;
    check_log_id(&request.vote, request.leader_commit.as_ref())
}

/// A heartbeat must not contain entries.
pub fn heartbeat(message: &Envelope<AppendEntriesRequest<Types>>) -> Result<(), Status> {
    if message.heartbeat && !message.body.entries.is_empty() {
        return Err(invalid("it is a heartbeat and carries entries".to_owned()));
    }
    Ok(())
}

pub fn vote(from: u64, request: &VoteRequest<Types>) -> Result<(), Status> {
    check_sender_owns_vote(from, &request.vote)?;
    if request.vote.committed {
        return Err(invalid("it asks for a vote that is already granted".to_owned()));
    }
    check_log_id(&request.vote, request.last_log_id.as_ref())
}

pub fn snapshot(from: u64, vote: &Vote, meta: &SnapshotMeta) -> Result<(), Status> {
    check_sender_owns_vote(from, vote)?;
    check_elected(vote)?;
    if meta.last_log_id.is_none() {
        return Err(invalid("its snapshot covers nothing".to_owned()));
    }
    check_log_id(vote, meta.last_log_id.as_ref())
}

/// Only an elected leader may send entries or snapshots.
pub fn check_elected(vote: &Vote) -> Result<(), Status> {
    if vote.committed { Ok(()) } else { Err(invalid("its sender has not been elected".to_owned())) }
}

/// A message may not name an entry from a later term than its sender's vote, or with an index above `MAX_INDEX`.
fn check_log_id(vote: &Vote, id: Option<&LogId>) -> Result<(), Status> {
    match id {
        Some(id) if id.index > MAX_INDEX => Err(invalid(format!("it names an entry of index {}", id.index))),
        Some(id) if term(id) > vote.leader_id.term => Err(invalid(format!(
            "it is of term {} and names an entry of term {}",
            vote.leader_id.term,
            term(id)
        ))),
        _ => Ok(()),
    }
}

fn term(id: &LogId) -> u64 {
    id.committed_leader_id().term
}

fn invalid(reason: String) -> Status {
    Status::invalid_argument(format!("invalid Raft message: {reason}"))
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use openraft::vote::RaftLeaderId;

    use super::*;
    use crate::types::Entry;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(openraft::alias::LeaderIdOf::<Types>::new(term, 1).to_committed(), index)
    }

    fn request(prev: Option<LogId>, entries: &[LogId]) -> AppendEntriesRequest<Types> {
        AppendEntriesRequest {
            vote: Vote::new_committed(5, 1),
            prev_log_id: prev,
            entries: entries.iter().map(|id| Entry { log_id: *id, payload: EntryPayload::Blank }).collect(),
            leader_commit: prev,
        }
    }

    #[test]
    fn append_with_gaps_or_a_foreign_vote_is_rejected() {
        assert!(append(1, &request(Some(id(4, 7)), &[id(4, 8), id(5, 9)])).is_ok());
        assert!(append(1, &request(None, &[id(1, 0)])).is_ok());
        assert!(append(2, &request(None, &[])).is_err());
        assert!(append(1, &request(Some(id(4, 7)), &[id(4, 9)])).is_err());
        assert!(append(1, &request(Some(id(4, 7)), &[id(4, 8), id(3, 9)])).is_err());
        assert!(append(1, &request(Some(id(4, 7)), &[id(6, 8)])).is_err());
        let end = u64::MAX;
        assert!(append(1, &request(Some(id(4, end - 1)), &[id(4, end)])).is_err());
        assert!(append(1, &request(Some(id(4, end)), &[id(4, end)])).is_err());
        let mut unelected = request(None, &[]);
        unelected.vote = Vote::new(5, 1);
        assert!(append(1, &unelected).is_err());
    }

    #[test]
    fn vote_request_for_another_candidate_is_rejected() {
        assert!(vote(1, &VoteRequest::new(Vote::new(5, 1), Some(id(4, 2)))).is_ok());
        assert!(vote(1, &VoteRequest::new(Vote::new(5, 2), None)).is_err());
        assert!(vote(1, &VoteRequest::new(Vote::new_committed(5, 1), None)).is_err());
        assert!(vote(1, &VoteRequest::new(Vote::new(5, 1), Some(id(6, 2)))).is_err());
    }
}
