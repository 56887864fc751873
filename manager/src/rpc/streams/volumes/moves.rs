//! Checks, begins, follows and cancels volume moves. The leader carries them out (`leader/volume_moves.rs`).

use super::node::{NodeVolume, await_end, receive};
use super::{VolumeCall, find_node, with_help};
use crate::rpc::anonymous_volumes::volume_hiding;
use crate::rpc::failure::refusal;
use crate::rpc::{ManagerContext, request_id};
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_model::{MovePhase, RequestId, Service, Task, VolumeMove, VolumeNotice, VolumeNoticeKind};
use swarm_os::now_ms;
use swarm_planner::{MoveHindrance, MoveResult, followers, move_hindrance, move_result, volumes_moving_with};
use swarm_proto::stream::StreamSender;
use swarm_proto::v1::{self, MoveStage, node_volume_request::Action};
use swarm_services::data_left_behind;
use swarm_state::{BeginMove, Command, State, VolumeConflict};
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

const REPORT_EVERY: Duration = Duration::from_secs(1);
/// How long a client waits for the tasks after the volumes have moved.
const START_DEADLINE: Duration = Duration::from_secs(300);

pub(super) async fn begin_and_follow(
    call: VolumeCall<'_>,
    request: v1::MoveVolume,
    client: &StreamSender,
) -> Result<(), Status> {
    let (ctx, id) = (call.ctx, request_id(&request.request_id)?);
    if !request.dry_run
        && let Some(begun) = ctx.replica.read(|state| find_begun(state, call, id, &request.target))?
    {
        return follow(ctx, begun, client).await;
    }
    let begin = ctx.replica.read(|state| plan(state, call, id, &request.target))?;
    let size = Some(check_nodes(ctx, &begin).await?);
    let left_behind = ctx.replica.read(|state| left_behind(state, &begin));
    let followers = Vec::from_iter(ctx.replica.read(|state| followers(state, begin.from, &begin.volumes)));
    let first = v1::MoveProgress {
        size,
        left_behind,
        followers,
        ..ctx.replica.read(|state| describe(state, &begin))
    };
    if request.dry_run {
        return client.message(&first).await;
    }
    call.write(Command::BeginMove(begin)).await?;
    client.message(&first).await?;
    follow(ctx, id, client).await
}

pub(super) async fn cancel(call: VolumeCall<'_>) -> Result<(), Status> {
    let name = call.name;
    let id = call.ctx.replica.read(|state| match active_moves(state, call)?.as_slice() {
        [record] => Ok(record.id),
        [] => Err(Status::not_found(format!("volume {name:?} is not being moved"))),
        _ => Err(Status::not_found(format!(
            "several volumes {name:?} are being moved; choose one with `--from`"
        ))),
    })?;
    call.write(Command::AbortMove { id, reason: "it was canceled".into() }).await
}

fn active_moves<'s>(state: &'s State, call: VolumeCall<'_>) -> Result<Vec<&'s VolumeMove>, Status> {
    let from = call.named_node(state)?;
    Ok(state
        .active_moves()
        .filter(|record| record.volumes.contains(call.name) && from.is_none_or(|from| record.from == from))
        .collect())
}

fn find_begun(
    state: &State,
    call: VolumeCall<'_>,
    id: RequestId,
    target: &str,
) -> Result<Option<RequestId>, Status> {
    if state.volume_move(&id).is_some() {
        return Ok(Some(id));
    }
    let to = find_node(state, target)?;
    Ok(active_moves(state, call)?.into_iter().find(|record| record.to == to).map(|record| record.id))
}

fn plan(state: &State, call: VolumeCall<'_>, id: RequestId, target: &str) -> Result<BeginMove, Status> {
    if let Some(service) = state.global_user(call.name) {
        let (name, service) = (call.name.into(), service.spec.name.to_string());
        return Err(refusal(&VolumeConflict::Global { name, service }.into()));
    }
    let (name, from, to) = (call.name, call.holder(state, "--from")?, find_node(state, target)?);
    if !state.volumes_named(name).any(|volume| volume.node == from) {
        return Err(Status::not_found(format!(
            "{} has no current copy of volume {name:?}",
            state.hostname(from)
        )));
    }
    state.check_not_moving(from, name).map_err(|e| refusal(&e))?;
    if from == to {
        return Err(Status::already_exists(format!("volume {name:?} is already on {}", state.hostname(to))));
    }
    let begin = BeginMove { id, volumes: volumes_moving_with(state, from, name), from, to };
    state.check_move(&begin).map_err(|e| refusal(&e))?;
    check_nothing_is_hidden(state, &begin)?;
    match move_hindrance(state, &begin.volumes, from, to, now_ms()) {
        Some(MoveHindrance::Outage(reason) | MoveHindrance::Permanent(reason)) => {
            Err(Status::failed_precondition(format!(
                "cannot move volume {name:?} to {}: {reason}",
                state.hostname(to)
            )))
        }
        None => Ok(begin),
    }
}

/// Returns the size of all volumes.
async fn check_nodes(ctx: &ManagerContext, begin: &BeginMove) -> Result<v1::VolumeSize, Status> {
    let mut total = v1::VolumeSize::default();
    for name in &begin.volumes {
        let mut source =
            NodeVolume { ctx, node: begin.from, name }.open(Action::CheckSource(v1::CheckSource {})).await?;
        let size: v1::VolumeSize = receive(&mut source).await?;
        total.bytes = total.bytes.saturating_add(size.bytes);
        total.is_partial |= size.is_partial;
        let replace = ctx.replica.read(|state| state.is_outdated_copy(begin.to, name));
        if replace {
            NodeVolume { ctx, node: begin.from, name }.check_replaces(begin.to).await?;
        }
        let check = Action::CheckTarget(v1::CheckTarget { replace, needed_bytes: total.bytes });
        let target = NodeVolume { ctx, node: begin.to, name }.open(check).await?;
        await_end(target).await.map_err(|status| match status.code() {
            Code::AlreadyExists => {
                with_help(&status, "if they are not needed, run `docker volume rm` on that node")
            }
            _ => status,
        })?;
    }
    Ok(total)
}

