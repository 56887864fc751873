//! Rules for the records of images: every image of a stored spec has one, and all of them fit into the managers' storage.

use super::{Step, quota};
use crate::limits::MAX_IMAGES;
use crate::{Event, ImageUsage, Refusal, Reply, State};
use alloc::collections::BTreeMap;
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
            check_new(step, pushed)?;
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
    step.state.tables.images.remove(reference).ok_or_else(|| not_found(reference))?;
    step.events.push(Event::ImagesChanged);
    Ok(Reply::Done)
}

/// Settles the race between a deploy and the removal of its image.
pub fn check_recorded(state: &State, spec: &StoredSpec) -> Result<(), Refusal> {
    let unknown = spec.images.iter().find(|reference| state.image(reference).is_none());
    unknown.map_or(Ok(()), |reference| Err(not_found(reference)))
}

fn not_found(reference: &ImageRef) -> Refusal {
    Refusal::ImageNotFound(reference.to_string())
}

fn check_new(step: &Step<'_>, image: &ClusterImage) -> Result<(), Refusal> {
    let state = &*step.state;
    if image.layers.len() > MAX_IMAGE_LAYERS {
        return Err(Refusal::TooMany { what: "layers".into(), limit: MAX_IMAGE_LAYERS });
    }
    if state.images().len() >= MAX_IMAGES {
        return Err(Refusal::Limit { what: "images".into(), limit: MAX_IMAGES });
    }
    quota::check_new_image(step)?;
    let Some(grants) = &step.deployer else { return check_room(state, image, None, state.image_usage(None)) };
    let stack = Some(grants.stack.as_str());
    check_room(state, image, stack, state.image_usage(stack))?;
    check_room(state, image, None, state.image_usage_for_deployers())
}

fn check_room(
    state: &State,
    image: &ClusterImage,
    stack: Option<&str>,
    usage: ImageUsage,
) -> Result<(), Refusal> {
    let counted = state.blobs(stack);
    let new = image.blobs().filter(|blob| !counted.contains_key(&blob.digest));
    let sizes: BTreeMap<_, _> = new.map(|blob| (blob.digest, blob.stored_size)).collect();
    let (needed, room) = (sizes.into_values().fold(0, u64::saturating_add), usage.room());
    if needed > room {
        return Err(Refusal::ImageStorageFull { stack: stack.map(String::from), needed, room });
    }
    Ok(())
}
