//! Transfers leadership from a manager with a full disk as soon as another voter has space.

use crate::peers::survey;
use crate::rpc::ManagerContext;
use std::sync::Arc;
use std::time::Duration;
use swarm_raft::{DiskState, Role};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A transfer delays changes even if it fails.
const ERROR_PAUSE: Duration = Duration::from_secs(30);

pub async fn yield_when_full(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let work = async {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Some(to) = better_leader(&ctx).await
                && let Err(error) = ctx.raft.transfer_leader(to).await
            {
                tracing::warn!(%error, "the disk is full, and the leadership transfer may have failed");
                sleep(ERROR_PAUSE).await;
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// The Raft ID of a voter with a writable disk, if this manager leads with a full one.
async fn better_leader(ctx: &ManagerContext) -> Option<u64> {
    let status = ctx.raft.status();
    if status.role != Role::Leader || ctx.raft.disk() != DiskState::Full {
        return None;
    }
    let answers = survey::survey_others(&ctx.peers).await;
    answers
        .iter()
        .filter(|(_, answer)| survey::storage_problem(answer).is_none())
        .filter_map(|(_, answer)| status.voters.iter().find(|(_, voter)| voter.node == answer.node))
        .map(|(id, _)| *id)
        .find(|id| status.just_heard.contains(id))
}
