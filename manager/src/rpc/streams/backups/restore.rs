//! Plans, begins and cancels the restore of a volume. The leader carries it out (`leader/restores.rs`).

use super::BackupCall;
use crate::rpc::backup_status::restore_failure;
use crate::rpc::failure::refusal;
use crate::rpc::streams::volumes::find_node;
use std::collections::BTreeSet;
use swarm_identity::random;
use swarm_model::{Backup, Service, VolumeRestore};
use swarm_planner::backups::{RestoreWish, plan_restore, shrinkage_warnings};
use swarm_proto::v1;
use swarm_state::{BackupChange, Migrations, State};
use tonic::Status;

pub(super) async fn begin(call: BackupCall<'_>, request: v1::RestoreVolume) -> Result<(), Status> {
    let replica = &call.ctx.replica;
    let wish = RestoreWish {
        id: random::new_id(),
        name: &request.name,
        node: given(&request.node).map(|node| replica.read(|state| find_node(state, node))).transpose()?,
        at: given(&request.at),
        new_name: given(&request.new_name),
    };
    let begun = replica.read(|state| state.active_restores().find(|record| is_same(record, wish)).cloned());
    let backups = if begun.is_none() { call.backups().await? } else { Vec::new() };
    let record = match begun {
        Some(record) => record,
        None => VolumeRestore { skips_migrations: request.skips_migrations, ..plan(call, &backups, wish)? },
    };
    replica.read(|state| call.permit.scope().check_restore(state, &record)).map_err(|e| refusal(&e))?;
    let mut plan = replica.read(|state| describe(call, state, &[&record]));
    if wish.at.is_none() {
        plan.warnings.extend(shrinkage_warnings(&backups, &record.backup));
    }
    if !request.dry_run {
        call.write(BackupChange::BeginRestore(record)).await?;
    }
    call.client.message(&plan).await
}

fn plan(call: BackupCall<'_>, backups: &[Backup], wish: RestoreWish<'_>) -> Result<VolumeRestore, Status> {
    // Other errors would tell a deployer about the volumes of other stacks.
    if backups.iter().all(|backup| backup.volume(wish.name).is_none()) {
        return Err(Status::not_found(format!(
            "volume {:?} has no backup; `swarmctl volume backups` lists all",
            wish.name
        )));
    }
    call.ctx.replica.read(|state| plan_restore(state, backups, wish)).map_err(restore_failure)
}

pub(super) async fn cancel(call: BackupCall<'_>, name: &str) -> Result<(), Status> {
    let is_meant = |state: &State, record: &VolumeRestore| {
        record.volumes.contains_key(name) && call.permit.scope().check_restore(state, record).is_ok()
    };
    let find = |state: &State| {
        state.active_restores().filter(|record| is_meant(state, record)).map(|record| record.id).collect()
    };
    let ids: Vec<_> = call.ctx.replica.read(find);
    if ids.is_empty() {
        return Err(Status::not_found(format!("volume {name:?} is not being restored")));
    }
    for id in ids {
        call.write(BackupChange::CancelRestore(id)).await?;
    }
    Ok(())
}

fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// Repeating a command follows the restore that it has begun.
fn is_same(record: &VolumeRestore, wish: RestoreWish<'_>) -> bool {
    record.volumes.get(wish.new_name.unwrap_or(wish.name)).is_some_and(|source| source == wish.name)
        && wish.node.is_none_or(|node| node == record.node)
        && record.backup.id.starts_with(wish.at.unwrap_or_default())
}

pub(super) fn describe(call: BackupCall<'_>, state: &State, restores: &[&VolumeRestore]) -> v1::RestorePlan {
    let mut stopped = Vec::new();
    let mut migrated = Vec::new();
    let mut warnings = BTreeSet::new();
    for record in restores {
        let Migrations { repeated, dependents, mut skipped } = state.migrations_after(record);
        stopped.extend([state.restore_users(record), dependents, repeated.clone()].concat());
        migrated.extend(repeated);
        skipped.retain(|(service, _)| call.permit.scope().includes(&service.stack));
        warnings.extend(skipped.iter().map(|(service, why)| {
            format!("the migrations of {} do not run again, because {why}", service.spec.name)
        }));
    }
    stopped.retain(|service| !service.spec.mode.is_job());
    v1::RestorePlan {
        hostname: restores.first().map(|record| state.hostname(record.node)).unwrap_or_default(),
        restores: restores.iter().map(|record| planned(call, state, record)).collect(),
        stopped: visible_names(call, stopped.iter()),
        migrated: visible_names(call, migrated.iter()),
        awaited: visible_names(call, stopped.iter().chain(&migrated)),
        warnings: warnings.into_iter().collect(),
        ..v1::RestorePlan::default()
    }
}

fn visible_names<'s>(call: BackupCall<'_>, services: impl Iterator<Item = &'s &'s Service>) -> Vec<String> {
    let visible = services.filter(|service| call.permit.scope().includes(&service.stack));
    visible.map(|service| service.spec.name.to_string()).collect::<BTreeSet<_>>().into_iter().collect()
}

fn planned(call: BackupCall<'_>, state: &State, record: &VolumeRestore) -> v1::PlannedRestore {
    v1::PlannedRestore {
        id: record.id.to_string(),
        backup: call.permit.scope().narrow_backup(state, record.backup.clone()).as_ref().map(Into::into),
        volumes: record.volumes.clone(),
        has_begun: state.restore(&record.id).is_some(),
    }
}
