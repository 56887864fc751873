//! Plans, begins and cancels the restore of a volume. The leader carries it out (`leader/restores.rs`).

use super::repository::with_inventory;
use super::{BackupCall, given};
use crate::rpc::backup_status::restore_failure;
use crate::rpc::failure::refusal;
use crate::rpc::streams::volumes::find_node;
use std::collections::BTreeSet;
use swarm_identity::random;
use swarm_model::{Service, VolumeRestore};
use swarm_planner::backups::{Inventory, PlannedRestores, RestoreWish, plan_restore};
use swarm_proto::v1;
use swarm_restic::Listing;
use swarm_state::{BackupChange, Migrations, State};
use tonic::Status;

pub(super) async fn begin(
    call: BackupCall<'_>,
    request: v1::RestoreVolume,
) -> Result<v1::RestorePlan, Status> {
    let replica = &call.ctx.replica;
    let wish = RestoreWish {
        id: random::new_id(),
        name: &request.name,
        node: given(&request.node).map(|node| replica.read(|state| find_node(state, node))).transpose()?,
        at: given(&request.at),
        new_name: given(&request.new_name),
    };
    let begun = replica.read(|state| state.active_restores().find(|record| is_same(record, wish)).cloned());
    let listing = if begun.is_none() { call.listing().await? } else { Listing::default() };
    let PlannedRestores { restores, warnings } = match begun {
        Some(record) => PlannedRestores { restores: vec![record], warnings: Vec::new() },
        None => plan(call, &listing, wish, request.skips_migrations)?,
    };
    let check = |state: &State| {
        restores.iter().try_for_each(|record| call.permit.scope().check_restore(state, record))
    };
    replica.read(check).map_err(|e| refusal(&e))?;
    let mut plan = replica.read(|state| describe(call, state, &Vec::from_iter(&restores)));
    call.add_advice(&mut plan, &restores, warnings, &listing);
    for record in restores.into_iter().filter(|_| !request.dry_run) {
        call.write(BackupChange::BeginRestore(record.into())).await?;
    }
    Ok(plan)
}

fn plan(
    call: BackupCall<'_>,
    listing: &Listing,
    wish: RestoreWish<'_>,
    skips_migrations: bool,
) -> Result<PlannedRestores, Status> {
    // Other errors would tell a deployer about the volumes of other stacks.
    if listing.backups.iter().all(|backup| backup.volume(wish.name).is_none()) {
        let name = wish.name;
        return Err(match listing.unreadable.len() {
            0 => Status::not_found(format!(
                "volume {name:?} has no backup; `swarmctl volume backups` lists all"
            )),
            count => Status::failed_precondition(format!(
                "{count} of the repository's backups cannot be read, and the others lack volume {name:?}"
            )),
        });
    }
    let mut planned = with_inventory(call.ctx, listing, |inventory| plan_restore(inventory, wish))
        .map_err(restore_failure)?;
    planned.restores.iter_mut().for_each(|record| record.skips_migrations = skips_migrations);
    Ok(planned)
}

impl BackupCall<'_> {
    /// Adds what only the repository knows. The plan begins with these restores.
    pub(super) fn add_advice(
        self,
        plan: &mut v1::RestorePlan,
        restores: &[VolumeRestore],
        warnings: Vec<String>,
        listing: &Listing,
    ) {
        let mut seen = BTreeSet::new();
        plan.warnings.extend(warnings.into_iter().filter(|warning| seen.insert(warning.clone())));
        let earlier = |inventory: &Inventory<'_>| {
            Vec::from_iter(restores.iter().map(|record| earlier_id(inventory, record)))
        };
        for (planned, earlier) in plan.restores.iter_mut().zip(with_inventory(self.ctx, listing, earlier)) {
            planned.earlier = earlier.unwrap_or_default();
        }
    }
}

fn earlier_id(inventory: &Inventory<'_>, record: &VolumeRestore) -> Option<String> {
    let name = record.volumes.values().next()?;
    Some(inventory.of_volume(name, record.holder).before(&record.backup)?.short_id().to_owned())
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
        hostname: state.hostname(record.node),
        earlier: String::new(),
    }
}
