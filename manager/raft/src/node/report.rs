//! Keeps the status of a Raft node up to date.

use std::time::Duration;

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{RaftMetrics, ServerState};
use tokio::sync::watch;

use super::status::{self, Progress};
use crate::api::Status;
use crate::apply::Raft;
use crate::config::Timing;
use crate::log::LogHandle;
use crate::types::{LogId, Types, Vote};
use crate::wire::PeerConnections;

/// Minimum time between two reports that show only newly applied entries. Under load there are thousands of them in a
/// second.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

type Metrics = WatchReceiverOf<Types, RaftMetrics<Types>>;
type ServerMetrics = WatchReceiverOf<Types, RaftServerMetrics<Types>>;

/// Everything the reporter needs besides Raft's own metrics.
pub struct Reporter {
    pub timing: Timing,
    pub log: LogHandle,
    /// The reporter updates these connections when the address of a member changes.
    pub connections: PeerConnections,
}

impl Reporter {
    /// Updates the status until Raft stops: at once when the role, the leader or the members change, and soon when
    /// entries are applied.
    pub fn run(self, raft: &Raft, mut applied: watch::Receiver<u64>) -> watch::Receiver<Status> {
        let mut metrics = raft.metrics();
        let progress = move |applied: &watch::Receiver<u64>| Progress {
            applied: *applied.borrow(),
            last: self.log.last(),
        };
        let first = status::status(&metrics.borrow_watched(), progress(&applied), &self.timing);
        let (sender, receiver) = watch::channel(first);
        let mut server = raft.server_metrics();
        tokio::spawn(async move {
            loop {
                let current = {
                    let metrics = metrics.borrow_watched();
                    self.connections.update_addresses(&metrics.membership_config);
                    status::status(&metrics, progress(&applied), &self.timing)
                };
                sender.send_if_modified(|status| {
                    let changed = *status != current;
                    *status = current;
                    changed
                });
                let progressed = async {
                    // Ignore progress for a while. Under load it would wake this task with every entry.
                    tokio::time::sleep(MIN_INTERVAL).await;
                    if applied.changed().await.is_err() {
                        // The state machine has ended. Raft ends too, and reports the reason first.
                        std::future::pending::<()>().await;
                    }
                };
                let running = tokio::select! {
                    changed = server.changed() => changed.is_ok() && wait_until_metrics_agree(&mut metrics, &server).await,
                    () = progressed => true,
                };
                if !running {
                    let last = status::status(&metrics.borrow_watched(), progress(&applied), &self.timing);
                    sender.send_replace(last);
                    return;
                }
            }
        });
        receiver
    }
}

/// openraft updates the server metrics first. Waits until the complete metrics show the same. False: Raft has stopped.
async fn wait_until_metrics_agree(metrics: &mut Metrics, server: &ServerMetrics) -> bool {
    while UrgentFields::of(&metrics.borrow_watched()) != UrgentFields::of_server(&server.borrow_watched()) {
        if metrics.changed().await.is_err() {
            return false;
        }
    }
    true
}

/// Changes of these fields are reported at once.
#[derive(PartialEq, Eq)]
struct UrgentFields {
    vote: Vote,
    state: ServerState,
    leader: Option<u64>,
    membership: Option<LogId>,
}

impl UrgentFields {
    fn of(metrics: &RaftMetrics<Types>) -> Self {
        Self {
            vote: metrics.vote,
            state: metrics.state,
            leader: metrics.current_leader,
            membership: *metrics.membership_config.log_id(),
        }
    }

    fn of_server(metrics: &RaftServerMetrics<Types>) -> Self {
        Self {
            vote: metrics.vote,
            state: metrics.state,
            leader: metrics.current_leader,
            membership: *metrics.membership_config.log_id(),
        }
    }
}
