//! Gives the services that have `build` their images, and uploads these.

use super::buildx::Buildx;
use crate::client::{Client, request_id};
use crate::error::CliError;
use crate::verbs::image::{Destination, LocalImage, platform, push};
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use std::collections::BTreeMap;
use swarm_model::{ImageRef, Platform};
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
pub struct BuiltImages {
    /// By the names of their targets.
    images: BTreeMap<String, LocalImage>,
    /// The key of each service, with its target.
    uploads: Vec<(String, String)>,
    /// The records that the uploads will create.
    pub planned: Vec<v1::PlannedImage>,
}

/// Chooses each service's platform, and translates the builds for bake.
pub fn plan_builds(stack: &Stack, nodes: &[v1::Node]) -> Result<(Bake, ServiceBuilds), CliError> {
    // Concurrent deploys can share an engine, so each has its own tags.
    let tag_prefix = format!("swarmctl-build:{}", request_id()?);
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

impl BuiltImages {
    /// Builds the images, and puts their references into the specs.
    pub async fn build(
        buildx: &Buildx,
        builds: &ServiceBuilds,
        name: &str,
        stack: &mut Stack,
    ) -> Result<Self, CliError> {
        let mut built = Self { images: buildx.build().await?, ..Self::default() };
        for service in &mut stack.services {
            let Some(build) = builds.get(&service.key) else { continue };
            let (config, found) = built.image(&build.target)?.identify().await?;
            if !build.platform.runs_on(&found) {
                let (found, wanted) = (platform::name(&found), platform::name(&build.platform));
                let cause =
                    format!("the image of service \"{}\" is for {found} instead of {wanted}", service.key);
                return Err(CliError::Failed(cause)
                    .with_help("check `FROM --platform` in the Dockerfile's last stage"));
            }
            let reference = ImageRef::new(Some(name), &service.key, config).to_string();
            service.set_image(reference.clone());
            let Platform { os, architecture } = found;
            built.planned.push(v1::PlannedImage { reference, stack: name.to_owned(), os, architecture });
            built.uploads.push((service.key.clone(), build.target.clone()));
        }
        Ok(built)
    }

    pub async fn upload(&mut self, client: &Client, stack: &str) -> Result<(), CliError> {
        let uploads = std::mem::take(&mut self.uploads);
        // The retention of an image can run out while later ones upload. A second push restarts it.
        let earlier = uploads.iter().take(uploads.len().saturating_sub(1));
        for (name, target) in uploads.iter().chain(earlier) {
            push(client, self.image(target)?, Destination { stack: Some(stack), name, is_kept: false })
                .await?;
        }
        Ok(())
    }

    fn image(&mut self, target: &str) -> Result<&mut LocalImage, CliError> {
        self.images
            .get_mut(target)
            .ok_or_else(|| CliError::Failed(format!("target \"{target}\" was not built")))
    }
}

/// Gives the services whose builds `--no-build` skips their current images. A service that runs its `image` follows the files.
pub fn keep_current_images(stack: &mut Stack, cluster: &Cluster) -> Result<(), CliError> {
    for service in stack.services.iter_mut().filter(|service| service.source == ImageSource::SkippedBuild) {
        let current = cluster.services.get(&service.name).map(spec_of).transpose()?.map(|spec| spec.task);
        match current {
            Some(task) if ImageRef::is_meant_by(&task.container.image) => {
                service.set_image(task.container.image)
            }
            _ if !service.image.is_empty() => service.source = ImageSource::Named,
            Some(task) => {
                // These came with the image's digest.
                if service.spec.task.placement.platforms.is_empty() {
                    service.spec.task.placement.platforms = task.placement.platforms;
                }
                service.set_image(task.container.image);
            }
            None => {
                let cause = format!("service \"{}\" has no image yet", service.name);
                return Err(CliError::Failed(cause).with_help("deploy without `--no-build`"));
            }
        }
    }
    Ok(())
}
