//! Gives the services that have `build` their images, and uploads these.

use super::buildx::{Buildx, new_tag_prefix};
use crate::client::Client;
use crate::error::CliError;
use crate::verbs::image::{Destination, LocalImage, platform, push};
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use std::collections::BTreeMap;
use swarm_model::{Digest, ImageRef, Platform};
use swarm_proto::v1;
use swarm_stack::{Bake, ImageSource, Stack};

/// The build that one service needs.
pub struct ServiceBuild {
    target: String,
    platform: Platform,
}

/// By the keys of the services.
pub type ServiceBuilds = BTreeMap<String, ServiceBuild>;

#[derive(Default)]
pub struct BuiltImages<'b> {
    /// `None` if nothing was built.
    buildx: Option<&'b Buildx>,
    /// By the names of their targets.
    images: BTreeMap<String, LocalImage>,
    /// The key of each service, with its target.
    uploads: Vec<(String, String)>,
    pub references: Vec<ImageRef>,
    /// The records that the uploads will create.
    pub planned: Vec<v1::PlannedImage>,
}

/// Chooses each service's platform, and translates the builds for bake.
pub fn plan_builds(stack: &Stack, nodes: &[v1::Node]) -> Result<(Bake, ServiceBuilds), CliError> {
    let tag_prefix = new_tag_prefix()?;
    let (mut bake, mut builds) = (Bake::default(), ServiceBuilds::new());
    for service in &stack.services {
        let ImageSource::Build(key) = &service.source else { continue };
        let offered = stack.builds.get(key).map(|build| build.platforms.as_slice()).unwrap_or_default();
        let chosen = platform::choose(&service.key, &service.spec.task.placement, offered, nodes)?;
        let target = bake.add(&stack.builds, key, &chosen, &tag_prefix);
        builds.insert(service.key.clone(), ServiceBuild { target, platform: platform::parse(&chosen) });
    }
    Ok((bake, builds))
}

impl<'b> BuiltImages<'b> {
    /// Builds the images, and puts their references into the specs.
    pub async fn build(
        buildx: &'b Buildx,
        builds: &ServiceBuilds,
        name: &str,
        stack: &mut Stack,
    ) -> Result<Self, CliError> {
        let mut built = Self { buildx: Some(buildx), images: buildx.build().await?, ..Self::default() };
        for service in &mut stack.services {
            let Some(build) = builds.get(&service.key) else { continue };
            let (config, found) =
                built.identify(&build.target).await.map_err(|error| failed_for(&service.key, error))?;
            if !build.platform.runs_on(&found) {
                let (found, wanted) = (platform::name(&found), platform::name(&build.platform));
                let cause =
                    format!("the image of service \"{}\" is for {found} instead of {wanted}", service.key);
                return Err(CliError::Failed(cause)
                    .with_help("check `FROM --platform` in the Dockerfile's last stage"));
            }
            let reference = ImageRef::new(Some(name), &service.key, config);
            built.references.push(reference.clone());
            let reference = reference.to_string();
            service.set_image(reference.clone());
            let Platform { os, architecture } = found;
            built.planned.push(v1::PlannedImage { reference, stack: name.to_owned(), os, architecture });
            built.uploads.push((service.key.clone(), build.target.clone()));
        }
        Ok(built)
    }

    /// Frees each export after its uploads, and at the end removes the local images.
    pub async fn upload(self, client: &Client, stack: &str) -> Result<(), CliError> {
        for (target, mut image) in self.images {
            for (name, _) in self.uploads.iter().filter(|(_, wanted)| *wanted == target) {
                let destination = Destination { stack: Some(stack), name, is_kept: false };
                push(client, &mut image, destination).await.map_err(|error| failed_for(name, error))?;
            }
        }
        if let Some(buildx) = self.buildx {
            buildx.clean_up().await;
        }
        Ok(())
    }

    async fn identify(&mut self, target: &str) -> Result<(Digest, Platform), CliError> {
        let has_several = self.images.len() > 1;
        let not_built = || CliError::Failed(format!("target \"{target}\" was not built"));
        let image = self.images.get_mut(target).ok_or_else(not_built)?;
        let identity = image.identify().await?;
        // The temporary directory needs room for only one export.
        if has_several {
            image.drop_archive();
        }
        Ok(identity)
    }
}

fn failed_for(service: &str, error: CliError) -> CliError {
    error
        .with_context(&format!("no service was changed, because the upload for service \"{service}\" failed"))
}

/// Gives the services whose builds `--no-build` skips their current images.
pub fn keep_current_images(stack: &mut Stack, cluster: &Cluster) -> Result<(), CliError> {
    for service in stack.services.iter_mut().filter(|service| service.source == ImageSource::SkippedBuild) {
        let current = cluster.services.get(&service.name).map(spec_of).transpose()?.map(|spec| spec.task);
        let Some(task) = current else {
            let cause = format!("service \"{}\" has no image yet", service.name);
            return Err(CliError::Failed(cause).with_help("deploy without `--no-build`"));
        };
        // These came with the digest of a registry's image.
        if service.spec.task.placement.platforms.is_empty() && !ImageRef::is_meant_by(&task.container.image) {
            service.spec.task.placement.platforms = task.placement.platforms;
        }
        service.set_image(task.container.image);
    }
    Ok(())
}
