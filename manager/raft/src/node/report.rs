//! Keeps the status of a Raft node up to date.

use std::time::Duration;

use openraft::RaftMetrics;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use super::role_changes::RoleChanges;
use super::status::{self, Progress};
use crate::api::Status;
use crate::log::LogHandle;
use crate::timing::Timing;
use crate::types::Types;
use crate::wire::PeerConnections;

/// Minimum time between two reports that show only newly applied entries. Under load there are thousands of them in a
/// second.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

pub struct Reporter {
    pub metrics: WatchReceiverOf<Types, RaftMetrics<Types>>,
    pub applied: watch::Receiver<u64>,
    pub timing: watch::Receiver<Timing>,
    pub log: LogHandle,
    /// The reporter updates these connections when the address of a member changes.
    pub connections: PeerConnections,
}

impl Reporter {
    /// Updates the status until Raft stops: at once when the role, the leader or the members change, and soon when
    /// entries are applied.
    pub fn run(self, roles: RoleChanges) -> watch::Receiver<Status> {
        let (sender, receiver) = watch::channel(self.status());
        tokio::spawn(self.report(roles, sender));
        receiver
    }

    async fn report(mut self, mut roles: RoleChanges, sender: watch::Sender<Status>) {
        loop {
            let is_running = tokio::select! {
                changed = roles.changed() => changed.is_ok(),
                () = self.wait_for_progress() => true,
            };
            self.connections.update_addresses(&self.metrics.borrow_watched().membership_config);
            let current = self.status();
            if *sender.borrow() != current {
                sender.send_replace(current);
            }
            if !is_running {
                return;
            }
        }
    }

    async fn wait_for_progress(&mut self) {
        tokio::time::sleep(MIN_INTERVAL).await;
        if self.applied.changed().await.is_err() {
            // The state machine has ended. Raft ends too, and reports the reason first.
            std::future::pending::<()>().await;
        }
    }

    fn status(&self) -> Status {
        let progress = Progress { applied: *self.applied.borrow(), last: self.log.last() };
        let timing = *self.timing.borrow();
        status::status(&self.metrics.borrow_watched(), progress, &timing)
    }
}
