//! After its start, a cluster's only manager waits for the nodes to register before it gives out new addresses.
//!
//! The manager's disk may have been restored from a snapshot, or the cluster from a backup. Then nodes have endpoints that
//! the state does not know, and list them when they register (`dispatcher/takeover.rs`). Until then, the address of a running
//! endpoint seems to be free. After an ordinary restart of the daemon nothing waits, because the run directory shows that
//! nothing was restored. With several managers, a manager whose disk was restored joins Raft again and gets the newest state.

use crate::rpc::ManagerContext;
use std::time::Duration;
use swarm_model::NodeState;
use swarm_raft::RaftNode;
use tokio::time::{Instant, sleep};

/// The longest wait, because some nodes may be gone.
const LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);

pub struct AddressHold {
    /// `None` if there is nothing to wait for.
    until: Option<Instant>,
}

impl AddressHold {
    pub fn at_start(raft: &RaftNode) -> Self {
        let is_needed = !raft.is_blank() && !raft.has_proven_files();
        Self { until: is_needed.then(|| Instant::now() + LIMIT) }
    }

    /// Waits until all nodes that should be there have registered, or until the time is up.
    pub async fn wait(&self, ctx: &ManagerContext) {
        let Some(until) = self.until else { return };
        while Instant::now() < until && ctx.raft.status().voters.len() <= 1 && lacks_nodes(ctx) {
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
