//! Serves the control RPCs that back up and restore a stack.

use super::BackupCall;
use super::repository::with_inventory;
use super::restore::describe;
use super::runs::Run;
use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::backup_status::restore_failure;
use crate::rpc::failure::refusal;
use crate::rpc::streams::volumes::find_node;
use std::collections::BTreeSet;
use swarm_identity::random;
use swarm_model::{BackupReason, VolumeRestore};
use swarm_planner::backups::{
    PlannedRestores, StackWish, plan_stack_restore, stack_captures, unprotected_volumes,
};
use swarm_proto::v1;
use swarm_restic::Listing;
use swarm_state::{BackupChange, State};
use tonic::Status;

pub async fn back_up_stack(
    ctx: &ManagerContext,
    permit: Authorized<v1::BackUpStackRequest>,
) -> Result<v1::BackUpStackResponse, Status> {
    let (permit, v1::BackUpStackRequest { stack }) = permit.split();
    let call = BackupCall::of_rpc(ctx, &permit)?;
    let has_services =
        |state: &State| state.services().any(|service| service.stack.as_deref() == Some(&stack));
    if !call.may_see(&stack) || !ctx.replica.read(has_services) {
        return Err(not_found(&stack));
    }
    let run = Run::begin(ctx, BackupReason::Manual).await?;
    let own = ctx.replica.read(|state| stack_captures(state, &stack));
    if own.is_empty() {
        return Err(Status::failed_precondition(format!(
            "no volume of stack {stack:?} gets backups; keep its data in volumes, and deploy it with `x-backup: \"@hourly\"` at the top of its file"
        )));
    }
    let mut point = run.make_point(&own).await?;
    match call.back_up_state(false).await {
        Ok(stored) => point.backups.extend(stored),
        Err(failure) => point.failures.push(failure),
    }
    Ok(v1::BackUpStackResponse {
        backups: point.backups.into_iter().filter_map(|stored| call.visible(stored)).collect(),
        failures: point.failures,
        unprotected: ctx.replica.read(|state| unprotected(state, &stack)),
    })
}

fn unprotected(state: &State, stack: &str) -> Vec<String> {
    let is_own = |name: &&str| state.volumes_named(name).any(|volume| volume.stack.as_deref() == Some(stack));
    unprotected_volumes(state).into_iter().filter(is_own).map(String::from).collect()
}

pub async fn restore_stack(
    ctx: &ManagerContext,
    permit: Authorized<v1::RestoreStackRequest>,
) -> Result<v1::RestorePlan, Status> {
    let (permit, request) = permit.split();
    let call = BackupCall::of_rpc(ctx, &permit)?;
    if !call.may_see(&request.stack) {
        return Err(not_found(&request.stack));
    }
    // Repeating the command follows the restore that it has begun.
    let begun = ctx.replica.read(|state| begun_restores(state, &request));
    if !begun.is_empty() {
        return Ok(ctx.replica.read(|state| describe(call, state, &Vec::from_iter(&begun))));
    }
    let listing = call.listing().await?;
    let PlannedRestores { mut restores, warnings } = plan(call, &request, &listing)?;
    for record in &mut restores {
        record.skips_migrations = request.skips_migrations;
        ctx.replica.read(|state| permit.scope().check_restore(state, record)).map_err(|e| refusal(&e))?;
    }
    let mut plan = ctx.replica.read(|state| describe(call, state, &Vec::from_iter(&restores)));
    call.add_advice(&mut plan, &restores, warnings, &listing);
    if !request.dry_run {
        call.write(BackupChange::BeginRestores(restores)).await?;
    }
    Ok(plan)
}

fn plan(
    call: BackupCall<'_>,
    request: &v1::RestoreStackRequest,
    listing: &Listing,
) -> Result<PlannedRestores, Status> {
    let node = super::given(&request.node).map(|node| call.ctx.replica.read(|state| find_node(state, node)));
    let wish = StackWish { stack: &request.stack, at: super::given(&request.at), node: node.transpose()? };
    let confirmed = BTreeSet::from_iter(&request.confirmed);
    let mut listing = listing.clone();
    if !confirmed.is_empty() {
        listing.backups.retain(|backup| confirmed.contains(&backup.id));
        listing.unreadable.clear();
        if listing.backups.len() < confirmed.len() {
            return Err(Status::not_found("a backup of the plan was removed since; repeat the command"));
        }
    }
    with_inventory(call.ctx, &listing, |inventory| plan_stack_restore(inventory, wish, &mut random::bytes))
        .map_err(restore_failure)
}

fn begun_restores(state: &State, request: &v1::RestoreStackRequest) -> Vec<VolumeRestore> {
    let is_meant = |record: &&VolumeRestore| {
        let mut saved = record.volumes.values().filter_map(|name| record.backup.volume(name));
        record.backup.id.starts_with(&request.at)
            && saved.any(|saved| saved.stack.as_deref() == Some(&request.stack))
    };
    let member = state.active_restores().filter(|record| record.group.is_some()).find(is_meant);
    member.into_iter().flat_map(|member| state.restore_group(member)).cloned().collect()
}

fn not_found(stack: &str) -> Status {
    Status::not_found(format!("stack {stack:?} not found; `swarmctl stack ls` lists the stacks"))
}
