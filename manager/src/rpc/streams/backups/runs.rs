//! Makes one backup or prunes the repository, for the leader or a client, and records the result.

use super::node;
use crate::backup::{Bundle, Passphrase};
use crate::rpc::ManagerContext;
use crate::rpc::anonymous_volumes::volume_hiding;
use crate::rpc::api::backup::TakenBackup;
use crate::rpc::failure::refusal;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;
use swarm_model::{Backup, BackupSubject, BackupSuccess, Repository};
use swarm_os::now_ms;
use swarm_planner::backups::{Capture, expired_backups, state_fingerprint};
use swarm_proto::stream::broken;
use swarm_proto::v1::{self, node_backup_request::Action};
use swarm_restic::Restic;
use swarm_state::{BackupChange, State};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

/// A deploy makes a backup due, and also lets old images expire. If one goes before it is linked, the state is read again.
const BUNDLE_ATTEMPTS: u32 = 3;

struct Run<'a> {
    ctx: &'a ManagerContext,
    restic: Restic,
    draft: Backup,
    fingerprint: u64,
    began: Instant,
}

pub async fn back_up_volumes(ctx: &ManagerContext, capture: &Capture) -> Result<v1::StoredBackup, Status> {
    let run = Run::begin(ctx).await?;
    let check = |state: &State| {
        capture.volumes.iter().try_for_each(|name| state.check_not_moving(capture.node, name))
    };
    ctx.replica.read(check).map_err(|e| refusal(&e))?;
    run.finish(capture.subjects(), run.capture(capture).await).await
}

pub async fn back_up_cluster(ctx: &ManagerContext) -> Result<v1::StoredBackup, Status> {
    let turn = ctx.backup_bundle.clone().acquire_owned().await.map_err(|_| broken())?;
    let run = Run::begin(ctx).await?;
    run.finish(vec![BackupSubject::Cluster], run.store_state(turn).await).await
}

pub async fn prune(ctx: &ManagerContext) -> Result<(), Status> {
    let run = Run::begin(ctx).await?;
    run.finish(vec![BackupSubject::Pruning], run.prune().await).await.map(drop)
}

pub(super) fn writable_repository(ctx: &ManagerContext) -> Result<Repository, Status> {
    if ctx.replica.read(|state| state.backup_settings().is_paused) {
        return Err(Status::failed_precondition(
            "backups are paused; unless this cluster is a drill, run `swarmctl update --backups resume`",
        ));
    }
    super::repository(ctx)
}

pub async fn note_result(
    ctx: &ManagerContext,
    repository: &Repository,
    subjects: Vec<BackupSubject>,
    result: Result<BackupSuccess, String>,
) -> Result<(), Status> {
    let note = BackupChange::Note { location: repository.location.clone(), subjects, result };
    ctx.write_own(note.into()).await.map(drop).map_err(Status::unavailable)
}

impl<'a> Run<'a> {
    /// Needs a quorum, so that a manager that is cut off writes nothing.
    async fn begin(ctx: &'a ManagerContext) -> Result<Self, Status> {
        ctx.linearizer.barrier().await?;
        let restic = Restic::new(writable_repository(ctx)?, &ctx.state_dir)?;
        let draft = ctx.replica.read(draft).ok_or_else(broken)?;
        Ok(Self {
            ctx,
            restic,
            draft,
            fingerprint: ctx.replica.read(state_fingerprint),
            began: Instant::now(),
        })
    }

    async fn finish(
        &self,
        subjects: Vec<BackupSubject>,
        result: Result<v1::StoredBackup, Status>,
    ) -> Result<v1::StoredBackup, Status> {
        let noted = result
            .as_ref()
            .map(|stored| self.success(stored))
            .map_err(|failure| failure.message().to_owned());
        note_result(self.ctx, self.restic.repository(), subjects, noted).await?;
        result
    }

    fn success(&self, stored: &v1::StoredBackup) -> BackupSuccess {
        BackupSuccess {
            at_ms: self.draft.at_ms,
            order: self.draft.order,
            pause_ms: stored.pause_ms,
            took_ms: self.began.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
            fingerprint: self.fingerprint,
        }
    }

