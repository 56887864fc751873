//! Encrypts this manager's files again when the cluster turns its lock on or off, or changes the unlock key.
//!
//! Anyone who knew the old unlock key could read the old file keys, so a new file key is needed too. The order is:
//! 1. `raft.key` is replaced: the new key in front of the old ones, sealed with the new unlock key.
//! 2. All files are encrypted with the new key.
//! 3. The old keys are removed from `raft.key`.
//!
//! A crash at any point leaves a `raft.key` that one unlock key opens. The remaining steps are done after the next start.

use crate::daemon::Daemon;
use crate::node::running::RunningNode;
use crate::state_dir::keys::OpenKeys;
use anyhow::Context;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{UnlockKey, random};
use swarm_manager::{Manager, WantedLock};
use tonic::Status;

/// Time until the next check while this host is not a manager or its manager has not caught up, and after a failure.
const PAUSE: Duration = Duration::from_millis(200);
/// The longest wait for a change of the lock. A stopped manager reports no changes, and may have been replaced.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Time to encrypt the files of one manager.
const DEADLINE: Duration = Duration::from_secs(15);

enum LockStatus {
    /// The manager's files are locked or unlocked as the cluster wants.
    Applied,
    /// The manager does not know yet what the cluster wants, or was demoted.
    Unknown,
}

/// Runs until this host leaves or stops.
pub async fn maintain(daemon: Arc<Daemon>, running: Arc<RunningNode>) {
    let stop = running.stop.clone();
    stop.run_until_cancelled(run(&daemon, &running)).await;
}

async fn run(daemon: &Daemon, running: &RunningNode) {
    loop {
        if let Some(server) = running.manager_server() {
            let mut locks = server.manager.watch_locks();
            locks.mark_unchanged();
            match apply_wanted_lock(daemon, running, &server.manager).await {
                Ok(LockStatus::Applied) => {
                    lock_worker_files(daemon, running);
                    let _ = tokio::time::timeout(MAX_WAIT, locks.changed()).await;
                    continue;
                }
                Ok(LockStatus::Unknown) => {}
                Err(error) => {
                    tracing::warn!("cannot apply the autolock setting to this manager's files: {error:#}");
                }
            }
        }
        lock_worker_files(daemon, running);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Locks or unlocks the worker's files to match the manager's, also after a demotion. Returns true once they match.
fn lock_worker_files(daemon: &Daemon, running: &RunningNode) -> bool {
    running.worker.set_locked(daemon.state.keys().has_unlock_key())
}

/// Waits until the files of this host's manager are locked or unlocked as the cluster wants.
///
/// # Errors
/// Encrypting the files takes longer than 15 s. It then continues in the background.
pub async fn wait_until_sealed(daemon: &Daemon) -> Result<(), Status> {
    let running = daemon.running()?;
    let Some(server) = running.manager_server() else { return Ok(()) };
    let done = async {
        loop {
            let is_applied =
                matches!(apply_wanted_lock(daemon, &running, &server.manager).await, Ok(LockStatus::Applied));
            if is_applied && lock_worker_files(daemon, &running) {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    match tokio::time::timeout(DEADLINE, running.stop.run_until_cancelled(done)).await {
        Ok(Some(())) => Ok(()),
        Ok(None) => {
            Err(Status::unavailable("the autolock setting was changed, but this manager is stopping"))
        }
        Err(_) => Err(Status::unavailable(
            "the autolock setting was changed, but this manager's files are not re-encrypted yet; see its log",
        )),
    }
}

/// Locks or unlocks the files as the cluster wants.
async fn apply_wanted_lock(
    daemon: &Daemon,
    running: &RunningNode,
    manager: &Manager,
) -> anyhow::Result<LockStatus> {
    let wanted = match manager.wanted_lock().await {
        WantedLock::Unknown => return Ok(LockStatus::Unknown),
        WantedLock::Off => None,
        WantedLock::On(key) => {
            Some(key.0.parse::<UnlockKey>().context("cannot parse the cluster's unlock key")?)
        }
    };
    if is_sealed_as_wanted(daemon, wanted.as_ref()) {
        return Ok(LockStatus::Applied);
    }
    let _guard = daemon.lock_membership().await;
    // After `leave` and a new `join`, the files belong to another cluster.
    anyhow::ensure!(!running.stop.is_cancelled(), "this manager is stopping");
    // While this waited, the manager may have been demoted, or another task may have done the same work.
    if !running.is_manager() {
        return Ok(LockStatus::Unknown);
    }
    if is_sealed_as_wanted(daemon, wanted.as_ref()) {
        return Ok(LockStatus::Applied);
    }
    let held = daemon.state.keys().held().context("the encryption keys are not loaded")?;
    let locked = wanted.is_some();
    // Step 1 above. An attempt that was interrupted may have done it already.
    if held.unlock != wanted {
        daemon.state.set_keys(OpenKeys { ring: held.ring.succeeded_by(random::bytes()), unlock: wanted })?;
    }
    reseal(daemon, manager).await?;
    tracing::info!(locked, "re-encrypted this manager's files with new keys");
    Ok(LockStatus::Applied)
}

fn is_sealed_as_wanted(daemon: &Daemon, wanted: Option<&UnlockKey>) -> bool {
    daemon
        .state
        .keys()
        .held()
        .is_some_and(|held| held.unlock.as_ref() == wanted && held.ring.has_only_current_key())
}

/// Steps 2 and 3 above.
async fn reseal(daemon: &Daemon, manager: &Manager) -> anyhow::Result<()> {
    let held = daemon.state.keys().held().context("the encryption keys are not loaded")?;
    let identity = daemon.state.identity()?.context("the certificate is missing")?;
    // This seals the node's key with the new key, or stores it unsealed if the lock is off.
    daemon.state.set_identity(&identity)?;
    manager.change_key(&held.ring).await.context("cannot re-encrypt the Raft files")?;
    let current_key = held.ring.without_earlier_keys();
    // All files have the new key now, so Raft can forget the old ones.
    manager.change_key(&current_key).await.context("cannot re-encrypt the Raft files")?;
    Ok(daemon.state.set_keys(OpenKeys { ring: current_key, ..held })?)
}
