//! After its start, a cluster's only manager waits for the nodes to register before it gives out new addresses.
//!
//! The manager's disk may have been restored from a snapshot, or the cluster from a backup. Then nodes have endpoints that
//! the state does not know, and list them when they register (`dispatcher/takeover.rs`). Until then, the address of a running
//! endpoint seems to be free. After an ordinary restart of the daemon nothing waits, because the run directory shows that
//! nothing was restored. With several managers, a manager whose disk was restored joins Raft again and gets the newest state.

use crate::rpc::ManagerContext;
use std::time::Duration;
use swarm_model::{NodeState, Revision};
use swarm_raft::RaftNode;
use tokio::time::{Instant, sleep};

/// The longest wait, because some nodes may be gone.
const LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);

pub struct AddressHold {
    /// `None` if there is nothing to wait for.
    until: Option<Instant>,
    /// The end of the log when the manager started.
    last_index: Revision,
}

impl AddressHold {
    pub fn at_start(raft: &RaftNode) -> Self {
        let is_needed = !raft.is_blank() && !raft.has_proven_files();
        Self { until: is_needed.then(|| Instant::now() + LIMIT), last_index: raft.status().last_index }
    }

    /// During the hold, a node that has seen a later revision may have seen it in a history that is lost. New entries take the same numbers.
    pub fn last_sure_revision(&self, ctx: &ManagerContext) -> Option<Revision> {
        self.is_active(ctx).then_some(self.last_index)
    }

    fn is_active(&self, ctx: &ManagerContext) -> bool {
        self.until.is_some_and(|until| Instant::now() < until) && ctx.raft.status().voters.len() <= 1
    }

    /// Waits until all nodes that should be there have registered, or until the time is up.
    pub async fn wait(&self, ctx: &ManagerContext) {
        while self.is_active(ctx) && lacks_nodes(ctx) {
            sleep(POLL).await;
        }
    }
}

fn lacks_nodes(ctx: &ManagerContext) -> bool {
    let sessions = ctx.replica.sessions();
    ctx.replica.read(|state| {
        state.nodes().any(|node| node.status.state == NodeState::Ready && !sessions.holds(node.id))
    })
}