/// The history counts too, because a drain may have stopped the tasks already.
fn moved_tasks<'s>(state: &'s State, begin: &'s BeginMove) -> impl Iterator<Item = (&'s Service, &'s Task)> {
    state
        .tasks_on(&begin.from)
        .filter(|task| task.volumes.iter().any(|name| begin.volumes.contains(name)))
        .filter_map(|task| Some((state.service(&task.service)?, task)))
        .filter(|(service, task)| task.is_live() || task.version == service.version)
}

fn left_behind(state: &State, begin: &BeginMove) -> Vec<String> {
    let mut found = BTreeSet::new();
    for (service, task) in moved_tasks(state, begin) {
        found.extend(
            data_left_behind(service, task).iter().map(|data| format!("{data} of {}", task.service_name)),
        );
    }
    found.into_iter().collect()
}

/// Rejects a move of files that only seem to be in one of the volumes.
fn check_nothing_is_hidden(state: &State, begin: &BeginMove) -> Result<(), Status> {
    let records = begin.volumes.iter().flat_map(|name| state.volumes_named(name));
    for volume in records.filter(|volume| volume.node == begin.from) {
        if let Some(anonymous) = volume_hiding(state, volume) {
            let notice = VolumeNotice {
                kind: VolumeNoticeKind::HidesVolume,
                target: anonymous.target.clone(),
                volume: volume.name.clone(),
            };
            let reason = notice.describe(volume.service.as_str(), &state.hostname(begin.from));
            return Err(Status::failed_precondition(format!("the move would leave data behind: {reason}")));
        }
    }
    Ok(())
}

fn describe(state: &State, BeginMove { id, volumes, from, to }: &BeginMove) -> v1::MoveProgress {
    let users = volumes.iter().flat_map(|name| state.volume_users(*from, name));
    let services: BTreeSet<String> = users.map(|task| task.service_name.to_string()).collect();
    v1::MoveProgress {
        id: id.to_string(),
        volumes: volumes.iter().cloned().collect(),
        services: services.into_iter().collect(),
        from: state.hostname(*from),
        to: state.hostname(*to),
        ..v1::MoveProgress::default()
    }
}

/// Returns once the volumes have moved and their tasks are stable.
async fn follow(ctx: &ManagerContext, id: RequestId, client: &StreamSender) -> Result<(), Status> {
    let mut changes = ctx.replica.service_changes().watch();
    let mut completed: Option<Instant> = None;
    loop {
        let record = ctx.replica.read(|state| state.volume_move(&id).cloned());
        let record = record
            .ok_or_else(|| Status::not_found("the move has ended, and its result is no longer recorded"))?;
        client.message(&ctx.replica.read(|state| progress(state, &record))?).await?;
        if record.phase == MovePhase::Complete && !record.is_watching() {
            let is_overdue = completed.get_or_insert_with(Instant::now).elapsed() > START_DEADLINE;
            if let Some(result) = ctx.replica.read(|state| final_result(state, &record, is_overdue)) {
                return result;
            }
        } else {
            completed = None;
        }
        if timeout(REPORT_EVERY, changes.changed()).await.is_err() {
            // A manager that is cut off would report the same forever.
            ctx.linearizer.barrier().await.map_err(|e| Status::unavailable(e.to_string()))?;
        }
    }
}

fn progress(state: &State, record: &VolumeMove) -> Result<v1::MoveProgress, Status> {
    let VolumeMove { id, from, to, attempt, copied_bytes, .. } = *record;
    let stage = match &record.phase {
        MovePhase::Preparing => MoveStage::Preparing,
        MovePhase::Stopping => MoveStage::Stopping,
        MovePhase::Copying => MoveStage::Copying,
        MovePhase::Complete => MoveStage::Starting,
        MovePhase::Aborted(reason) => {
            let what = match &record.return_reason {
                Some(cause) => format!("{cause}; the move back"),
                None => "the move".to_owned(),
            };
            let host = state.hostname(from);
            return Err(Status::aborted(format!(
                "{what} was aborted, and the data stays on {host}: {reason}"
            )));
        }
    };
    let begin = BeginMove { id, volumes: record.volumes.clone(), from, to };
    let return_reason = record.return_reason.clone().unwrap_or_default();
    Ok(v1::MoveProgress {
        stage: stage.into(),
        attempt,
        copied_bytes,
        return_reason,
        ..describe(state, &begin)
    })
}

/// `None` while the tasks are starting.
fn final_result(state: &State, record: &VolumeMove, is_overdue: bool) -> Option<Result<(), Status>> {
    let host = state.hostname(record.to);
    let problem = match move_result(state, record, now_ms(), |_, _| true) {
        MoveResult::Stable => None,
        MoveResult::Pending if !is_overdue => return None,
        MoveResult::Pending => Some("its tasks are not stable there yet".to_owned()),
        MoveResult::Failed(reason) => Some(reason),
    };
    let message = match (&record.return_reason, problem) {
        (None, None) => return Some(Ok(())),
        (None, Some(problem)) => format!("the data has moved to {host}, but {problem}"),
        (Some(reason), None) => format!("the data and its tasks have returned to {host}, because {reason}"),
        (Some(reason), Some(problem)) => {
            format!("the data has returned to {host}, because {reason}; but {problem}")
        }
    };
    Some(Err(Status::failed_precondition(format!("{message}; see `swarmctl service ps --all SERVICE`"))))
}
