//! Gives services, steps and mounts their built images, and uploads these.

use super::buildx::{Buildx, new_tag_prefix};
use crate::client::Client;
use crate::error::CliError;
use crate::verbs::image::{Destination, LocalImage, platform, push};
use crate::verbs::service::spec_of;
use crate::verbs::stack::cluster::Cluster;
use crate::verbs::stack::follow::Display;
use std::collections::{BTreeMap, BTreeSet};
use swarm_images::Launch;
use swarm_model::{Digest, ImageRef, Platform};
use swarm_proto::v1;
use swarm_spec::{TaskTemplate, hook_steps, image};
use swarm_stack::{Bake, ImageSource, Stack, StackService};

/// A build that one service needs.
pub struct ServiceBuild {
    /// The image of its steps or mounts that the result replaces. `None` for the service's own image.
    replaces: Option<String>,
    /// The key of the service after which the cluster names the image.
    name: String,
    target: String,
    platform: Platform,
    launches: Vec<Launch>,
}

/// By the keys of the services.
pub type ServiceBuilds = BTreeMap<String, Vec<ServiceBuild>>;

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
    let mut bake = Bake::default();
    let mut builds = ServiceBuilds::new();
    for service in &stack.services {
        let extras = extra_sources(service, &stack.build_names)
            .into_iter()
            .map(|(image, source)| (Some(image), source));
        for (replaces, source) in [(None, &service.source)].into_iter().chain(extras) {
            let ImageSource::Build(key) = source else { continue };
            let offered = stack.builds.get(key).map(|build| build.platforms.as_slice()).unwrap_or_default();
            let chosen = platform::choose(&service.key, &service.spec.task.placement, offered, nodes)?;
            builds.entry(service.key.clone()).or_default().push(ServiceBuild {
                name: if replaces.is_some() { key.clone() } else { service.key.clone() },
                target: bake.add(&stack.builds, key, &chosen, &tag_prefix),
                platform: platform::parse(&chosen),
                launches: launches(service, replaces.as_deref()),
                replaces,
            });
        }
    }
    Ok((bake, builds))
}

/// The images of steps and mounts that a `build` section produces.
fn extra_sources<'n>(
    service: &StackService,
    names: &'n BTreeMap<String, ImageSource>,
) -> BTreeMap<String, &'n ImageSource> {
    let images = service.extra_images().into_iter();
    images.filter_map(|name| names.get(&image::canonical(&name)).map(|source| (name, source))).collect()
}

/// How the service starts containers from one of its extra images, or else from its own.
fn launches(service: &StackService, extra: Option<&str>) -> Vec<Launch> {
    let Some(extra) = extra else {
        let container = service.spec.task.container.clone();
        return vec![Launch {
            entrypoint: container.command,
            command: container.args,
            env: container.env,
            directory: container.dir,
        }];
    };
    let steps =
        hook_steps(&service.spec.labels).unwrap_or_default().into_iter().filter(|step| step.image == extra);
    steps
        .map(|step| Launch {
            entrypoint: Vec::new(),
            command: step.command,
            env: step.environment,
            directory: step.working_dir,
        })
        .collect()
}

impl<'b> BuiltImages<'b> {
    /// Builds the images, and puts their references into the specs.
    pub async fn build(
        buildx: &'b Buildx,
        builds: &ServiceBuilds,
        name: &str,
        stack: &mut Stack,
    ) -> Result<Self, CliError> {
        let launches = |target: &str| {
            let uses = builds.values().flatten().filter(|build| build.target == target);
            uses.flat_map(|build| build.launches.clone()).collect()
        };
        // The build draws its own progress, so these lines stay above it.
        Display::of_phase("building", name, builds.keys()).finish()?;
        let mut built =
            Self { buildx: Some(buildx), images: buildx.build(launches).await?, ..Self::default() };
        for service in &mut stack.services {
            for build in builds.get(&service.key).into_iter().flatten() {
                let reference = built.plan_upload(build, name).await?.to_string();
                match &build.replaces {
                    Some(image) => service.replace_extra_image(image, &reference),
                    None => service.set_image(reference),
                }
            }
        }
        Ok(built)
    }

