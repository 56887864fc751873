//! Reports the progress of restores to a client, until their services are up.

use super::BackupCall;
use crate::rpc::request_id;
use std::time::Duration;
use swarm_model::{RestorePhase, VolumeRestore, is_derived_job};
use swarm_os::now_ms;
use swarm_planner::backups::{Comeback, comeback};
use swarm_proto::v1;
use swarm_state::State;
use tokio::time::{Instant, sleep};
use tonic::Status;

const REPORT_EVERY: Duration = Duration::from_millis(500);
/// How long a client waits for the services, besides their `pre_start` steps.
const START_DEADLINE: Duration = Duration::from_secs(300);

pub(super) async fn serve(call: BackupCall<'_>, request: v1::FollowRestores) -> Result<(), Status> {
    await_restores(call, &request.ids).await?;
    if call.ctx.replica.read(State::is_scheduling_paused) {
        return call
            .client
            .message(&v1::RestoreProgress { is_scheduling_paused: true, ..Default::default() })
            .await;
    }
    let mut since = Instant::now();
    loop {
        let text = match call.ctx.replica.read(|state| least_comeback(call, state, &request.services)) {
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
        call.client.message(&v1::RestoreProgress { text, ..Default::default() }).await?;
        pause(call).await?;
    }
}

fn not_up(reason: &str) -> Status {
    Status::failed_precondition(format!("the restore is complete, but {reason}; see `swarmctl doctor`"))
}

async fn await_restores(call: BackupCall<'_>, ids: &[String]) -> Result<(), Status> {
    loop {
        let find = |id: &String| call.ctx.replica.read(|state| find(call, state, id));
        let records: Vec<VolumeRestore> = ids.iter().map(find).collect::<Result<_, _>>()?;
        let active = records.iter().find(|record| record.is_active());
        let kept = records.iter().flat_map(|record| record.kept.clone()).collect();
        let text = active.map(stage).unwrap_or_default();
        call.client.message(&v1::RestoreProgress { text, kept, ..Default::default() }).await?;
        if active.is_none() {
            let failed: Vec<String> =
                records.iter().filter(|record| record.phase != RestorePhase::Complete).map(stage).collect();
            return if failed.is_empty() {
                Ok(())
            } else {
                Err(Status::failed_precondition(failed.join("; ")))
            };
        }
        pause(call).await?;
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

fn least_comeback(call: BackupCall<'_>, state: &State, names: &[String]) -> Comeback {
    let named =
        state.services().filter(|service| names.iter().any(|name| name == service.spec.name.as_str()));
    let visible = named.filter(|service| {
        call.permit.scope().includes(&service.stack) && !is_derived_job(&service.spec.labels)
    });
    visible.map(|service| comeback(state, service, now_ms())).min().unwrap_or(Comeback::Up)
}
