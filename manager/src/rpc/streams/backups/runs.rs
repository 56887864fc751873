//! Makes backups, for the leader or a client, and records their results.

use super::node;
use super::repository::{check_not_succeeded, writable_restic};
use super::state_bundle::store_state;
use crate::rpc::ManagerContext;
use crate::rpc::anonymous_volumes::volume_hiding;
use crate::rpc::failure::refusal;
use std::time::Instant;
use swarm_model::{Backup, BackupReason, BackupSubject, BackupSuccess, RESTORE_POINTS_LEVEL, Repository};
use swarm_os::now_ms;
use swarm_planner::backups::{Capture, draft, has_release_begun, state_fingerprint};
use swarm_proto::stream::broken;
use swarm_proto::v1::{self, node_backup_request::Action};
use swarm_restic::Restic;
use swarm_state::{BackupChange, MigrationMark, State};
use tonic::Status;

/// The backups of one run share their time and their order, and so are one restore point.
pub(super) struct Run<'a> {
    pub(super) ctx: &'a ManagerContext,
    pub(super) restic: Restic,
    pub(super) draft: Backup,
    /// The stack and the number of the release that waits for this run.
    pub(super) release: Option<(&'a str, u32)>,
    fingerprint: u64,
    began: Instant,
}

pub async fn back_up_volumes(
    ctx: &ManagerContext,
    capture: &Capture,
    reason: BackupReason,
) -> Result<v1::StoredBackup, Status> {
    Run::begin(ctx, reason).await?.back_up(capture).await
}

pub async fn back_up_cluster(ctx: &ManagerContext, reason: BackupReason) -> Result<v1::StoredBackup, Status> {
    let turn = ctx.backup_bundle.clone().acquire_owned().await.map_err(|_| broken())?;
    let run = Run::begin(ctx, reason).await?;
    let result = match check_not_succeeded(ctx, &run.restic).await {
        Ok(()) => store_state(ctx, &run.restic, &run.draft, turn).await,
        Err(given_up) => Err(given_up),
    };
    run.finish(BackupSubject::Cluster, result).await
}

pub async fn note_result(
    ctx: &ManagerContext,
    repository: &Repository,
    subjects: Vec<BackupSubject>,
    result: Result<BackupSuccess, String>,
) -> Result<(), Status> {
    write(ctx, BackupChange::Note { location: repository.location.clone(), subjects, result }).await
}

pub(super) async fn write(ctx: &ManagerContext, change: BackupChange) -> Result<(), Status> {
    ctx.write_own(change.into()).await.map(drop).map_err(Status::unavailable)
}

impl<'a> Run<'a> {
    /// Needs a quorum, so that a manager that is cut off writes nothing.
    pub(super) async fn begin(ctx: &'a ManagerContext, reason: BackupReason) -> Result<Self, Status> {
        ctx.linearizer.barrier().await?;
        Ok(Self {
            ctx,
            restic: writable_restic(ctx)?,
            draft: ctx.replica.read(|state| draft(state, reason, now_ms())).ok_or_else(broken)?,
            release: None,
            fingerprint: ctx.replica.read(state_fingerprint),
            began: Instant::now(),
        })
    }

    /// Records the result, and passes it on.
    pub(super) async fn finish<T>(
        &self,
        subject: BackupSubject,
        result: Result<T, Status>,
    ) -> Result<T, Status> {
        let noted = result.as_ref().map(|_| self.success()).map_err(|failure| failure.message().to_owned());
        note_result(self.ctx, self.restic.repository(), vec![subject], noted).await?;
        result
    }

    fn success(&self) -> BackupSuccess {
        BackupSuccess {
            at_ms: self.draft.at_ms,
            order: self.draft.order,
            took_ms: self.began.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
            fingerprint: self.fingerprint,
            ..BackupSuccess::default()
        }
    }

