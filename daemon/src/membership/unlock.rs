//! `unlock`: opens the files of a locked manager with the unlock key, and starts the manager.

use crate::daemon::{Daemon, Phase};
use crate::state_dir::keys::UnlockError;
use crate::upkeep::become_member;
use std::sync::Arc;
use swarm_identity::UnlockKey;
use swarm_proto::v1 as pb;
use tonic::Status;

/// # Errors
/// This node is not locked, the key is wrong, or the manager cannot start. A locked node then stays locked.
pub async fn unlock(daemon: &Arc<Daemon>, request: pb::UnlockRequest) -> Result<(), Status> {
    let key: UnlockKey = request.key.parse().map_err(|e| Status::unauthenticated(format!("{e}")))?;
    let _guard = daemon.lock_membership().await;
    let Phase::Locked(locked) = daemon.phase() else {
        return Err(Status::failed_precondition("this node is not locked"));
    };
    if let Some(message) = daemon.state.copy_mark().message() {
        return Err(Status::failed_precondition(message));
    }
    daemon.state.unlock(key).map_err(|error| match error {
        UnlockError::WrongKey => Status::permission_denied(error.to_string()),
        UnlockError::NotLocked => Status::failed_precondition(error.to_string()),
        UnlockError::Io(error) => Status::internal(error.to_string()),
    })?;
    locked.worker.shutdown().await;
    match daemon.launcher.resume(locked.member.clone()).await {
        Ok(running) => {
            become_member(daemon, running);
            tracing::info!("unlocked");
            Ok(())
        }
        Err(error) => {
            daemon.state.keys().forget();
            match daemon.launcher.start_locked(locked.member.clone()).await {
                Ok(locked) => daemon.set_phase(Phase::Locked(locked)),
                Err(error) => daemon.launcher.fatal.report(format!("{error:#}")),
            }
            Err(Status::internal(format!("the key is correct, but this manager cannot start: {error:#}")))
        }
    }
}
