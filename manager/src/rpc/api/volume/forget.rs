//! Removes the records of a volume.

use super::holders::{Holder, holders, ids, matching};
use crate::access::Authorized;
use crate::consensus::ProposeFailed;
use crate::rpc::failure::unexpected;
use crate::rpc::{ManagerContext, request_id};
use swarm_model::NodeId;
use swarm_proto::v1;
use swarm_state::{Command, Refusal, Reply, State, Verb};
use tonic::Status;

/// The caller must have waited for current records.
pub async fn forget(
    ctx: &ManagerContext,
    permit: Authorized<v1::ForgetVolumeRequest>,
) -> Result<v1::ForgetVolumeResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    if let Some(Reply::Volumes(_)) = ctx.replica.read(|state| state.answered(&request, Verb::ForgetVolume)) {
        return Ok(v1::ForgetVolumeResponse {});
    }
    let command = permit.try_map(|v1::ForgetVolumeRequest { name, node, .. }| {
        let node = match node.as_str() {
            "" => None,
            reference => Some(ctx.replica.read(|state| find_holder(state, &name, reference))?),
        };
        Ok::<_, Status>(Command::ForgetVolume { name, node })
    })?;
    match ctx.proposer.propose(command, request).await.map(|done| done.reply) {
        Ok(Reply::Volumes(_)) => Ok(v1::ForgetVolumeResponse {}),
        Ok(other) => Err(unexpected(&other)),
        Err(ProposeFailed::Refused(in_use @ Refusal::VolumeInUse { .. })) => {
            Err(Status::failed_precondition(format!(
                "{in_use}; scale the service to 0, or remove that node if it is gone permanently; to forget only the copy on another node, add `--node`"
            )))
        }
        Err(failed) => Err(failed.into()),
    }
}

fn find_holder(state: &State, name: &str, reference: &str) -> Result<NodeId, Status> {
    let mut holders = holders(state);
    holders.retain(|holder| holder.holds(name));
    for copy in state.outdated_copies().filter(|copy| copy.name == name) {
        if holders.iter().all(|holder| holder.id != copy.node) {
            holders.push(Holder {
                id: copy.node,
                hostname: copy.hostname.clone(),
                state: None,
                volumes: Vec::new(),
            });
        }
    }
    match matching(holders, reference)?.as_slice() {
        [] => Err(Status::not_found(format!("volume {name:?} not found on node {reference:?}"))),
        [holder] => Ok(holder.id),
        several => Err(Status::not_found(format!(
            "several nodes {reference:?} hold volume {name:?}; pass one of these IDs to `--node`: {}",
            ids(several)
        ))),
    }
}
