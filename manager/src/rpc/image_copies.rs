//! Asks the managers which images they lack, for `image ls`, the list of problems, and the departure of a manager.

use crate::rpc::ManagerContext;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_health::Finding;
use swarm_health::images::{ImageCopies, ImageFacts, ManagerCopies, StorageFacts, image_findings};
use swarm_model::{ClusterImage, ImageRef, ManagerPeer, Revision, Role, Service};
use swarm_os::now_ms;
use swarm_proto::v1;
use swarm_state::State;
use tokio::time::timeout;

/// Time for one manager to respond. The leader's round waits for it during a demotion.
const RESPONSE_DEADLINE: Duration = Duration::from_millis(900);
const LEAVE_RESPONSE_DEADLINE: Duration = Duration::from_secs(5);

/// Asks all voting managers at once. While the cluster has no images, it asks none, and lists each as lacking nothing.
pub async fn image_copies(ctx: &ManagerContext) -> ImageCopies {
    image_copies_within(ctx, ctx.peers.links.deadline(RESPONSE_DEADLINE, 5)).await
}

/// Returns true if current records show that a majority of the other managers has every image.
///
/// Fails while they lack images that this manager has, unless most of them are down: then waiting would not help.
pub async fn check_leave(ctx: &ManagerContext) -> Result<bool, String> {
    if ctx.blobs.digests().is_empty() {
        return Ok(false);
    }
    let is_current = ctx.linearizer.barrier().await.is_ok();
    let (copies, me) = (image_copies_within(ctx, LEAVE_RESPONSE_DEADLINE).await, ctx.me().node);
    match copies.reason_to_stay(me, true).filter(|_| copies.has_majority_without(me)) {
        Some(reason) => Err(reason),
        None => Ok(is_current && copies.are_safe_without(me)),
    }
}

async fn image_copies_within(ctx: &ManagerContext, deadline: Duration) -> ImageCopies {
    let (images, unused, newest, managers) = ctx.replica.read(|state| {
        let images: Vec<_> = state.images().map(|image| image.reference.clone()).collect();
        (images, unused_images(state), state.images().map(|image| image.revision).max(), state.managers())
    });
    let calls = managers.into_iter().map(|peer| copies_of(ctx, peer, newest, deadline));
    ImageCopies { images, unused, managers: futures::future::join_all(calls).await }
}

fn unused_images(state: &State) -> BTreeSet<ImageRef> {
    let users = state.image_users();
    let unused = state.images().filter(|image| !image.is_kept && !users.contains_key(&image.reference));
    unused.map(|image| image.reference.clone()).collect()
}

/// `newest`: the revision of the newest image. A manager that has not applied it would not know that it lacks the image.
async fn copies_of(
    ctx: &ManagerContext,
    peer: ManagerPeer,
    newest: Option<Revision>,
    deadline: Duration,
) -> ManagerCopies {
    let response = match newest {
        None => Some(v1::ListMissingImagesResponse::default()),
        Some(_) if peer.node == ctx.me().node => timeout(deadline, missing_here(ctx)).await.ok(),
        Some(revision) => timeout(deadline, ask(ctx, &peer, revision)).await.ok().flatten(),
    };
    let record =
        ctx.replica.read(|state| state.node(&peer.node).map(|node| (node.hostname.clone(), node.role)));
    let (hostname, role) = record.unwrap_or_else(|| (peer.node.to_string(), Role::Worker));
    ManagerCopies {
        node: peer.node,
        hostname,
        is_demoted: role == Role::Worker,
        missing: response
            .as_ref()
            .map(|response| response.references.iter().filter_map(|text| text.parse().ok()).collect()),
        obstacle: response.map(|response| response.obstacle).unwrap_or_default(),
    }
}

async fn ask(
    ctx: &ManagerContext,
    peer: &ManagerPeer,
    revision: Revision,
) -> Option<v1::ListMissingImagesResponse> {
    let mut client = ctx.peers.links.image_reports(peer).await.ok()?;
    Some(client.list_missing_images(v1::ListMissingImagesRequest { revision }).await.ok()?.into_inner())
}

pub async fn missing_here(ctx: &ManagerContext) -> v1::ListMissingImagesResponse {
    ctx.blobs.rescan().await;
    let missing = ctx.replica.read(|state| ctx.blobs.copies_missing(state));
    let references: Vec<String> = missing.iter().map(ToString::to_string).collect();
    let obstacle = if references.is_empty() { String::new() } else { ctx.blobs.obstacle() };
    v1::ListMissingImagesResponse { references, obstacle }
}

pub async fn check_images(ctx: &ManagerContext) -> Vec<Finding> {
    let copies = image_copies(ctx).await;
    if copies.images.is_empty() {
        return Vec::new();
    }
    ctx.replica.read(|state| {
        let users = state.image_users();
        let images: Vec<ImageFacts<'_>> = state
            .images()
            .map(|image| image_facts(image, users.get(&image.reference).map(Vec::as_slice)))
            .collect();
        let stacks = std::iter::once(None).chain(state.deployer_stacks().into_iter().map(Some));
        let storage: Vec<StorageFacts<'_>> = stacks.map(|stack| storage_facts(state, stack)).collect();
        image_findings(&copies, &images, &storage, now_ms())
    })
}

/// `users` is empty if only releases need the image, and `None` if nothing does.
fn image_facts<'s>(image: &'s ClusterImage, users: Option<&[&'s Service]>) -> ImageFacts<'s> {
    let (is_used, users) = (users.is_some(), users.unwrap_or_default());
    ImageFacts {
        image,
        is_used,
        services: users.iter().copied().map(|service| service.spec.name.as_str()).collect(),
        is_current: users.iter().any(|service| service.spec.images.contains(&image.reference)),
    }
}

/// Spare images do not count, because they make no deploy fail.
fn storage_facts<'s>(state: &State, stack: Option<&'s str>) -> StorageFacts<'s> {
    let usage = state.image_usage_without(stack, &state.spare_images(stack, now_ms()));
    StorageFacts { stack, bytes: usage.bytes, limit: usage.limit }
}
