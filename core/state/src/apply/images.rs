//! Rules for the records of images: every image that a service or release needs has one, and all of them fit into the managers' storage.

use super::{Step, quota, releases};
use crate::limits::MAX_IMAGES;
use crate::{Event, Refusal, Reply, State};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use swarm_model::{ClusterImage, ImageRef, MAX_IMAGE_LAYERS, Revision, StoredSpec};

pub fn add(step: &mut Step<'_>, pushed: &ClusterImage) -> Result<Reply, Refusal> {
    let ClusterImage { reference, stack, config, .. } = pushed;
    if !reference.is_of_stack(stack.as_deref()) || reference.config() != config.digest {
        return Err(Refusal::Invalid(format!("{reference} is not the name of this image")));
    }
    let image = match step.state.image(reference) {
        Some(stored) if stored.stack != *stack => return Err(Refusal::InUse(format!("image {reference}"))),
        Some(stored) => ClusterImage { is_kept: stored.is_kept || pushed.is_kept, ..stored.clone() },
        None => {
            make_room(step, pushed)?;
            pushed.clone()
        }
    };
    let image = ClusterImage { pushed_ms: step.wall_ms, revision: step.index, ..image };
    step.state.tables.images.insert(reference.clone(), Arc::new(image));
    step.events.push(Event::ImagesChanged);
    Ok(Reply::Done)
}

pub fn remove(
    step: &mut Step<'_>,
    reference: &ImageRef,
    if_revision: Option<Revision>,
) -> Result<Reply, Refusal> {
    let revision = step.state.image(reference).map(|image| image.revision);
    if if_revision.is_some() && if_revision != revision {
        return Ok(Reply::Done);
    }
    if let Some(users) = step.state.image_users().get(reference).filter(|users| !users.is_empty()) {
        let services = users.iter().map(|service| service.spec.name.clone()).collect();
        return Err(Refusal::ImageInUse { image: reference.to_string(), services });
    }
    if let Some((stack, release)) = step.state.releases_using(reference).next() {
        if step.deployer.as_ref().is_some_and(|grants| grants.stack != stack) {
            return Err(Refusal::InUse(format!("image {reference}")));
        }
        let (image, stack, number) = (reference.to_string(), stack.into(), release.number);
        return Err(Refusal::ImageOfRelease { image, stack, number });
    }
    if step.state.stages().any(|stage| stage.images().any(|image| image == reference)) {
        return Err(Refusal::InUse(format!("image {reference}")));
    }
    step.state.tables.images.remove(reference).ok_or_else(|| not_found(reference))?;
    step.events.push(Event::ImagesChanged);
    Ok(Reply::Done)
}

/// Settles the race between a deploy or a placement and the removal of its image.
pub fn check_recorded(state: &State, spec: &StoredSpec) -> Result<(), Refusal> {
    let unknown = spec.images.iter().find(|reference| state.image(reference).is_none());
    unknown.map_or(Ok(()), |reference| Err(not_found(reference)))
}

fn not_found(reference: &ImageRef) -> Refusal {
    Refusal::ImageNotFound(reference.to_string())
}

fn make_room(step: &mut Step<'_>, image: &ClusterImage) -> Result<(), Refusal> {
    if check_new(step, image, &[]).is_err() {
        let evicted = choose_evicted(step, image)?;
        releases::drop_using(step.state, &evicted);
        step.state.tables.images.retain(|reference, _| !evicted.contains(reference));
    }
    Ok(())
}

/// Takes as few spare images as the new one needs, in their order. It bisects, because each check reads every record.
fn choose_evicted(step: &Step<'_>, image: &ClusterImage) -> Result<BTreeSet<ImageRef>, Refusal> {
    let stack = step.deployer.as_ref().map(|grants| grants.stack.as_str());
    let spare = step.state.spare_images(stack, step.wall_ms);
    check_new(step, image, &spare)?;
    let mut too_few = 0;
    let mut enough = spare.as_slice();
    while too_few + 1 < enough.len() {
        let (fewer, _) = enough.split_at(usize::midpoint(too_few, enough.len()));
        match check_new(step, image, fewer) {
            Ok(()) => enough = fewer,
            Err(_) => too_few = fewer.len(),
        }
    }
    Ok(enough.iter().copied().cloned().collect())
}

/// Checks the limits as if the images in `removed` were gone.
fn check_new(step: &Step<'_>, image: &ClusterImage, removed: &[&ImageRef]) -> Result<(), Refusal> {
    if image.layers.len() > MAX_IMAGE_LAYERS {
        return Err(Refusal::TooMany { what: "layers".into(), limit: MAX_IMAGE_LAYERS });
    }
    if step.state.images().len() >= MAX_IMAGES + removed.len() {
        return Err(Refusal::Limit { what: "images".into(), limit: MAX_IMAGES });
    }
    quota::check_new_image(step, removed)?;
    if let Some(grants) = &step.deployer {
        check_room(step, image, Some(&grants.stack), removed)?;
    }
    check_room(step, image, None, removed)
}

fn check_room(
    step: &Step<'_>,
    image: &ClusterImage,
    stack: Option<&str>,
    removed: &[&ImageRef],
) -> Result<(), Refusal> {
    let usage = step.state.image_usage_without(stack, removed);
    let usage = if stack.is_none() && step.deployer.is_some() { usage.for_deployers() } else { usage };
    let counted = step.state.blobs_without(stack, removed);
    let new = image.blobs().filter(|blob| !counted.contains_key(&blob.digest));
    let sizes: BTreeMap<_, _> = new.map(|blob| (blob.digest, blob.stored_size)).collect();
    let (needed, room) = (sizes.into_values().fold(0, u64::saturating_add), usage.room());
    if needed > room {
        return Err(Refusal::ImageStorageFull { stack: stack.map(String::from), needed, room });
    }
    Ok(())
}
