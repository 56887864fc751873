//! The daily work on the repository: removes the expired backups, and checks the others.

use super::repository::{check_has_no_successor, check_not_succeeded, with_inventory};
use super::runs::{Run, write};
use crate::rpc::ManagerContext;
use std::collections::BTreeSet;
use swarm_model::{
    Backup, BackupReason, BackupSubject, RESTORE_POINTS_LEVEL, RepositoryDamage, Verification,
    short_backup_id,
};
use swarm_os::now_ms;
use swarm_planner::backups::{next_order, noted_orders};
use swarm_restic::Damage;
use swarm_state::{BackupChange, State};
use tonic::Status;

/// Each takes a run of restic. The newest ones are examined.
const MAX_EXAMINED: usize = 2_000;

pub async fn prune(ctx: &ManagerContext) -> Result<(), Status> {
    let run = Run::begin(ctx, BackupReason::Schedule).await?;
    run.finish(BackupSubject::Pruning, run.prune().await).await
}

pub async fn check(ctx: &ManagerContext) -> Result<(), Status> {
    let run = Run::begin(ctx, BackupReason::Schedule).await?;
    run.finish(BackupSubject::Check, run.check().await).await
}

impl Run<'_> {
    async fn prune(&self) -> Result<(), Status> {
        let noted = self.ctx.replica.read(noted_orders);
        let listing = self.restic.list().await?;
        check_has_no_successor(self.ctx, &listing).await?;
        self.repeat_missing(with_inventory(self.ctx, &listing, |inventory| inventory.missing(&noted)))
            .await?;
        let expired: Vec<Backup> = with_inventory(self.ctx, &listing, |inventory| {
            inventory.expired().into_iter().cloned().collect()
        });
        let pruned = self.restic.prune(&Vec::from_iter(&expired)).await;
        if with_inventory(self.ctx, &listing, |inventory| {
            expired.iter().any(|backup| inventory.is_damaged(backup))
        }) {
            write(self.ctx, BackupChange::NoteRemoval(Vec::new())).await?;
        }
        Ok(pruned?)
    }

    /// restic cannot know that a snapshot's file is gone.
    async fn repeat_missing(&self, orders: Vec<u64>) -> Result<(), Status> {
        if orders.is_empty() || self.ctx.replica.read(State::feature_level) < RESTORE_POINTS_LEVEL {
            return Ok(());
        }
        tracing::warn!(
            count = orders.len(),
            "the latest backups are missing from the repository, and are made again"
        );
        write(self.ctx, BackupChange::NoteRemoval(orders)).await
    }

    async fn check(&self) -> Result<(), Status> {
        check_not_succeeded(self.ctx, &self.restic).await?;
        let verification = self.ctx.replica.read(|state| state.backup_settings().verification.clone());
        let Some(found) = self.restic.check(verification.next_share(), Verification::SHARES).await? else {
            return self.note_check(None).await;
        };
        let mut known = verification.damage.unwrap_or_default();
        known.backups.extend(found.unreadable.iter().map(|id| short_backup_id(id).to_owned()));
        let was_repaired = known.redo_through.is_some_and(|order| order > 0);
        // The operator learns of it even if the rest fails.
        self.note_check(Some(RepositoryDamage {
            summary: found.summary.clone(),
            redo_through: Some(0),
            ..known
        }))
        .await?;
        let mut redo_through = None;
        if found.needs_repair() {
            self.restic.repair(&found).await?;
            redo_through = Some(self.ctx.replica.read(|state| next_order(state, now_ms())));
        }
        self.note_check(Some(RepositoryDamage { redo_through, ..self.examine(&found).await? })).await?;
        match was_repaired && found.needs_repair() {
            // A failure delays the next round.
            true => Err(Status::data_loss("the last repair has not been enough")),
            false => Ok(()),
        }
    }

    async fn examine(&self, found: &Damage) -> Result<RepositoryDamage, Status> {
        let listing = self.restic.list().await?;
        let mut backups =
            BTreeSet::from_iter(listing.unreadable.iter().map(|id| short_backup_id(id).to_owned()));
        for backup in listing.backups.iter().rev().take(MAX_EXAMINED) {
            if !self.restic.is_whole(&backup.id).await? {
                backups.insert(backup.short_id().to_owned());
            }
        }
        let newest_whole = with_inventory(self.ctx, &listing, |inventory| inventory.newest_whole(&backups));
        Ok(RepositoryDamage { summary: found.summary.clone(), backups, newest_whole, redo_through: None })
    }

    async fn note_check(&self, damage: Option<RepositoryDamage>) -> Result<(), Status> {
        write(
            self.ctx,
            BackupChange::NoteCheck { location: self.restic.repository().location.clone(), damage },
        )
        .await
    }
}
