//! Holds back votes and acknowledgments until this manager knows that its files are not outdated.
//!
//! A disk can be restored to an earlier state, for example from a snapshot of its virtual machine. The manager has then
//! forgotten votes and entries that others count on, and its vote could elect a leader that lacks a committed entry.
//! The manager's files are consistent and do not show the loss. But the other managers remember what it has
//! acknowledged to them (see [`crate::MemberReport`]).
//!
//! Those others may be away, or may have been restarted. So a manager also never helps to elect a candidate that lacks an
//! entry which any of the others knows to be committed. Raft never elects such a candidate anyway, unless a manager's disk
//! was restored.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;

use crate::types::LogId;

/// Whether this manager's files have everything that it has acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileStatus {
    /// The other managers have not been asked yet.
    Unchecked,
    Current,
    /// Something is missing; the sentence says what. This manager must join Raft again as a new member.
    Outdated(String),
}

/// Cheap to clone; all clones share the status.
#[derive(Clone)]
pub struct FileCheck {
    status: watch::Sender<FileStatus>,
    /// The last entry that any manager has reported as committed.
    committed: Arc<Mutex<Option<LogId>>>,
}

impl FileCheck {
    pub fn new(status: FileStatus) -> Self {
        Self { status: watch::Sender::new(status), committed: Arc::default() }
    }

    pub fn watch(&self) -> watch::Receiver<FileStatus> {
        self.status.subscribe()
    }

    /// Ends the check, unless the files are outdated.
    pub fn set_current(&self) {
        self.status.send_if_modified(|status| {
            let was_unchecked = *status == FileStatus::Unchecked;
            if was_unchecked {
                *status = FileStatus::Current;
            }
            was_unchecked
        });
    }

    /// Marks the files as outdated, permanently for this Raft ID. Returns false if they were already marked.
    pub fn set_outdated(&self, reason: String) -> bool {
        self.status.send_if_modified(|status| {
            let is_new = !matches!(status, FileStatus::Outdated(_));
            if is_new {
                *status = FileStatus::Outdated(reason);
            }
            is_new
        })
    }

    /// Notes that another manager knows this entry to be committed.
    pub fn note_committed(&self, entry: Option<LogId>) {
        let mut committed = self.committed.lock();
        *committed = (*committed).max(entry);
    }

    /// Waits until the files are checked.
    ///
    /// # Errors
    /// The files are outdated.
    pub async fn wait(&self) -> Result<(), Status> {
        // The sender is in `self`, so the channel cannot close.
        let checked =
            self.status.subscribe().wait_for(|status| *status != FileStatus::Unchecked).await.is_ok();
        if checked { self.refuse_if_outdated() } else { Err(outdated_status()) }
    }

    pub fn refuse_if_outdated(&self) -> Result<(), Status> {
        match *self.status.borrow() {
            FileStatus::Outdated(_) => Err(outdated_status()),
            FileStatus::Unchecked | FileStatus::Current => Ok(()),
        }
    }

    /// Rejects a candidate whose log ends at `last` and lacks an entry that is known to be committed.
    pub fn check_candidate(&self, last: Option<LogId>) -> Result<(), Status> {
        if last < *self.committed.lock() {
            return Err(Status::failed_precondition(
                "the candidate lacks an entry that another manager knows to be committed",
            ));
        }
        Ok(())
    }

    /// Whether this manager, whose log ends at `last`, may become the leader.
    pub fn may_lead(&self, last: Option<LogId>) -> bool {
        *self.status.borrow() == FileStatus::Current && self.check_candidate(last).is_ok()
    }
}

fn outdated_status() -> Status {
    Status::failed_precondition(
        "this manager's files were restored to an earlier state, so it neither votes nor accepts entries",
    )
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId;

    use super::*;
    use crate::types::Types;

    fn id(term: u64, index: u64) -> Option<LogId> {
        Some(LogId::new(openraft::alias::LeaderIdOf::<Types>::new(term, 1).to_committed(), index))
    }

    #[tokio::test]
    async fn outdated_files_stay_outdated() {
        let check = FileCheck::new(FileStatus::Unchecked);
        assert!(!check.may_lead(id(9, 9)), "it does not know yet");
        let mut waiting = Box::pin(check.wait());
        assert!(futures::poll!(waiting.as_mut()).is_pending());
        check.set_current();
        assert!(waiting.await.is_ok() && check.may_lead(None));
        assert!(check.set_outdated("a vote is missing".to_owned()) && !check.set_outdated(String::new()));
        check.set_current();
        assert_eq!(*check.watch().borrow(), FileStatus::Outdated("a vote is missing".to_owned()));
        assert!(check.wait().await.is_err() && !check.may_lead(id(9, 9)));
    }

    #[test]
    fn candidate_without_a_committed_entry_gets_no_vote() {
        let check = FileCheck::new(FileStatus::Current);
        assert!(check.check_candidate(None).is_ok());
        check.note_committed(id(3, 40));
        check.note_committed(id(2, 50));
        check.note_committed(None);
        assert!(check.check_candidate(id(3, 39)).is_err() && !check.may_lead(id(2, 90)));
        assert!(check.check_candidate(id(3, 40)).is_ok() && check.may_lead(id(4, 1)));
    }
}
