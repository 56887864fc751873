//! Checks that a change of a service gives no data a second writer, and leaves none behind unnoticed. `swarm_services` decides.

use swarm_model::{Service, ServiceMode, StoredSpec};
use swarm_planner::revival;
use swarm_proto::v1;
use swarm_services::{LeftBehind, check_replica_writes, parse_stored};
use swarm_state::State;
use tonic::Status;

const STOPPED: ServiceMode = ServiceMode::Replicated { replicas: 0 };

/// For a service that gets other mounts, or returns to an earlier state, without a deploy. Returns the warnings.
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

pub fn check_writers(after: &StoredSpec, before: Option<&StoredSpec>) -> Result<(), Status> {
    check_replica_writes(after, before).map_err(|e| Status::failed_precondition(e.to_string()))
}

fn warning(LeftBehind { storage, .. }: &LeftBehind) -> String {
    let target = &storage.target;
    format!(
        "the data at {target} stays behind in {storage}; if you still need it, mount it there again, or copy its files"
    )
}
