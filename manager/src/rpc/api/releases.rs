//! Changes and lists the history of a stack.

use super::caller_name::CallerName;
use crate::access::Authorized;
use crate::replica::release_status;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::{ManagerContext, request_id};
use swarm_model::{DnsName, ORPHANS_LEVEL, Release};
use swarm_proto::{parse_all, required, v1};
use swarm_state::{ChangeHistory, Command, HistoryChange, NewRelease, Reply, State, rollback_target};
use tonic::Status;

pub async fn begin(
    ctx: &ManagerContext,
    permit: Authorized<v1::BeginReleaseRequest>,
    caller_name: &CallerName,
) -> Result<v1::BeginReleaseResponse, Status> {
    let user = caller_name.for_history(ctx, permit.caller()).await;
    let (permit, params) = permit.split();
    let names = |field: &str, given: &[String]| parse_all::<DnsName>(field, given, "the name of a service");
    let records_orphans = ctx.replica.read(State::feature_level) >= ORPHANS_LEVEL;
    let release = NewRelease {
        user,
        message: params.message,
        restores: Some(params.restores).filter(|number| *number != 0),
        changes: params.changes,
        changed: names("changed_services", &params.changed_services)?,
        kept: names("kept_services", &params.kept_services)?,
        removed: names("removed_services", &params.removed_services)?,
        orphans: if records_orphans {
            names("orphaned_services", &params.orphaned_services)?
        } else {
            Vec::new()
        },
    };
    let change = permit.map(|()| HistoryChange::Begin(release));
    match propose(ctx, &params.stack, change, &params.request_id).await? {
        Reply::Release(number) => Ok(v1::BeginReleaseResponse { number }),
        other => Err(unexpected(&other)),
    }
}

pub async fn fail(
    ctx: &ManagerContext,
    permit: Authorized<v1::FailReleaseRequest>,
) -> Result<v1::FailReleaseResponse, Status> {
    let (permit, v1::FailReleaseRequest { stack, number, reason, request_id }) = permit.split();
    match propose(ctx, &stack, permit.map(|()| HistoryChange::Fail { number, reason }), &request_id).await? {
        Reply::Done => Ok(v1::FailReleaseResponse {}),
        other => Err(unexpected(&other)),
    }
}

pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveReleaseRequest>,
) -> Result<v1::RemoveReleaseResponse, Status> {
    let (permit, v1::RemoveReleaseRequest { stack, number, request_id }) = permit.split();
    match propose(ctx, &stack, permit.map(|()| HistoryChange::Remove { number }), &request_id).await? {
        Reply::Done => Ok(v1::RemoveReleaseResponse {}),
        other => Err(unexpected(&other)),
    }
}

async fn propose(
    ctx: &ManagerContext,
    stack: &str,
    change: Authorized<HistoryChange>,
    request: &str,
) -> Result<Reply, Status> {
    let (stack, request) = (required_stack(stack)?.to_owned(), request_id(request)?);
    let command = change.map(|change| Command::ChangeHistory(Box::new(ChangeHistory { stack, change })));
    Ok(ctx.proposer.propose(command, request).await?.reply)
}

pub fn required_stack(stack: &str) -> Result<&str, Status> {
    Ok(required("stack", Some(stack).filter(|stack| !stack.is_empty()))?)
}

/// A stack without a history has an empty list.
pub fn list(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ListReleasesRequest>,
) -> Result<v1::ListReleasesResponse, Status> {
    let stack = required_stack(&permit.request().stack)?;
    ctx.replica.read(|state| {
        let history = permit.scope().history(state, stack).map_err(|e| refusal(&e))?;
        let releases = history.into_iter().flat_map(|history| &history.releases);
        let releases = releases.map(|release| to_message(state, stack, release)).collect();
        let target = history.and_then(|history| rollback_target(&history.releases));
        Ok(v1::ListReleasesResponse { releases, rollback_target: Some(target.unwrap_or_default()) })
    })
}

pub fn to_message(state: &State, stack: &str, release: &Release) -> v1::Release {
    v1::Release {
        changes: release.changes.clone(),
        ..release_status(state, stack, release, swarm_os::now_ms())
    }
}
