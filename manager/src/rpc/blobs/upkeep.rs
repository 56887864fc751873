//! Keeps this manager's files equal to the records: fetches missing blobs, removes unused ones, and looks for damage.

use super::fetch::Fetcher;
use crate::blobs::Needs;
use crate::rpc::ManagerContext;
use futures::future::join3;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_model::{Backoff, ClusterImage, Digest, ImageRef};
use swarm_state::State;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;

const FIRST_RETRY: Duration = Duration::from_millis(500);
const MAX_RETRY: Duration = Duration::from_secs(15);
const CLEANUP_EVERY: Duration = Duration::from_secs(5);
const FIRST_SCRUB: Duration = Duration::from_secs(10);
const SCRUB_EVERY: Duration = Duration::from_secs(24 * 3_600);
/// This pause after each chunk limits the scrub to about 25 MB/s.
const SCRUB_PAUSE: Duration = Duration::from_millis(10);

pub async fn maintain_blobs(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    stop.run_until_cancelled(join3(catch_up(&ctx), clean_up(&ctx), scrub(&ctx))).await;
    ctx.transfers.stop.cancel();
}

async fn catch_up(ctx: &Arc<ManagerContext>) {
    let mut changes = ctx.replica.watch_images();
    let mut backoff = Backoff::new(FIRST_RETRY, MAX_RETRY);
    loop {
        let obstacle = fetch_missing(ctx).await;
        match &obstacle {
            None => backoff.reset(),
            Some(error) if backoff.failures() == 0 => {
                tracing::warn!(%error, "cannot copy an image; retrying")
            }
            Some(_) => {}
        }
        let retry = obstacle.as_ref().map(|_| backoff.next_wait());
        ctx.blobs.set_obstacle(obstacle.unwrap_or_default());
        tokio::select! {
            Ok(()) = changes.changed() => {}
            () = ctx.blobs.wait_for_loss() => {}
            () = sleep(retry.unwrap_or_default()), if retry.is_some() => {}
        }
    }
}

/// Tries every image with a missing or oversized blob once, and returns the first error.
async fn fetch_missing(ctx: &Arc<ManagerContext>) -> Option<String> {
    let (mut fetcher, mut obstacle) = (Fetcher::new(ctx, None), None);
    for reference in ctx.replica.read(|state| images_to_fetch(ctx, state)) {
        let Some(image) = ctx.replica.read(|state| state.image(&reference).cloned()) else { continue };
        if let Err(error) = fetch_image(ctx, &mut fetcher, image).await {
            obstacle.get_or_insert_with(|| error.message().to_owned());
        }
    }
    obstacle
}

fn images_to_fetch(ctx: &ManagerContext, state: &State) -> Vec<ImageRef> {
    let wanted = state.images().filter(|image| !image.blobs().all(|blob| ctx.blobs.has_fitting_copy(blob)));
    wanted.map(|image| image.reference.clone()).collect()
}

/// It continues after an error: if each manager lacks another blob, they can still complete the image together.
async fn fetch_image(ctx: &ManagerContext, fetcher: &mut Fetcher, image: ClusterImage) -> Result<(), Status> {
    let (lease, mut result) = (ctx.blobs.lease(), Ok(()));
    for blob in [vec![image.config], image.layers].concat() {
        let fetched = fetcher.fetch(&lease, blob).await;
        result = result.and(fetched);
    }
    result
}

async fn clean_up(ctx: &ManagerContext) {
    let mut changes = ctx.replica.watch_images();
    let mut has_failed = false;
    loop {
        ctx.blobs.set_raft_reserve(ctx.raft.disk_reserve_bytes().await);
        ctx.blobs.rescan().await;
        let failure = remove_expired(ctx).await.err();
        if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
            tracing::warn!(%error, "cannot remove the files of unused images");
        }
        has_failed = failure.is_some();
        let _ = timeout(CLEANUP_EVERY, changes.changed()).await;
    }
}

/// Only current records may condemn a file: this manager may be new, behind, or cut off from the quorum.
async fn remove_expired(ctx: &ManagerContext) -> std::io::Result<()> {
    // The time is read before the barrier, so that no hold expires between the barrier and the decision.
    let at = Instant::now();
    let read_needs = || ctx.replica.read(|state| needs(state, at));
    if read_needs().is_some_and(|needs| ctx.blobs.review(&needs))
        && ctx.linearizer.barrier().await.is_ok()
        && let Some(needs) = read_needs()
    {
        ctx.blobs.remove_expired(needs).await?;
    }
    Ok(())
}

fn needs(state: &State, at: Instant) -> Option<Needs> {
    let settings = state.cluster()?.settings.images;
    Some(Needs { at, recorded: state.blobs(None).into_keys().collect(), settings })
}

async fn scrub(ctx: &ManagerContext) {
    sleep(FIRST_SCRUB).await;
    loop {
        for digest in ctx.blobs.digests() {
            if let Err(error) = read_slowly(ctx, digest).await {
                tracing::debug!(%digest, error = error.message(), "a blob has failed its check");
            }
        }
        sleep(SCRUB_EVERY).await;
    }
}

/// The reader discards a damaged file.
async fn read_slowly(ctx: &ManagerContext, digest: Digest) -> Result<(), Status> {
    let mut reader = ctx.blobs.reader(digest)?;
    while reader.next_chunk().await?.is_some() {
        sleep(SCRUB_PAUSE).await;
    }
    Ok(())
}
