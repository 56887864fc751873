//! Uploads the cluster's state with its images.

use crate::backup::{Bundle, Passphrase};
use crate::rpc::ManagerContext;
use crate::rpc::api::backup::TakenBackup;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use swarm_model::Backup;
use swarm_proto::stream::broken;
use swarm_proto::v1;
use swarm_restic::Restic;
use swarm_state::State;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

/// A deploy makes a backup due, and also lets old images expire. If one goes before it is linked, the state is read again.
const BUNDLE_ATTEMPTS: u32 = 3;

pub(super) async fn store_state(
    ctx: &ManagerContext,
    restic: &Restic,
    draft: &Backup,
    turn: OwnedSemaphorePermit,
) -> Result<v1::StoredBackup, Status> {
    let turn = Arc::new(turn);
    let mut attempts_left = BUNDLE_ATTEMPTS;
    let (bundle, completeness) = loop {
        attempts_left -= 1;
        let (parts, completeness) = bundle_parts(ctx, restic, &turn)?;
        match tokio::task::spawn_blocking(|| parts.write()).await.map_err(|_| broken())? {
            Ok(bundle) => break (bundle, completeness),
            Err(e) if e.kind() == io::ErrorKind::NotFound && attempts_left > 0 => {}
            Err(e) => return Err(Status::failed_precondition(format!("cannot prepare its files: {e}"))),
        }
    };
    let stored = restic.store(draft, &bundle.0.directory, &Bundle::ENTRIES).await?;
    completeness?;
    Ok(v1::StoredBackup { id: stored.id, added_bytes: stored.added_bytes, ..draft.into() })
}

/// The inner result says whether this manager has all images of that state.
fn bundle_parts(
    ctx: &ManagerContext,
    restic: &Restic,
    turn: &Arc<OwnedSemaphorePermit>,
) -> Result<(BundleParts, Result<(), Status>), Status> {
    let term = ctx.raft.status().term;
    let (taken, images, completeness) = ctx
        .replica
        .read(|state| (TakenBackup::of(state, term), ctx.blobs.paths(state), check_images(ctx, state)));
    let parts = BundleParts {
        taken: taken.ok_or_else(broken)?,
        passphrase: Passphrase::given(restic.repository().password().to_owned()),
        images,
        images_dir: ctx.blobs.dir().to_owned(),
        turn: Arc::clone(turn),
    };
    Ok((parts, completeness))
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