    async fn plan_upload(&mut self, build: &ServiceBuild, stack: &str) -> Result<ImageRef, CliError> {
        let ServiceBuild { name, target, platform: wanted, .. } = build;
        let (config, found) = self.identify(target).await.map_err(|error| failed_for(name, error))?;
        if !wanted.runs_on(&found) {
            let cause = format!(
                "the image of service \"{name}\" is for {} instead of {}",
                platform::name(&found),
                platform::name(wanted)
            );
            return Err(
                CliError::Failed(cause).with_help("check `FROM --platform` in the Dockerfile's last stage")
            );
        }
        let reference = ImageRef::new(Some(stack), name, config);
        if !self.references.contains(&reference) {
            let Platform { os, architecture } = found;
            self.planned.push(v1::PlannedImage {
                reference: reference.to_string(),
                stack: stack.to_owned(),
                os,
                architecture,
            });
            self.references.push(reference.clone());
            self.uploads.push((name.clone(), target.clone()));
        }
        Ok(reference)
    }

    /// Frees each export after its uploads, and at the end removes the local images. A second call does nothing.
    pub async fn upload(&mut self, client: &Client, stack: &str) -> Result<(), CliError> {
        for (target, mut image) in std::mem::take(&mut self.images) {
            for (name, _) in self.uploads.iter().filter(|(_, wanted)| *wanted == target) {
                let destination = Destination { stack: Some(stack), name, is_kept: false };
                let mut display = Display::of_phase("uploading", stack, std::iter::once(name));
                let pushed = display.during(push(client, &mut image, destination)).await;
                pushed.map_err(|error| failed_for(name, error))?;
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
            image.drop_export();
        }
        Ok(identity)
    }
}

/// The images of the cluster that the stack names, and that its own uploads could remove to make room.
pub fn at_risk_from(uploads: &[ImageRef], stack: &Stack) -> Vec<ImageRef> {
    if uploads.is_empty() {
        return Vec::new();
    }
    let own = stack.services.iter().map(|service| service.image.clone());
    let names: BTreeSet<String> =
        own.chain(stack.services.iter().flat_map(StackService::extra_images)).collect();
    let references = names.iter().filter_map(|name| name.parse::<ImageRef>().ok());
    references.filter(|reference| !uploads.contains(reference)).collect()
}

fn failed_for(service: &str, error: CliError) -> CliError {
    error
        .with_context(&format!("no service was changed, because the upload for service \"{service}\" failed"))
}

/// Replaces the images whose builds `--no-build` skips with the current ones.
pub fn keep_current_images(stack: &mut Stack, cluster: &Cluster) -> Result<(), CliError> {
    let mut current = BTreeMap::new();
    for service in
        stack.services.iter().filter(|service| matches!(service.source, ImageSource::SkippedBuild(_)))
    {
        if let Some(known) = cluster.services.get(&service.name) {
            current.insert(service.key.clone(), spec_of(known)?.task);
        }
    }
    for service in &mut stack.services {
        for (image, source) in extra_sources(service, &stack.build_names) {
            if let ImageSource::SkippedBuild(key) = source {
                service.replace_extra_image(&image, &current_task(&current, key)?.container.image);
            }
        }
        let ImageSource::SkippedBuild(key) = &service.source else { continue };
        let runs_built_image =
            current.get(&service.key).is_some_and(|task| ImageRef::is_meant_by(&task.container.image));
        let task = current_task(&current, if runs_built_image { &service.key } else { key })?;
        // These came with the digest of a registry's image.
        if service.spec.task.placement.platforms.is_empty() && !ImageRef::is_meant_by(&task.container.image) {
            service.spec.task.placement.platforms = task.placement.platforms;
        }
        service.set_image(task.container.image);
    }
    Ok(())
}

fn current_task(current: &BTreeMap<String, TaskTemplate>, key: &str) -> Result<TaskTemplate, CliError> {
    current.get(key).cloned().ok_or_else(|| {
        CliError::Failed(format!("service \"{key}\" has no image yet"))
            .with_help("deploy without `--no-build`")
    })
}