    /// The node limits each of its steps, and a node that fails ends the stream.
    async fn capture(&self, capture: &Capture) -> Result<v1::StoredBackup, Status> {
        self.ctx.replica.read(|state| check_nothing_is_hidden(state, capture))?;
        let backup = Backup {
            volumes: self.ctx.replica.read(|state| capture.saved_volumes(state)),
            ..self.draft.clone()
        };
        let request = v1::CaptureVolumes {
            backup: Some((&backup).into()),
            max_pause_ms: capture.max_pause_ms(),
            needs_idle: capture.needs_idle(),
        };
        let mut stream =
            node::open(self.ctx, capture.node, Some(self.restic.repository()), Action::Capture(request))
                .await?;
        stream.rx.message().await?.ok_or_else(broken)
    }

    async fn store_state(&self, turn: OwnedSemaphorePermit) -> Result<v1::StoredBackup, Status> {
        let turn = Arc::new(turn);
        let mut attempts_left = BUNDLE_ATTEMPTS;
        let (bundle, completeness) = loop {
            attempts_left -= 1;
            let (parts, completeness) = self.bundle_parts(&turn)?;
            match tokio::task::spawn_blocking(|| parts.write()).await.map_err(|_| broken())? {
                Ok(bundle) => break (bundle, completeness),
                Err(e) if e.kind() == io::ErrorKind::NotFound && attempts_left > 0 => {}
                Err(e) => return Err(Status::failed_precondition(format!("cannot prepare its files: {e}"))),
            }
        };
        let stored = self.restic.store(&self.draft, &bundle.0.directory, &Bundle::ENTRIES).await?;
        completeness?;
        Ok(v1::StoredBackup { id: stored.id, added_bytes: stored.added_bytes, ..(&self.draft).into() })
    }

    /// The inner result says whether this manager has all images of that state.
    fn bundle_parts(
        &self,
        turn: &Arc<OwnedSemaphorePermit>,
    ) -> Result<(BundleParts, Result<(), Status>), Status> {
        let ctx = self.ctx;
        let term = ctx.raft.status().term;
        let (taken, images, completeness) = ctx
            .replica
            .read(|state| (TakenBackup::of(state, term), ctx.blobs.paths(state), check_images(ctx, state)));
        let parts = BundleParts {
            taken: taken.ok_or_else(broken)?,
            passphrase: Passphrase::given(self.restic.repository().password().to_owned()),
            images,
            images_dir: ctx.blobs.dir().to_owned(),
            turn: Arc::clone(turn),
        };
        Ok((parts, completeness))
    }

    async fn prune(&self) -> Result<v1::StoredBackup, Status> {
        let all = self.restic.list().await?;
        let mut expired = expired_backups(&all, self.draft.cluster);
        let is_in_use =
            |state: &State, id: &str| state.active_restores().any(|restore| restore.backup.id == id);
        expired.retain(|backup| !self.ctx.replica.read(|state| is_in_use(state, &backup.id)));
        self.restic.prune(&expired).await?;
        Ok(v1::StoredBackup::default())
    }
}

struct BundleParts {
    taken: TakenBackup,
    passphrase: Passphrase,
    images: Vec<PathBuf>,
    images_dir: PathBuf,
    /// Blocking work outlives a canceled request.
    turn: Arc<OwnedSemaphorePermit>,
}

impl BundleParts {
    fn write(self) -> io::Result<(Bundle, Arc<OwnedSemaphorePermit>)> {
        let (_, sealer) = self.taken.seal(&self.passphrase).map_err(io::Error::other)?;
        let bundle = Bundle::empty(&self.images_dir)?;
        bundle.fill(sealer, &self.images)?;
        Ok((bundle, self.turn))
    }
}

fn draft(state: &State) -> Option<Backup> {
    let at_ms = now_ms();
    let order = at_ms.max(state.backup_settings().last_order.saturating_add(1));
    Some(Backup {
        id: String::new(),
        cluster: state.cluster()?.id,
        at_ms,
        order,
        pause_ms: 0,
        volumes: Vec::new(),
    })
}

/// The state is worth saving even then, but a restore would not bring that service back.
fn check_images(ctx: &ManagerContext, state: &State) -> Result<(), Status> {
    let missing = ctx.blobs.copies_missing(state);
    match state.services().find(|service| service.spec.images.iter().any(|image| missing.contains(image))) {
        Some(service) => Err(Status::failed_precondition(format!(
            "it lacks an image of service \"{}\", which {} does not have",
            service.spec.name,
            state.hostname(ctx.me().node)
        ))),
        None => Ok(()),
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
