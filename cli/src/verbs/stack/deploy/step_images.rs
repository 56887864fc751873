//! Resolves the images of `pre_start` steps by the rules for a service's image.

use super::ServiceLogins;
use crate::args::stack::ResolveImage;
use crate::client::Client;
use crate::error::CliError;
use crate::verbs::image::expand_short;
use crate::verbs::service::images::Lookup;
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use std::collections::BTreeMap;
use swarm_model::Labels;
use swarm_spec::{Registry, image};
use swarm_stack::{Stack, replace_step_images, step_images};

/// Expands the short references to images of the cluster.
pub async fn expand(client: &Client, labels: &mut Labels) -> Result<(), CliError> {
    for short in step_images(labels) {
        if let Some(full) = expand_short(client, &short).await? {
            replace_step_images(labels, |image| (image == short).then(|| full.clone()));
        }
    }
    Ok(())
}

pub fn add_lookups(
    lookups: &mut BTreeMap<String, Lookup>,
    stack: &Stack,
    cluster: &Cluster,
    logins: &ServiceLogins,
    when: ResolveImage,
) {
    for service in &stack.services {
        let known = cluster.services.get(&service.name);
        let deployed = known.and_then(|known| spec_of(known).ok());
        let running = deployed.map(|spec| step_images(&spec.labels)).unwrap_or_default();
        for wanted in step_images(&service.spec.labels) {
            let same_tag = running.iter().find(|running| image::has_same_tag(running, &wanted));
            if !when.applies(same_tag.is_some()) {
                continue;
            }
            let has_same_registry = Registry::of_image(&wanted) == Registry::of_image(&service.image);
            let lookup = lookups.entry(wanted).or_default();
            lookup.is_pinned |= same_tag.is_some_and(|running| image::digest(running).is_some());
            // The service's login must not reach another registry.
            if has_same_registry && lookup.service.is_empty() {
                lookup.login = lookup.login.take().or_else(|| logins.get(&service.name).cloned());
                lookup.service = known.map(|known| known.id.clone()).unwrap_or_default();
            }
        }
    }
}

impl ResolveImage {
    /// `is_deployed`: the service already has an image with the same tag.
    pub(super) fn applies(self, is_deployed: bool) -> bool {
        match self {
            Self::Always => true,
            Self::Changed => !is_deployed,
            Self::Never => false,
        }
    }
}
