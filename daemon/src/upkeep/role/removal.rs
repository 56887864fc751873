//! Asks other managers whether the manager on this host was removed from Raft, because Raft does not notify a removed member.

use crate::node::running::RunningNode;
use crate::upkeep::certificate::{self, RenewedCertificate};
use std::time::Duration;
use swarm_model::NodeId;
use tonic::{Code, Status};

/// Time between two checks, and between two requests to other managers.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Returns when another manager says that this host is no longer one of the managers.
pub async fn wait_until_removed(running: &RunningNode) {
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        if hears_from_no_manager(running).await
            && is_removed(certificate::renew(running).await, running.member().node)
        {
            return;
        }
    }
}

/// True if this host runs a manager and cannot learn its role from another manager: it has no session, or only a session with
/// itself while there is no quorum. A manager that was removed from Raft notices only that the others no longer respond.
async fn hears_from_no_manager(running: &RunningNode) -> bool {
    let Some(server) = running.manager_server() else { return false };
    match running.worker.status().session_manager {
        None => true,
        Some(manager) if manager == running.member().node => !server.manager.has_quorum().await,
        Some(_) => false,
    }
}

/// A manager reads the newest records before it answers, so its response can be trusted. If no manager responds, this host may still
/// be one of them.
fn is_removed(renewal: Result<RenewedCertificate, Status>, node: NodeId) -> bool {
    match renewal {
        Ok(renewal) => !renewal.managers.iter().any(|manager| manager.node == node),
        Err(status) => status.code() == Code::PermissionDenied,
    }
}
