//! `leave`: takes this host out of its cluster.
//!
//! The order is: stop the tasks, tell the cluster, remove the network objects from the kernel, remove the files. After a crash at any
//! point the host is still a member and `leave` can be repeated. If it has begun to stop tasks, the next daemon repeats it (`resume`).

use crate::daemon::{Daemon, Phase};
use crate::node::running::RunningNode;
use std::sync::Arc;
use swarm_proto::LeaveNotice;
use swarm_proto::v1::LeaveResponse;
use swarm_worker::LeaveOutcome;
use tonic::Status;

/// # Errors
/// This host is a manager and `force` is false, or a step failed. `leave` can then be repeated.
pub async fn leave(daemon: &Arc<Daemon>, force: bool) -> Result<LeaveResponse, Status> {
    // If the join completes before it can be canceled, this host leaves again, even if it has become a manager.
    let was_joining = match daemon.phase() {
        Phase::Joining(joining) => {
            joining.cancel();
            true
        }
        Phase::Outside { .. } | Phase::Member(_) | Phase::Locked(_) => false,
    };
    let _guard = daemon.lock_membership().await;
    match daemon.phase() {
        Phase::Outside { .. } => Err(Status::failed_precondition("this node is not part of a swarm")),
        Phase::Joining(_) => {
            forget(daemon)?;
            Ok(LeaveResponse { farewell: LeaveNotice::JoinCancelled.into(), ..Default::default() })
        }
        Phase::Locked(_) if !force => Err(Status::failed_precondition(
            "this manager is locked and cannot notify the cluster that it is leaving; unlock it first, or run `swarmctl \
             leave --force` here, then `swarmctl node demote` and `swarmctl node rm` on another manager",
        )),
        Phase::Locked(locked) => {
            locked.worker.stop_tasks().await;
            let outcome = locked.worker.leave().await?;
            forget(daemon)?;
            Ok(leave_response(outcome))
        }
        Phase::Member(running) => {
            check_may_leave(&running, force || was_joining)?;
            let may_delete_images =
                !was_joining && !running.worker.is_leaving() && check_images_stay(&running).await?;
            running.stop.cancel();
            let outcome = leave_as_member(&running).await?;
            if may_delete_images {
                daemon.state.remove_images();
            }
            forget(daemon)?;
            Ok(leave_response(outcome))
        }
    }
}

/// Tells the operator about images that stay on this host.
pub fn with_warning(daemon: &Daemon, left: LeaveResponse) -> LeaveResponse {
    LeaveResponse { warning: daemon.state.kept_images_warning().unwrap_or_default(), ..left }
}

/// Finishes a `leave` that a restart of the daemon has interrupted. Otherwise the node would stay a member that runs none of its tasks.
pub fn resume(daemon: &Arc<Daemon>) {
    if !daemon.local_worker().is_ok_and(|worker| worker.is_leaving()) {
        return;
    }
    tracing::info!("finishing an interrupted leave");
    let daemon = daemon.clone();
    tokio::spawn(async move {
        let force = true;
        if let Err(error) = leave(&daemon, force).await {
            tracing::warn!("cannot finish the interrupted leave: {}", error.message());
        }
    });
}

/// Must be called before anything is stopped, so that a rejected `leave` changes nothing.
fn check_may_leave(running: &RunningNode, force: bool) -> Result<(), Status> {
    let Some(server) = running.manager_server() else { return Ok(()) };
    if force {
        return Ok(());
    }
    let message = if server.manager.is_last_manager() {
        "this node is the last manager; to keep the cluster, promote another node first (`swarmctl node promote NODE`). To \
         delete the cluster with its services and secrets, run `swarmctl leave --force`"
    } else {
        "this node is a manager; demote it first (`swarmctl node demote self`), or run `swarmctl leave --force` to remove \
         it from Raft immediately"
    };
    Err(Status::failed_precondition(message))
}

/// Returns true if the other managers have all images. Nothing stops a `leave` that has begun, so this check comes first.
async fn check_images_stay(running: &RunningNode) -> Result<bool, Status> {
    let Some(server) = running.manager_server() else { return Ok(false) };
    server.manager.check_images_before_leave().await.map_err(|reason| {
        Status::failed_precondition(format!(
            "this manager cannot leave, because {reason}; try again once `swarmctl image ls` shows their copies, or remove \
             them with `swarmctl image rm`"
        ))
    })
}

async fn leave_as_member(running: &RunningNode) -> Result<LeaveOutcome, Status> {
    running.worker.stop_tasks().await;
    if running.is_manager() {
        running.leave_as_manager().await?;
    }
    let outcome = running.worker.leave().await?;
    running.stop_manager_server().await;
    Ok(outcome)
}

fn leave_response(outcome: LeaveOutcome) -> LeaveResponse {
    let LeaveOutcome { sandboxes, containers, leave_notice, reason } = outcome;
    LeaveResponse { sandboxes, containers, farewell: leave_notice.into(), reason, warning: String::new() }
}

fn forget(daemon: &Daemon) -> Result<(), Status> {
    daemon.state.log_kept_images();
    daemon
        .state
        .forget()
        .map_err(|e| Status::internal(format!("cannot remove {}: {e}", daemon.state.path().display())))?;
    daemon.set_phase(Phase::Outside { last_error: String::new() });
    tracing::info!("left the swarm");
    Ok(())
}
