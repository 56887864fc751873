//! Resolves image tags to digests, so that all nodes run the same image even if the tag moves.

use super::docker_socket;
use crate::client::{Client, call_if_known};
use crate::error::CliError;
use crate::stdio::say;
use crate::verbs::level;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::registry::resolve_image;
use swarm_engine::transport::Transport;
use swarm_model::{IMAGE_TURNOVER_LEVEL, ImageRef, Labels};
use swarm_proto::v1;
use swarm_spec::{Platform, Registry, TaskTemplate, image};
use swarm_stack::{RegistryFailure, replace_step_images};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Longer than a manager waits for a registry.
const DEADLINE: Duration = Duration::from_secs(70);
const MAX_PARALLEL_LOOKUPS: usize = 8;

/// An image to look up.
#[derive(Clone, Default)]
pub struct Lookup {
    /// As in `X-Registry-Auth`. `None` without `--with-registry-auth`, and empty if Docker's client has no login for the registry.
    pub login: Option<String>,
    /// The ID of an existing service, whose stored login is the fallback.
    pub service: String,
    /// A service runs a digest of this tag, and would keep it if the lookup fails.
    pub is_pinned: bool,
}

/// The resolved images, by their names as people write them.
#[derive(Default)]
pub struct Images(BTreeMap<String, v1::ImageResolution>);

impl Images {
    /// Looks up the images that have no digest. Prints a warning for those that nodes may have anyway, and fails for the others.
    /// `skip_flag` is the flag that turns the lookup off.
    pub async fn look_up(
        client: &Client,
        wanted: BTreeMap<String, Lookup>,
        skip_flag: &str,
    ) -> Result<Self, CliError> {
        let (mut lookups, permits) = (JoinSet::new(), Arc::new(Semaphore::new(MAX_PARALLEL_LOOKUPS)));
        // Invalid references are skipped: the manager rejects them later, in an error that names the service.
        let is_tag = |image: &str| {
            image::digest(image).is_none() && image::is_valid(image) && !ImageRef::is_meant_by(image)
        };
        for (image, lookup) in wanted.into_iter().filter(|(image, _)| is_tag(image.trim())) {
            let (client, permits) = (client.clone(), Arc::clone(&permits));
            lookups.spawn(async move {
                let _permit = permits.acquire().await;
                let resolution = resolve(&client, image.trim(), &lookup).await;
                (image, (lookup, resolution))
            });
        }
        let mut resolved = BTreeMap::new();
        // Sorted by image, so that the messages do not depend on which lookup finishes first.
        let results: BTreeMap<_, _> = lookups.join_all().await.into_iter().collect();
        for (image, (lookup, resolution)) in results {
            let resolution = resolution?;
            if !resolution.digest.is_empty() {
                resolved.insert(image, resolution);
                continue;
            }
            let problem = format!("cannot resolve image \"{image}\" to a digest: {}", resolution.error);
            let login_help = resolution.needs_login.then(|| login_help(&image, &lookup));
            if must_resolve(&image, &lookup, client.manager().is_some()) {
                let skip = format!(
                    "check the image's name and tag, or use `{skip_flag}` to continue without the registry"
                );
                return Err(CliError::Failed(problem).with_help(login_help.unwrap_or(skip)));
            }
            say(&format!(
                "warning: {problem}; each node uses its local image of that name, or tries to pull it"
            ));
            if let Some(help) = login_help {
                say(&format!("help: {help}"));
            }
        }
        Ok(Self(resolved))
    }

    pub fn is_resolved(&self, image: &str) -> bool {
        self.0.contains_key(image)
    }

    /// Pins the image to its digest, and adds its platforms unless the spec has some. Does nothing if the image was not resolved.
    pub fn pin(&self, task: &mut TaskTemplate) {
        let Some(found) = self.0.get(&task.container.image) else { return };
        task.container.image = with_digest(&task.container.image, found);
        if task.placement.platforms.is_empty() {
            task.placement.platforms = found.platforms.iter().map(platform).collect();
        }
    }

    /// Pins the resolved images of the `pre_start` steps in a service's labels.
    pub fn pin_steps(&self, labels: &mut Labels) {
        replace_step_images(labels, |image| Some(with_digest(image, self.0.get(image)?)));
    }
}

fn with_digest(image: &str, found: &v1::ImageResolution) -> String {
    format!("{}@{}", image::with_tag(image), found.digest)
}

/// Fails if the registry rejects this login for the image. A registry that does not respond is no reason to fail.
pub async fn check_login(client: &Client, image: &str, login: &str) -> Result<(), CliError> {
    let lookup = Lookup { login: Some(login.to_owned()), ..Lookup::default() };
    if !ImageRef::is_meant_by(image) && resolve(client, image, &lookup).await?.needs_login {
        let cause = format!("the new registry login cannot pull image \"{image}\", so the stored one stays");
        return Err(CliError::Failed(cause).with_help(login_help(image, &lookup)));
    }
    Ok(())
}

/// False if a ready node may have the image.
pub async fn is_missing_on_nodes(client: &Client, image: &str) -> Result<bool, CliError> {
    // An older manager would ignore `is_local`, and ask the registry.
    if level::current(client).await? < IMAGE_TURNOVER_LEVEL {
        return Ok(false);
    }
    let request = v1::ResolveImageRequest { image: image.into(), is_local: true, ..Default::default() };
    let on_nodes = call_if_known(DEADLINE, client.control().resolve_image(request)).await?;
    Ok(on_nodes.is_some_and(|found| found.is_missing_locally))
}

