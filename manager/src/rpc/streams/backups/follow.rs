//! Reports the progress of restores to a client, until their services are up.

use super::BackupCall;
use crate::rpc::acknowledgements::have_callers_acknowledged;
use crate::rpc::request_id;
use std::time::Duration;
use swarm_model::{RestorePhase, Service, TaskId, VolumeRestore, is_derived_job};
use swarm_os::now_ms;
use swarm_planner::backups::{Comeback, RestoreAction, comeback, next_restore_action, obstacle_to_stop};
use swarm_proto::stream::StreamSender;
use swarm_proto::v1;
use swarm_state::State;
use tokio::time::{Instant, sleep};
use tonic::Status;

const REPORT_EVERY: Duration = Duration::from_millis(500);
/// How long a client waits for the services, besides their `pre_start` steps.
const START_DEADLINE: Duration = Duration::from_secs(300);

pub(super) async fn serve(
    call: BackupCall<'_>,
    request: v1::FollowRestores,
    client: &StreamSender,
) -> Result<(), Status> {
    await_restores(call, &request.ids, client).await?;
    if call.ctx.replica.read(State::is_scheduling_paused) {
        return client
            .message(&v1::RestoreProgress { is_scheduling_paused: true, ..Default::default() })
            .await;
    }
    let mut since = Instant::now();
    loop {
        let text = match confirmed_comeback(call, &request.services).await {
            Comeback::Up => return Ok(()),
            Comeback::Migrating(text) => {
                since = Instant::now();
                text
            }
            Comeback::Pending(text) | Comeback::Dependent(text) if since.elapsed() < START_DEADLINE => text,
            Comeback::Pending(text) | Comeback::Dependent(text) => {
                return Err(not_up(&format!("timed out: {text}")));
            }
            Comeback::Failed(text) => return Err(not_up(&text)),
        };
        client.message(&v1::RestoreProgress { text, is_complete: true, ..Default::default() }).await?;
        pause(call).await?;
    }
}

fn not_up(reason: &str) -> Status {
    Status::failed_precondition(format!("the restore is complete, but {reason}; see `swarmctl doctor`"))
}

async fn await_restores(call: BackupCall<'_>, ids: &[String], client: &StreamSender) -> Result<(), Status> {
    loop {
        let find = |id: &String| call.ctx.replica.read(|state| find(call, state, id));
        let records: Vec<VolumeRestore> = ids.iter().map(find).collect::<Result<_, _>>()?;
        let active = records.iter().find(|record| record.is_active());
        let kept = records.iter().flat_map(|record| record.kept.clone()).collect();
        let obstacle = call.ctx.replica.read(|state| obstacle(state, active?));
        let text = obstacle.or_else(|| active.map(stage)).unwrap_or_default();
        let failed = culprits(&records).map(|record| record.id.to_string()).collect();
        client.message(&v1::RestoreProgress { text, kept, failed, ..Default::default() }).await?;
        if active.is_none() {
            let failed = Vec::from_iter(culprits(&records).map(stage));
            return if failed.is_empty() {
                Ok(())
            } else {
                Err(Status::failed_precondition(failed.join("; ")))
            };
        }
        pause(call).await?;
    }
}

/// The failed restores, without those that another member of their group has taken with it.
fn culprits(records: &[VolumeRestore]) -> impl Iterator<Item = &VolumeRestore> {
    let failed = records.iter().filter(|record| matches!(record.phase, RestorePhase::Failed(_)));
    let has_culprit = failed.clone().any(|record| !record.last_error.is_empty());
    failed.filter(move |record| record.group.is_none() || !has_culprit || !record.last_error.is_empty())
}

fn obstacle(state: &State, record: &VolumeRestore) -> Option<String> {
    match next_restore_action(state, record, now_ms()) {
        RestoreAction::Wait(reason) if record.is_downloaded && record.phase == RestorePhase::Downloading => {
            Some(reason)
        }
        _ => obstacle_to_stop(state, record, now_ms()),
    }
}

/// A manager that is cut off would report the same forever.
async fn pause(call: BackupCall<'_>) -> Result<(), Status> {
    sleep(REPORT_EVERY).await;
    call.ctx.linearizer.barrier().await.map_err(|e| Status::unavailable(e.to_string()))
}

fn find(call: BackupCall<'_>, state: &State, id: &str) -> Result<VolumeRestore, Status> {
    let record = state
        .restore(&request_id(id)?)
        .filter(|record| call.permit.scope().check_restore(state, record).is_ok());
    record
        .cloned()
        .ok_or_else(|| Status::not_found("the restore has ended, and its result is no longer recorded"))
}

fn stage(record: &VolumeRestore) -> String {
    let names = record.volumes.keys().cloned().collect::<Vec<_>>().join(", ");
    match &record.phase {
        RestorePhase::Failed(reason) => format!("cannot restore {names}: {reason}"),
        _ if !record.last_error.is_empty() => {
            format!("restoring {names} again after an error: {}", record.last_error)
        }
        RestorePhase::Downloading => format!("downloading {names}"),
        RestorePhase::Stopping | RestorePhase::Installing | RestorePhase::Complete => {
            format!("verified; putting {names} in place")
        }
    }
}

async fn confirmed_comeback(call: BackupCall<'_>, names: &[String]) -> Comeback {
    let least = call.ctx.replica.read(|state| least_comeback(call, state, names));
    if least == Comeback::Up && !is_acknowledged(call, names).await {
        return Comeback::Pending("waiting for all nodes to learn of the new tasks".into());
    }
    least
}

fn least_comeback(call: BackupCall<'_>, state: &State, names: &[String]) -> Comeback {
    let services = awaited(call, state, names).into_iter();
    services.map(|service| comeback(state, service, now_ms())).min().unwrap_or(Comeback::Up)
}

/// True if every node that may call the services has rules for their current tasks.
async fn is_acknowledged(call: BackupCall<'_>, names: &[String]) -> bool {
    let tasks = call.ctx.replica.read(|state| running_tasks(call, state, names));
    have_callers_acknowledged(call.ctx, call.ctx.replica.read(State::revision), &tasks).await
}

fn running_tasks(call: BackupCall<'_>, state: &State, names: &[String]) -> Vec<TaskId> {
    let tasks = awaited(call, state, names).into_iter().flat_map(|service| state.tasks_of(&service.id));
    tasks.filter(|task| task.is_running()).map(|task| task.id).collect()
}

fn awaited<'s>(call: BackupCall<'_>, state: &'s State, names: &[String]) -> Vec<&'s Service> {
    state
        .services()
        .filter(|service| names.iter().any(|name| name == service.spec.name.as_str()))
        .filter(|service| {
            call.permit.scope().includes(&service.stack) && !is_derived_job(&service.spec.labels)
        })
        .collect()
}