    pub(super) async fn back_up(&self, capture: &Capture) -> Result<v1::StoredBackup, Status> {
        let check = |state: &State| {
            capture.volumes.iter().try_for_each(|name| state.check_not_moving(capture.node, name))
        };
        self.ctx.replica.read(check).map_err(|e| refusal(&e))?;
        match self.capture(capture).await {
            Ok(Some(stored)) => self.note_stored(capture, &stored).await.map(|()| stored),
            // That is no failure of the backups, and the next attempt need not wait.
            Ok(None) => {
                Err(Status::aborted("a deploy has begun to change the data; try again when it has ended"))
            }
            Err(failure) => {
                let reason = Err(failure.message().to_owned());
                note_result(self.ctx, self.restic.repository(), capture.subjects(), reason).await?;
                Err(failure)
            }
        }
    }

    async fn note_stored(&self, capture: &Capture, stored: &v1::StoredBackup) -> Result<(), Status> {
        let has_level = self.ctx.replica.read(State::feature_level) >= RESTORE_POINTS_LEVEL;
        let is_unproven = |name: &str| {
            has_level && stored.volumes.iter().any(|saved| saved.name == name && saved.is_unproven)
        };
        let (unproven, proven): (Vec<_>, Vec<_>) = (capture.subjects().into_iter())
            .partition(|subject| matches!(subject, BackupSubject::Volume { name, .. } if is_unproven(name)));
        for (subjects, is_unproven) in [(proven, false), (unproven, true)] {
            if !subjects.is_empty() {
                let success = BackupSuccess { pause_ms: stored.pause_ms, is_unproven, ..self.success() };
                note_result(self.ctx, self.restic.repository(), subjects, Ok(success)).await?;
            }
        }
        Ok(())
    }

    /// The node limits each of its steps, and a node that fails ends the stream. `None` if a deploy has overtaken the copy.
    async fn capture(&self, capture: &Capture) -> Result<Option<v1::StoredBackup>, Status> {
        let replica = &self.ctx.replica;
        check_not_succeeded(self.ctx, &self.restic).await?;
        replica.read(|state| check_nothing_is_hidden(state, capture))?;
        let (volumes, mark) =
            replica.read(|state| (capture.saved_volumes(state, now_ms()), capture.migration_mark(state)));
        let level = replica.read(|state| state.node(&capture.node).map(|node| node.features));
        let asks_before_upload = level >= Some(RESTORE_POINTS_LEVEL);
        let request = v1::CaptureVolumes {
            backup: Some((&Backup { volumes, ..self.draft.clone() }).into()),
            max_pause_ms: capture.max_pause_ms,
            needs_idle: capture.needs_idle(),
            asks_before_upload,
        };
        let mut stream =
            node::open(self.ctx, capture.node, Some(self.restic.repository()), Action::Capture(request))
                .await?;
        if asks_before_upload {
            stream.rx.message::<v1::Proceed>().await?.ok_or_else(broken)?;
            self.ctx.linearizer.barrier().await?;
            if replica.read(|state| self.is_overtaken(state, capture, mark)) {
                return Ok(None);
            }
            stream.tx.message(&v1::Proceed {}).await?;
        }
        let stored = stream.rx.message().await?.ok_or_else(broken)?;
        // An older node does not say when it has made its copy.
        let is_timely = asks_before_upload || !replica.read(|state| self.is_overtaken(state, capture, mark));
        Ok(is_timely.then_some(stored))
    }

    fn is_overtaken(&self, state: &State, capture: &Capture, before: MigrationMark) -> bool {
        capture.is_overtaken(state, before)
            || self.release.is_some_and(|(stack, number)| has_release_begun(state, stack, number))
    }
}

/// A backup would succeed without the files that only seem to be in the volume.
fn check_nothing_is_hidden(state: &State, capture: &Capture) -> Result<(), Status> {
    match capture.records(state).find_map(|volume| Some((volume, volume_hiding(state, volume)?))) {
        Some((volume, anonymous)) => Err(Status::failed_precondition(format!(
            "the files of service \"{}\" in {} are in an anonymous volume of its image, not in {}; copy them into a named volume, and \
             mount that there",
            volume.service, anonymous.target, volume.name
        ))),
        None => Ok(()),
    }
}
