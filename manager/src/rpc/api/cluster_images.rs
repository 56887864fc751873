//! Lists, reuses and removes the images that the managers store. The stream `PushImage` adds them.

use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::blobs::replicate;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::image_copies::image_copies;
use crate::rpc::image_records::{check_images_level, record_image};
use crate::rpc::{ManagerContext, request_id};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_deployer::StackScope;
use swarm_health::images::ImageCopies;
use swarm_model::{Blob, ClusterImage, ImageRef, Platform};
use swarm_proto::{image_ref, v1};
use swarm_state::{Command, Reply, State, Verb};
use tokio::time::timeout;
use tonic::Status;

/// After this time the client uploads instead, which shows its progress and has no deadline.
const REUSE_DEADLINE: Duration = Duration::from_secs(10);

pub async fn list(ctx: &ManagerContext, scope: &StackScope) -> v1::ListImagesResponse {
    let copies = image_copies(ctx).await;
    let (images, usage) =
        ctx.replica.read(|state| (listed_images(state, scope, &copies), state.image_usage(scope.stack())));
    v1::ListImagesResponse {
        images,
        managers: count(copies.managers.len()),
        silent_managers: count(copies.managers.iter().filter(|manager| manager.missing.is_none()).count()),
        used_bytes: usage.bytes,
        limit_bytes: usage.limit,
    }
}

fn listed_images(state: &State, scope: &StackScope, copies: &ImageCopies) -> Vec<v1::ListedImage> {
    let (users, mut releases) = (state.image_users(), releases_by_image(state, scope));
    let mut listed = Vec::new();
    for image in state.images().filter(|image| scope.includes(&image.stack)) {
        let services = users.get(&image.reference).into_iter().flatten();
        let visible = services.filter(|service| scope.includes(&service.stack));
        // No list has the job of a `pre_start` step, so its service stands for it.
        let owners = visible.map(|&service| state.step_owner(service).unwrap_or(service));
        let services: BTreeSet<String> = owners.map(|service| service.spec.name.to_string()).collect();
        let blobs: BTreeMap<_, _> = image.blobs().map(|blob| (blob.digest, blob)).collect();
        listed.push(v1::ListedImage {
            reference: image.reference.to_string(),
            stack: image.stack.as_deref().unwrap_or_default().to_owned(),
            os: image.platform.os.clone(),
            architecture: image.platform.architecture.clone(),
            size: blobs.values().map(|blob| blob.size).sum(),
            stored_size: blobs.values().map(|blob| blob.stored_size).sum(),
            is_kept: image.is_kept,
            pushed_ms: image.pushed_ms,
            services: services.into_iter().collect(),
            releases: releases.remove(&image.reference).unwrap_or_default(),
            copies: count(copies.copies(&image.reference)),
        });
    }
    listed
}

fn releases_by_image<'s>(
    state: &'s State,
    scope: &StackScope,
) -> BTreeMap<&'s ImageRef, Vec<v1::ImageRelease>> {
    let mut releases: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for history in state.histories().filter(|history| scope.includes(&Some(Arc::clone(&history.stack)))) {
        for release in &history.releases {
            for image in release.images().collect::<BTreeSet<_>>() {
                let user = v1::ImageRelease { stack: history.stack.to_string(), number: release.number };
                releases.entry(image).or_default().push(user);
            }
        }
    }
    releases
}

fn count(managers: usize) -> u32 {
    managers.try_into().unwrap_or(u32::MAX)
}

pub async fn reuse(
    ctx: &Arc<ManagerContext>,
    permit: Authorized<v1::ReuseImageRequest>,
) -> Result<v1::ReuseImageResponse, Status> {
    let (permit, params) = permit.split();
    let request = request_id(&params.request_id)?;
    let reference = image_ref("reference", &params.reference)?;
    ctx.replica.read(check_images_level)?;
    let Ok(image) = ctx.replica.read(|state| permit.scope().image(state, &reference).cloned()) else {
        return Ok(v1::ReuseImageResponse { is_stored: false });
    };
    let blobs: Vec<Blob> = image.blobs().copied().collect();
    let is_stored = matches!(timeout(REUSE_DEADLINE, replicate(ctx, &blobs, |_| ())).await, Ok(Ok(())));
    // An unchanged deploy writes nothing. An image that only releases need is claimed again, or the next upload could take its room.
    let is_used =
        ctx.replica.read(|state| state.image_users().get(&reference).is_some_and(|users| !users.is_empty()));
    if is_stored && (!is_used || (params.is_kept && !image.is_kept)) {
        let image = ClusterImage { is_kept: params.is_kept, ..image };
        record_image(ctx, permit.map(|()| image), request, 1).await?;
    }
    Ok(v1::ReuseImageResponse { is_stored })
}

pub async fn remove(
    ctx: &ManagerContext,
    permit: Authorized<v1::RemoveImageRequest>,
    object: &AuditObject,
) -> Result<v1::RemoveImageResponse, Status> {
    let (permit, params) = permit.split();
    let request = request_id(&params.request_id)?;
    if ctx.replica.read(|state| state.answered(&request, Verb::RemoveImage)) == Some(Reply::Done) {
        return Ok(v1::RemoveImageResponse { reference: params.image });
    }
    let found = ctx.replica.read(|state| state.resolve_image(&params.image, permit.scope().stack()).cloned());
    let reference = found.map_err(|e| refusal(&e))?.reference;
    object.set(reference.path(), &reference.config().to_string());
    let response = v1::RemoveImageResponse { reference: reference.to_string() };
    let command = permit.map(|()| Command::RemoveImage { reference, if_revision: None });
    match ctx.proposer.propose(command, request).await?.reply {
        Reply::Done => Ok(response),
        other => Err(unexpected(&other)),
    }
}

/// Stands for an image in a check of changes. Its size is not known yet.
pub fn placeholder(planned: v1::PlannedImage) -> Result<ClusterImage, Status> {
    let reference = image_ref("reference", &planned.reference)?;
    let config = Blob { digest: reference.config(), size: 0, stored_size: 0 };
    Ok(ClusterImage {
        reference,
        stack: Some(planned.stack).filter(|stack| !stack.is_empty()).map(Arc::from),
        platform: Platform { os: planned.os, architecture: planned.architecture },
        config,
        layers: vec![config],
        is_kept: false,
        pushed_ms: 0,
        revision: 0,
    })
}
