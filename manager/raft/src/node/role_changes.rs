//! Signals changes of the vote, the role, the leader and the members. openraft's own metrics change with every message.

use openraft::ServerState;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use tokio::sync::watch;

use crate::apply::Raft;
use crate::types::{LogId, Types, Vote};

/// Changes once [`Raft::metrics`] shows the change. Closed when Raft has stopped.
pub type RoleChanges = watch::Receiver<()>;

type Metrics = WatchReceiverOf<Types, RaftMetrics<Types>>;
type ServerMetrics = WatchReceiverOf<Types, RaftServerMetrics<Types>>;

/// `sender` is that of the [`RoleChanges`].
pub fn run(raft: &Raft, sender: watch::Sender<()>) {
    tokio::spawn(signal(raft.metrics(), raft.server_metrics(), sender));
}

async fn signal(mut metrics: Metrics, mut server: ServerMetrics, sender: watch::Sender<()>) {
    let mut signaled = None;
    loop {
        let current = Some(Roles::of_server(&server.borrow_and_update()));
        if current != signaled {
            signaled = wait_until_metrics_agree(&mut metrics, &server).await;
            sender.send_replace(());
        }
        if server.changed().await.is_err() {
            // Raft reports why it has stopped, and then closes the complete metrics.
            while metrics.changed().await.is_ok() {}
            return;
        }
    }
}

/// openraft updates the server metrics first. Waits until the complete metrics show the same. `None`: Raft has stopped.
async fn wait_until_metrics_agree(metrics: &mut Metrics, server: &ServerMetrics) -> Option<Roles> {
    loop {
        let roles = Roles::of(&metrics.borrow_and_update());
        if roles == Roles::of_server(&server.borrow_watched()) {
            return Some(roles);
        }
        metrics.changed().await.ok()?;
    }
}

#[derive(PartialEq, Eq)]
struct Roles {
    vote: Vote,
    state: ServerState,
    leader: Option<u64>,
    membership: Option<LogId>,
    committed_membership: Option<LogId>,
}

impl Roles {
    fn of(metrics: &RaftMetrics<Types>) -> Self {
        Self {
            vote: metrics.vote,
            state: metrics.state,
            leader: metrics.current_leader,
            membership: *metrics.membership_config.log_id(),
            committed_membership: *metrics.committed_membership_config.log_id(),
        }
    }

    fn of_server(metrics: &RaftServerMetrics<Types>) -> Self {
        Self {
            vote: metrics.vote,
            state: metrics.state,
            leader: metrics.current_leader,
            membership: *metrics.membership_config.log_id(),
            committed_membership: *metrics.committed_membership_config.log_id(),
        }
    }
}
