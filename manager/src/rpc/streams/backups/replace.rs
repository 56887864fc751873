//! Replaces a lost node with another one.

use super::BackupCall;
use super::node::check_fetch;
use super::repository::with_inventory;
use super::restore::describe;
use crate::rpc::ManagerContext;
use crate::rpc::api::node::check_demotion;
use crate::rpc::backup_status::restore_failure;
use crate::rpc::failure::refusal;
use crate::rpc::streams::volumes::{NodeVolume, Presence, find_node};
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_identity::random;
use swarm_model::{NodeId, NodeState, NodeUpdate, REPLACES_LABEL_PREFIX, Role};
use swarm_planner::backups::{Replacement, ReplacementWish, plan_replacement};
use swarm_proto::v1;
use swarm_restic::Listing;
use swarm_state::{BackupChange, Command, State, UpdateNode};
use tokio::time::{Instant, sleep};
use tonic::Status;

const DEMOTION_DEADLINE: Duration = Duration::from_secs(60);
const DEMOTION_POLL: Duration = Duration::from_millis(200);

pub(super) async fn serve(call: BackupCall<'_>, request: v1::ReplaceNode) -> Result<v1::RestorePlan, Status> {
    let ctx = call.ctx;
    let new = ctx
        .replica
        .read(|state| state.resolve_successor(&request.new).map(|node| node.id))
        .map_err(|e| refusal(&e))?;
    let old = ctx.replica.read(|state| find_lost(state, &request.old, new))?;
    let has_data =
        !request.skips_data && ctx.replica.read(|state| state.volumes().any(|volume| volume.node == old));
    let listing =
        if has_data && super::repository(ctx).is_ok() { call.listing().await? } else { Listing::default() };
    let wish = ReplacementWish { old, new, at: &request.at, skips_data: request.skips_data };
    let planned =
        with_inventory(ctx, &listing, |inventory| plan_replacement(inventory, wish, &mut random::bytes));
    let mut replacement = planned.map_err(restore_failure)?;
    if let Some(question) = replacement.undecided.values().next().filter(|_| !request.leaves_undecided) {
        return Err(Status::failed_precondition(format!(
            "{question}; to replace the node without that volume, pass `--force`"
        )));
    }
    replacement.restores.iter_mut().for_each(|record| record.skips_migrations = request.skips_migrations);
    let mut plan = ctx.replica.read(|state| describe_replacement(call, state, &replacement, old, new));
    let warnings = replacement.warnings.iter().chain(replacement.undecided.values()).cloned().collect();
    call.add_advice(&mut plan, &replacement.restores, warnings, &listing);
    plan.present = present_volumes(ctx, &replacement, new).await?;
    plan.is_old_alive = ctx.local_gossip.alive().contains(&old);
    let has_no_data = plan.restores.is_empty()
        && [&plan.lost, &plan.left_out, &plan.undecided].iter().all(|names| names.is_empty());
    if has_no_data && ctx.replica.read(|state| state.node(&old).is_none()) {
        return Err(Status::not_found(format!("no lost node {:?} is left to replace", request.old)));
    }
    if request.skips_data {
        plan.lost.clear();
    }
    // The old node's labels can be given away only once.
    check_fetch(ctx, new, &replacement.restores).await?;
    if !request.dry_run {
        demote(call, old).await?;
        call.write(BackupChange::ReplaceNode { old, new, restores: replacement.restores }).await?;
    }
    Ok(plan)
}

/// Also finds a removed node that still has volumes.
fn find_lost(state: &State, reference: &str, new: NodeId) -> Result<NodeId, Status> {
    let holders: Vec<_> = state
        .volumes()
        .filter(|volume| !volume.is_unclaimed())
        .map(|volume| (volume.node, &volume.hostname))
        .collect();
    let members = state.nodes().map(|node| (node.id, &node.hostname)).collect();
    let is_ready = |id| state.node(&id).is_some_and(|node| node.status.state == NodeState::Ready);
    for candidates in [holders, members] {
        let named = candidates
            .into_iter()
            .filter(|(id, host)| id.as_str() == reference || host.eq_ignore_ascii_case(reference));
        let lost: BTreeSet<NodeId> =
            named.map(|(id, _)| id).filter(|id| *id != new && !is_ready(*id)).collect();
        if lost.len() > 1 {
            let ids: Vec<&str> = lost.iter().map(NodeId::as_str).collect();
            return Err(Status::not_found(format!(
                "several lost nodes are named {reference:?}; use an ID: {}",
                ids.join(", ")
            )));
        }
        if let Some(id) = lost.first() {
            return Ok(*id);
        }
    }
    find_node(state, reference)
}

fn describe_replacement(
    call: BackupCall<'_>,
    state: &State,
    replacement: &Replacement,
    old: NodeId,
    new: NodeId,
) -> v1::RestorePlan {
    let begun = state.active_restores().filter(|record| record.holder == Some(old) && record.node != old);
    let mut plan = describe(call, state, &replacement.restores.iter().chain(begun).collect::<Vec<_>>());
    let is_new = |key: &String| state.node(&new).is_some_and(|new| !new.labels.contains_key(key));
    plan.labels = state.node(&old).map(|old| old.labels.clone()).unwrap_or_default();
    plan.labels.retain(|key, _| is_new(key) && !key.starts_with(REPLACES_LABEL_PREFIX));
    plan.hostname = state.hostname(new);
    plan.old_hostname = state.last_hostname(old).unwrap_or_default().to_owned();
    plan.left_out = replacement.left_out.iter().cloned().collect();
    plan.lost = replacement.lost.iter().cloned().collect();
    plan.undecided = replacement.undecided.keys().cloned().collect();
    plan
}

/// The new node may be the old host, with data that is newer than the backups.
async fn present_volumes(
    ctx: &ManagerContext,
    replacement: &Replacement,
    node: NodeId,
) -> Result<Vec<String>, Status> {
    let mut present = Vec::new();
    let names: Vec<&String> = replacement.restores.iter().flat_map(|record| record.volumes.keys()).collect();
    for name in names {
        let is_outdated = ctx.replica.read(|state| state.is_outdated_copy(node, name));
        if !is_outdated && (NodeVolume { ctx, node, name }).presence().await? == Presence::HasFiles {
            present.push(name.clone());
        }
    }
    Ok(present)
}

/// Returns when the node has left Raft.
async fn demote(call: BackupCall<'_>, node: NodeId) -> Result<(), Status> {
    let ctx = call.ctx;
    if ctx.replica.read(|state| {
        state.has_member(node) && state.node(&node).is_some_and(|node| node.role == Role::Manager)
    }) {
        check_demotion(ctx, node).await?;
        let update = NodeUpdate { role: Some(Role::Worker), ..NodeUpdate::default() };
        call.write(Command::UpdateNode(UpdateNode { node, update, if_revision: None })).await?;
    }
    let deadline = Instant::now() + DEMOTION_DEADLINE;
    while ctx.replica.read(|state| state.node(&node).is_some_and(|node| node.manager.is_some())) {
        if Instant::now() > deadline {
            return Err(Status::failed_precondition(
                "the node was demoted, but is still a manager; `swarmctl doctor` says why; repeat this command afterward",
            ));
        }
        sleep(DEMOTION_POLL).await;
    }
    Ok(())
}
