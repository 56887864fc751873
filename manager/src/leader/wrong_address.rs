//! Transfers leadership if the other managers cannot reach the leader at its address. In that case they still receive
//! the leader's heartbeats, but cannot forward any change to it.

use crate::peers::{next_leader, survey};
use crate::rpc::ManagerContext;

/// Transfers leadership to a manager that the others can reach.
pub async fn hand_over(ctx: &ManagerContext) {
    let is_address_wrong =
        ctx.peers.last_answers.recent().is_some_and(|answers| survey::is_own_address_wrong(&answers));
    if !is_address_wrong {
        return;
    }
    let status = ctx.raft.status();
    let Some(to) = ctx.replica.read(|state| next_leader(&status, state)) else {
        return;
    };
    match ctx.raft.transfer_leader(to).await {
        Ok(()) => tracing::info!(
            "transferred leadership, because the other managers cannot reach this one's address"
        ),
        Err(reason) => {
            tracing::warn!(%reason, "no other manager has become leader yet, and none can reach this one")
        }
    }
}
