//! The findings about lost images, missing copies and storage that is nearly full.

use super::{ImageCopies, MAX_NAMED, ManagerCopies, name_images};
use crate::commands::{push_image, raise_image_storage};
use crate::{Finding, NodeRef, Severity, name_some};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use swarm_model::{ClusterImage, ImageRef, binary_size};

/// A push ends once a majority has the image. The other managers get this long to copy it.
const COPY_MS: u64 = 60_000;
const NEARLY_FULL_PERCENT: u64 = 90;

#[derive(Debug, Clone)]
pub struct ImageFacts<'a> {
    pub image: &'a ClusterImage,
    /// The services that need it, also for a rollback.
    pub services: Vec<&'a str>,
    /// True if the current spec of a service names it.
    pub is_current: bool,
    /// True if a service or a release in the history of a stack needs it.
    pub is_used: bool,
}

/// The usage of the cluster's image storage, or of the quota of a stack that has a deployer.
#[derive(Debug, Clone, Copy)]
pub struct StorageFacts<'a> {
    pub stack: Option<&'a str>,
    pub bytes: u64,
    pub limit: u64,
}

pub fn image_findings(
    copies: &ImageCopies,
    images: &[ImageFacts<'_>],
    storage: &[StorageFacts<'_>],
    now_ms: u64,
) -> Vec<Finding> {
    let mut lost: BTreeMap<Option<&str>, Vec<&ImageFacts<'_>>> = BTreeMap::new();
    let mut available = Vec::new();
    for facts in images {
        if copies.copies(&facts.image.reference) > 0 {
            available.push(facts.image);
        } else if facts.image.is_kept || facts.is_used {
            lost.entry(facts.image.stack.as_deref()).or_default().push(facts);
        }
    }
    let mut findings: Vec<Finding> = lost.iter().map(|(stack, images)| lost_images(*stack, images)).collect();
    for manager in &copies.managers {
        findings.extend(match manager.is_demoted {
            true => waiting_demotion(copies, manager),
            false => missing_copies(manager, &available, now_ms),
        });
    }
    findings.extend(storage.iter().filter_map(nearly_full));
    findings.iter_mut().for_each(|finding| finding.since_ms = now_ms);
    findings
}

fn lost_images(stack: Option<&str>, lost: &[&ImageFacts<'_>]) -> Finding {
    let images: Vec<&ImageRef> = lost.iter().map(|facts| &facts.image.reference).collect();
    let services: BTreeSet<&str> = lost.iter().flat_map(|facts| facts.services.iter().copied()).collect();
    let services = name_some(services.into_iter(), MAX_NAMED);
    let (severity, breaks) = if lost.iter().any(|facts| facts.is_current) {
        (
            Severity::Broken,
            format!("Tasks of {services} can start only on nodes that already have the image."),
        )
    } else if services.is_empty() && lost.iter().any(|facts| facts.is_used) {
        (
            Severity::Risk,
            "A rollback to an earlier release works only on nodes that still have the image.".into(),
        )
    } else if services.is_empty() {
        (Severity::Risk, "Nodes cannot fetch a missing image for a new service.".into())
    } else {
        (Severity::Risk, format!("A rollback of {services} works only on nodes that still have the image."))
    };
    let upload = match stack {
        // A deploy would upload only the current images.
        Some(_) if lost.iter().all(|facts| facts.is_used && facts.services.is_empty()) => {
            "Remove the releases that need them from the stack's history, or push each image".into()
        }
        Some(stack) => format!("Deploy stack \"{stack}\" again, or push each image"),
        None => "Push each image again".into(),
    };
    Finding {
        object: stack.unwrap_or_default().into(),
        what: format!("No responding manager has a copy of {}.", name_images(&images)),
        breaks,
        fix: format!("Backups contain no images. {upload}: `{}`", push_image(stack)),
        ..Finding::new("image-missing", severity)
    }
}

fn missing_copies(manager: &ManagerCopies, available: &[&ClusterImage], now_ms: u64) -> Option<Finding> {
    let ManagerCopies { hostname, obstacle, .. } = manager;
    let is_overdue = |image: &ClusterImage| now_ms.saturating_sub(image.pushed_ms) >= COPY_MS;
    let reported = available.iter().filter(|image| !obstacle.is_empty() || is_overdue(image));
    let missing: Vec<&ImageRef> =
        reported.map(|image| &image.reference).filter(|image| manager.lacks(image)).collect();
    if missing.is_empty() {
        return None;
    }
    let (cause, fix) = match obstacle.is_empty() {
        true => (" yet".into(), "Wait until it has fetched them from the other managers."),
        false => (format!(": {obstacle}"), "Fix the cause. The manager then fetches the images by itself."),
    };
    Some(Finding {
        what: format!("Manager {hostname} has no copy of {}{cause}.", name_images(&missing)),
        breaks: "An image is lost if the managers that have it are lost.".into(),
        fix: fix.into(),
        ..Finding::on(&node_of(manager), "image-copies-missing", Severity::Risk)
    })
}

fn waiting_demotion(copies: &ImageCopies, manager: &ManagerCopies) -> Option<Finding> {
    let reason = copies.reason_to_stay(manager.node, false)?;
    Some(Finding {
        what: format!("The demotion of {} waits, because {reason}.", manager.hostname),
        breaks: "It stays a voting manager, and these images can be lost with it.".into(),
        fix: "Keep it running until the other managers have fetched the images. If they cannot, free their disks, or remove \
              pushed images that no service needs.".into(),
        ..Finding::on(&node_of(manager), "demotion-waits-for-images", Severity::Risk)
    })
}

fn nearly_full(storage: &StorageFacts<'_>) -> Option<Finding> {
    let StorageFacts { stack, bytes, limit } = *storage;
    if bytes == 0 || bytes.saturating_mul(100) < limit.saturating_mul(NEARLY_FULL_PERCENT) {
        return None;
    }
    let (used, limit) = (binary_size(bytes), binary_size(limit));
    Some(Finding {
        object: stack.unwrap_or_default().into(),
        what: match stack {
            Some(stack) => format!("The images of stack \"{stack}\" use {used} of its quota of {limit}."),
            None => format!("Images use {used} of the cluster's image storage of {limit}."),
        },
        breaks: "The managers reject an image that does not fit, so its deploy fails.".into(),
        fix: format!("Remove unused images, or raise the limit: `{}`", raise_image_storage()),
        ..Finding::new("image-storage-nearly-full", Severity::Risk)
    })
}

fn node_of(manager: &ManagerCopies) -> NodeRef {
    NodeRef { id: manager.node, hostname: manager.hostname.clone() }
}
