//! Writes the record of an image, for an upload and for a reuse.

use super::ManagerContext;
use crate::access::Authorized;
use crate::consensus::ProposeFailed;
use swarm_model::{ClusterImage, IMAGES_LEVEL, RequestId};
use swarm_state::{Command, State};
use tonic::Status;

pub fn check_images_level(state: &State) -> Result<(), Status> {
    if state.feature_level() < IMAGES_LEVEL {
        return Err(Status::failed_precondition(
            "a manager is too old to store images; upgrade all managers first",
        ));
    }
    Ok(())
}

/// Proposes the record as the caller. A majority must hold the image's blobs. Each attempt waits for one election.
pub async fn record_image(
    ctx: &ManagerContext,
    permit: Authorized<ClusterImage>,
    request: RequestId,
    attempts: usize,
) -> Result<(), Status> {
    let command = permit.map(|image| Command::AddImage(Box::new(image)));
    let mut result = ctx.proposer.propose(command.clone(), request).await;
    for _ in 1..attempts {
        if matches!(result, Err(ProposeFailed::NoLeader(_) | ProposeFailed::Unknown(_))) {
            result = ctx.proposer.propose(command.clone(), request).await;
        }
    }
    Ok(result.map(drop)?)
}
