//! Asks the managers which images they lack, for `image ls`, `doctor`, and the departure of a manager.

use crate::rpc::ManagerContext;
use std::time::Duration;
use swarm_health::Finding;
use swarm_health::images::{ImageCopies, ImageFacts, ManagerCopies, StorageFacts, image_findings};
use swarm_model::{ClusterImage, ManagerPeer, Revision, Role, Service};
use swarm_os::now_ms;
use swarm_proto::v1;
use swarm_state::State;
use tokio::time::timeout;

/// Time for one manager to respond. The leader's round waits for it during a demotion.
const RESPONSE_DEADLINE: Duration = Duration::from_millis(900);

/// Asks all voting managers at once. While the cluster has no images, it asks none, and lists each as lacking nothing.
pub async fn image_copies(ctx: &ManagerContext) -> ImageCopies {
    let (images, newest, managers) = ctx.replica.read(|state| {
        let images: Vec<_> = state.images().map(|image| image.reference.clone()).collect();
        (images, state.images().map(|image| image.revision).max(), state.managers())
    });
    let calls = managers.into_iter().map(|peer| copies_of(ctx, peer, newest));
    ImageCopies { images, managers: futures::future::join_all(calls).await }
}

/// `newest`: the revision of the newest image. A manager that has not applied it would not know that it lacks the image.
async fn copies_of(ctx: &ManagerContext, peer: ManagerPeer, newest: Option<Revision>) -> ManagerCopies {
    let response = match newest {
        None => Some(v1::ListMissingImagesResponse::default()),
        Some(_) if peer.node == ctx.me().node => timeout(RESPONSE_DEADLINE, own_response(ctx)).await.ok(),
        Some(revision) => timeout(RESPONSE_DEADLINE, ask(ctx, &peer, revision)).await.ok().flatten(),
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

async fn own_response(ctx: &ManagerContext) -> v1::ListMissingImagesResponse {
    ctx.blobs.rescan().await;
    let missing = ctx.replica.read(|state| ctx.blobs.copies_missing(state));
    let references: Vec<String> = missing.iter().map(ToString::to_string).collect();
    let obstacle = if references.is_empty() { String::new() } else { ctx.blobs.obstacle() };
    v1::ListMissingImagesResponse { references, obstacle }
}

/// The findings about images, for `doctor`.
pub async fn check_images(ctx: &ManagerContext) -> Vec<Finding> {
    let copies = image_copies(ctx).await;
    if copies.images.is_empty() {
        return Vec::new();
    }
    ctx.replica.read(|state| {
        let users = state.image_users();
        let images: Vec<ImageFacts<'_>> = state
            .images()
            .map(|image| {
                image_facts(image, users.get(&image.reference).map(Vec::as_slice).unwrap_or_default())
            })
            .collect();
        let stacks = std::iter::once(None).chain(state.deployer_stacks().into_iter().map(Some));
        let storage: Vec<StorageFacts<'_>> = stacks.map(|stack| storage_facts(state, stack)).collect();
        image_findings(&copies, &images, &storage, now_ms())
    })
}

fn image_facts<'s>(image: &'s ClusterImage, users: &[&'s Service]) -> ImageFacts<'s> {
    ImageFacts {
        image,
        services: users.iter().copied().map(|service| service.spec.name.as_str()).collect(),
        is_current: users.iter().any(|service| service.spec.images.contains(&image.reference)),
    }
}

fn storage_facts<'s>(state: &State, stack: Option<&'s str>) -> StorageFacts<'s> {
    let usage = state.image_usage(stack);
    StorageFacts { stack, bytes: usage.bytes, limit: usage.limit }
}
