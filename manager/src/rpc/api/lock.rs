//! Turns the lock of the managers' files on and off and shows the unlock key.

use crate::access::Authorized;
use crate::rpc::api::no_cluster;
use crate::rpc::failure::unexpected;
use crate::rpc::{ManagerContext, request_id};
use swarm_identity::{UnlockKey, UnlockKeyError};
use swarm_model::UnlockSecret;
use swarm_proto::v1;
use swarm_state::{Command, Reply, SetLock};
use tonic::Status;

pub async fn set(
    ctx: &ManagerContext,
    permit: Authorized<v1::SetLockRequest>,
) -> Result<v1::UnlockKeyResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let key = new_key(&permit.request().key)?;
    let set = match permit.request().lock() {
        v1::Lock::Off => SetLock::Off,
        v1::Lock::On => SetLock::On(key),
        v1::Lock::Rotate => SetLock::Rotate(key),
    };
    match ctx.proposer.propose(permit.map(|_| Command::SetLock(set)), request).await?.reply {
        // If this request repeats an earlier one, or the lock was on already, the key sent here is not the valid one.
        // So the valid key is read from the records.
        Reply::Done => ctx.linearizer.barrier().await?,
        other => return Err(unexpected(&other)),
    }
    self::key(ctx)
}

/// Parses the new unlock key, or generates one if `text` is empty. Except for a new cluster, `swarmctl` makes the key and
/// sends it, so that the operator has it before any manager uses it. If the key were made here, and all managers stopped
/// before the caller had read the response, nobody could unlock their files.
fn new_key(text: &str) -> Result<UnlockSecret, Status> {
    let key = match text {
        "" => UnlockKey::generate(),
        text => text.parse().map_err(|e: UnlockKeyError| Status::invalid_argument(e.to_string()))?,
    };
    Ok(UnlockSecret(key.to_text().to_string()))
}

pub fn key(ctx: &ManagerContext) -> Result<v1::UnlockKeyResponse, Status> {
    ctx.replica.read(|state| {
        let cluster = state.cluster().ok_or_else(no_cluster)?;
        let key = cluster.unlock_key.as_ref().map(|key| key.0.clone()).unwrap_or_default();
        Ok(v1::UnlockKeyResponse { key })
    })
}
