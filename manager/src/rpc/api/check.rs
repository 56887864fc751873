//! Validates a sequence of changes by applying them to a copy of the state.

use super::cluster_images;
use super::service_data::sharing_warnings;
use super::service_warnings::cluster_warnings;
use super::state_copy::{DEADLINE, StateCopy, limit_for};
use super::volume::VolumeSearch;
use crate::access::Authorized;
use crate::audit::{AuditObject, AuditSummary};
use crate::rpc::ManagerContext;
use swarm_deployer::StackScope;
use swarm_model::Revision;
use swarm_proto::v1;
use swarm_state::Command;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

/// Large enough for a plan that replaces every service, secret, config and network of a cluster.
const MAX_CHANGES: usize = 50_000;

/// The caller must have passed the read barrier, so that the copy includes everything committed before the request.
pub async fn check_changes(
    ctx: &ManagerContext,
    permit: Authorized<Streaming<v1::PlannedChange>>,
    object: &AuditObject,
) -> Result<v1::CheckChangesResponse, Status> {
    let (permit, mut changes) = permit.split();
    let scope = permit.scope();
    let check = async {
        let _running = limit_for(scope).acquire().await;
        let mut copy = StateCopy::new(ctx, scope).await?;
        let start = copy.state.revision();
        let mut results = Vec::new();
        while let Some(change) = changes.message().await? {
            if results.len() == MAX_CHANGES {
                return Err(Status::resource_exhausted(format!(
                    "at most {MAX_CHANGES} changes can be checked"
                )));
            }
            let what = change.audit_summary();
            let result = check_one(&mut copy, ctx, change).await;
            if result.code != i32::from(Code::Ok) {
                object.reject(&what, &result.error);
            }
            results.push(result);
            tokio::task::yield_now().await;
        }
        Ok(v1::CheckChangesResponse { results, warnings: final_warnings(&copy, start) })
    };
    let too_slow =
        |_| Status::deadline_exceeded(format!("the check timed out after {} s", DEADLINE.as_secs()));
    timeout(DEADLINE, check).await.map_err(too_slow)?
}

/// The warnings about the state after all changes. The copy had the revision `start` before them.
fn final_warnings(StateCopy { state, scope, .. }: &StateCopy, start: Revision) -> Vec<String> {
    let changed = state.services().filter(|service| service.revision > start);
    let specs = Vec::from_iter(changed.map(|service| &*service.spec));
    [cluster_warnings(state), sharing_warnings(state, scope, &specs)].concat()
}

/// Fails if the command would be rejected now.
pub async fn check_command(ctx: &ManagerContext, scope: &StackScope, command: Command) -> Result<(), Status> {
    let _running = limit_for(scope).acquire().await;
    StateCopy::new(ctx, scope).await?.apply_alone(command).map(drop)
}

async fn check_one(
    copy: &mut StateCopy,
    ctx: &ManagerContext,
    change: v1::PlannedChange,
) -> v1::ChangeResult {
    try_change(copy, ctx, change).await.unwrap_or_else(|status| v1::ChangeResult {
        code: status.code().into(),
        error: status.message().to_owned(),
        ..Default::default()
    })
}

async fn try_change(
    copy: &mut StateCopy,
    ctx: &ManagerContext,
    mut change: v1::PlannedChange,
) -> Result<v1::ChangeResult, Status> {
    for planned in std::mem::take(&mut change.new_images) {
        let image = cluster_images::placeholder(planned)?;
        if copy.scope.image(&copy.state, &image.reference).is_err() {
            copy.apply(Command::AddImage(Box::new(image)))?;
            tokio::task::yield_now().await;
        }
    }
    let (command, mut result) = copy.to_command(change)?;
    let search = VolumeSearch::for_command(&copy.state, &copy.scope, &command);
    copy.apply(command)?;
    if let Some(search) = search {
        result.warnings.extend(search.run(ctx).await?.warnings);
    }
    Ok(result)
}