/// `None` if the registry has the image.
pub async fn registry_failure(
    client: &Client,
    image: &str,
    lookup: &Lookup,
) -> Result<Option<RegistryFailure>, CliError> {
    Ok(match resolve(client, image, lookup).await? {
        found if !found.digest.is_empty() => None,
        found if found.needs_login => Some(RegistryFailure::Denied),
        found if found.is_missing => Some(RegistryFailure::Missing),
        _ => Some(RegistryFailure::Unreachable),
    })
}

/// Whether a failed lookup is an error, because continuing could report success without deploying the intended image:
/// - A pinned service would keep its old digest.
/// - From a remote client, an image that names a registry or an account is expected to come from the registry.
///
/// Any other image may have been built or loaded on the nodes.
fn must_resolve(image: &str, lookup: &Lookup, is_remote: bool) -> bool {
    lookup.is_pinned || (is_remote && image.contains('/'))
}

fn login_help(image: &str, lookup: &Lookup) -> String {
    let registry = Registry::of_image(image);
    match lookup.login.as_deref() {
        None => {
            format!("if the image is private, run `docker login {registry}` and add `--with-registry-auth`")
        }
        Some("") => {
            format!("`--with-registry-auth` found no login for {registry}; run `docker login {registry}`")
        }
        Some(_) => format!(
            "{registry} rejected the login that `--with-registry-auth` sent; correct it in Docker's config.json, or run `docker login {registry}` again"
        ),
    }
}

async fn resolve(client: &Client, image: &str, lookup: &Lookup) -> Result<v1::ImageResolution, CliError> {
    let registry_login = lookup.login.clone().unwrap_or_default();
    let request = v1::ResolveImageRequest {
        image: image.into(),
        registry_login,
        service: lookup.service.clone(),
        is_local: false,
    };
    if let Some(resolution) = call_if_known(DEADLINE, client.control().resolve_image(request.clone())).await?
    {
        return Ok(resolution);
    }
    Ok(match docker_socket(client).await? {
        Some(socket) => resolve_on_this_host(&Transport { deadline: DEADLINE, ..socket }, &request).await,
        None => unresolved("the manager runs an older release, which cannot look it up".into(), false),
    })
}

/// For a daemon of an older release.
async fn resolve_on_this_host(socket: &Transport, request: &v1::ResolveImageRequest) -> v1::ImageResolution {
    let login = Some(request.registry_login.as_str()).filter(|login| !login.is_empty());
    match resolve_image(socket, &request.image, login).await {
        Ok(found) => {
            let platforms = found.platforms.into_iter();
            let platforms = platforms
                .map(|platform| v1::ImagePlatform { os: platform.os, architecture: platform.architecture });
            v1::ImageResolution { digest: found.digest, platforms: platforms.collect(), ..Default::default() }
        }
        Err(error) => unresolved(error.to_string(), error.needs_registry_login()),
    }
}

fn unresolved(error: String, needs_login: bool) -> v1::ImageResolution {
    v1::ImageResolution { error, needs_login, ..Default::default() }
}

/// The platform as services describe it. The architecture `arm` is left out, because nodes name it more exactly than images do.
fn platform(found: &v1::ImagePlatform) -> Platform {
    let architecture = if found.architecture == "arm" { String::new() } else { found.architecture.clone() };
    Platform { architecture, os: found.os.clone(), ..Platform::showing(&["Architecture", "OS"]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pinned_image_keeps_its_tag_and_the_platform_of_the_file() {
        let platforms = vec![v1::ImagePlatform { os: "linux".into(), architecture: "amd64".into() }];
        let found = v1::ImageResolution { digest: "sha256:ab".into(), platforms, ..Default::default() };
        let images = Images(BTreeMap::from([("registry:5000/web".to_owned(), found)]));
        let pinned = |image: &str, given: &[&str]| {
            let mut task = TaskTemplate::default();
            task.container.image = image.into();
            let platform = |name: &&str| Platform { architecture: (*name).into(), ..Platform::default() };
            task.placement.platforms = given.iter().map(platform).collect();
            images.pin(&mut task);
            let architectures: Vec<_> =
                task.placement.platforms.into_iter().map(|one| one.architecture).collect();
            format!("{} {}", task.container.image, architectures.join(","))
        };
        assert_eq!(pinned("registry:5000/web", &[]), "registry:5000/web:latest@sha256:ab amd64");
        assert_eq!(pinned("registry:5000/web", &["arm64"]), "registry:5000/web:latest@sha256:ab arm64");
        assert_eq!(pinned("other", &[]), "other ");
    }

    #[test]
    fn lookup_may_fail_only_for_an_image_that_nodes_could_have() {
        for (image, is_pinned, is_remote, expected) in [
            ("app:dev", false, false, false),
            ("app:dev", false, true, false),
            ("app:dev", true, false, true),
            ("registry.example/app", false, false, false),
            ("registry.example/app", false, true, true),
            ("team/app", false, true, true),
        ] {
            let lookup = Lookup { is_pinned, ..Lookup::default() };
            assert_eq!(must_resolve(image, &lookup, is_remote), expected, "{image} {is_pinned} {is_remote}");
        }
    }
}
