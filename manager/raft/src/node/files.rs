//! Finds out whether this manager's files were restored from a disk snapshot, from what other managers report.
//! [`crate::FileStatus`] holds the result.

use std::fs;

use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use super::RaftNode;
use crate::file_check::FileStatus;
use crate::log::RunEvidence;
use crate::member_reports::MemberReport;
use crate::wire::envelope::{decode, encode};

impl RaftNode {
    /// This manager's report about the log of another member, encoded. `is_wanted` says that the other node should be a
    /// manager. If so, and `id` is not in the membership, the report tells that node to join again.
    pub fn report_on(&self, id: u64, is_wanted: bool) -> Vec<u8> {
        let leads_with_majority = self.status().leads_with_majority();
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let memberships = [&metrics.membership_config, &metrics.committed_membership_config];
        let removed = leads_with_majority
            && is_wanted
            && memberships.iter().all(|membership| membership.get_node(&id).is_none());
        let committed = metrics.cluster_committed.max(metrics.local_committed);
        encode(&self.inner.reports.report(id, committed, removed)).unwrap_or_default()
    }

    /// Compares this manager's log with another manager's report on it. Changes nothing if the report cannot be read.
    pub async fn compare_with_report(&self, report: &[u8]) {
        let Ok(report) = decode::<MemberReport>(report) else { return };
        let voters = self.status().voters;
        self.inner.files.note_committed(report.committed);
        // A log that was closed has lost nothing.
        let Some(own) = self.inner.log.acknowledged() else { return };
        let Some(missing) = report.missing_from(&own) else { return };
        // While this manager joins, the leader does not know it yet.
        if !voters.contains_key(&self.inner.id) {
            return;
        }
        if voters.len() == 2 {
            // The other member has everything that was ever committed. It cannot replace this manager,
            // because that needs this manager's vote. So this manager gets the entries again, and neither
            // leads nor votes for others before it has them.
            self.inner.files.note_committed(report.last_acknowledged());
        } else if self.inner.files.set_outdated(missing) {
            self.keep_outdated_status().await;
        }
    }

    /// Lets this manager vote and take entries, unless its files turned out to be outdated.
    pub fn confirm_files(&self) {
        self.inner.files.set_current();
    }

    pub fn watch_files(&self) -> watch::Receiver<FileStatus> {
        self.inner.files.watch()
    }

    /// Whether the copy in the run directory proves that the log has lost nothing since an earlier run in this boot.
    pub fn has_proven_files(&self) -> bool {
        self.inner.run_evidence == RunEvidence::Complete
    }

    /// Stores that the files are outdated. By the next start, the other managers may have forgotten the
    /// evidence.
    pub(super) async fn keep_outdated_status(&self) {
        let FileStatus::Outdated(reason) = self.watch_files().borrow().clone() else { return };
        tracing::error!(
            reason,
            "this manager's files were restored to an earlier state; it does not vote until it has rejoined Raft"
        );
        let path = self.inner.outdated_file.clone();
        let stored = tokio::task::spawn_blocking(move || {
            fs::write(&path, &reason)?;
            fs::File::open(&path)?.sync_all()?;
            path.parent().map_or(Ok(()), |dir| fs::File::open(dir)?.sync_all())
        });
        if let Ok(Err(error)) = stored.await {
            tracing::warn!(%error, "could not record that the files are outdated");
        }
    }
}
