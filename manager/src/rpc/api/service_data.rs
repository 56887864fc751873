//! Checks the data of a service that gets other mounts, or returns to an earlier state, without a deploy. `swarm_services::Revival` decides.

use swarm_model::{Service, ServiceMode, StoredSpec};
use swarm_planner::revival;
use swarm_proto::v1;
use swarm_services::{LeftBehind, parse_stored};
use swarm_state::State;
use tonic::Status;

const STOPPED: ServiceMode = ServiceMode::Replicated { replicas: 0 };

/// Returns the warnings.
pub fn check_data(
    state: &State,
    before: &Service,
    after: &StoredSpec,
    params: &v1::UpdateServiceRequest,
) -> Result<Vec<String>, Status> {
    let is_started = before.spec.mode == STOPPED && after.mode != STOPPED;
    let mounts = |spec: &StoredSpec| parse_stored(spec).task.container.mounts;
    let is_remounted = || params.release.is_none() && mounts(&before.spec) != mounts(after);
    // The plan of a deploy has compared the whole stack.
    if params.is_redeploy || !(params.rollback || is_started || is_remounted()) {
        return Ok(Vec::new());
    }
    let revival = revival(state, before, after, params.rollback);
    let left_behind = revival.check().map_err(|e| Status::failed_precondition(e.to_string()))?;
    Ok(left_behind.iter().map(warning).collect())
}

fn warning(LeftBehind { storage, .. }: &LeftBehind) -> String {
    let target = &storage.target;
    format!(
        "the data at {target} stays behind in {storage}; if you still need it, mount it there again, or copy its files"
    )
}
