//! Makes the cluster store a local image. Every step is idempotent, so an attempt that finds the cluster unavailable is repeated.

use super::docker::LocalDocker;
use super::export::Export;
use super::local::LocalImage;
use super::platform::{check_runs_somewhere, node_platforms};
use super::progress::Progress;
use super::upload::{Contents, upload};
use crate::args::image::ImagePushArgs;
use crate::client::{Client, DEADLINE, call, request_id};
use crate::error::{CliError, exit};
use crate::stdio::print;
use std::convert::Infallible;
use std::time::Duration;
use swarm_model::{Backoff, ImageRef, Platform};
use swarm_proto::v1;
use tokio::time::{sleep, timeout};

const MAX_ATTEMPTS_WITHOUT_PROGRESS: u32 = 8;
const FIRST_RETRY_WAIT: Duration = Duration::from_millis(250);
const MAX_RETRY_WAIT: Duration = Duration::from_secs(4);
const MIN_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Managers shorten the retention to five minutes when their storage is half full.
const MAX_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub struct Destination<'a> {
    pub stack: Option<&'a str>,
    pub name: &'a str,
    /// The image stays until a user removes it.
    pub is_kept: bool,
}

/// `image push`.
pub async fn run(client: &Client, args: ImagePushArgs) -> Result<(), CliError> {
    let docker = LocalDocker::find()?;
    let found = docker.inspect(&args.image).await?;
    let name = args.name.as_deref().or_else(|| default_name(&args.image, &found.id)).ok_or_else(|| {
        CliError::Usage("an image that is given by its ID has no name".into()).with_help("pass `--name NAME`")
    })?;
    let own_stack = call(client.control().get_cluster(v1::GetClusterRequest {})).await?.deployer_stack;
    let stack = args.stack.as_deref().or(Some(own_stack.as_str())).filter(|stack| !stack.is_empty());
    let platform = found.platform();
    let mut image = LocalImage::new(&docker, &args.image, &found.id.clone(), Some(found));
    choose_platform(client, &mut image, platform).await?;
    let reference = push(client, &mut image, Destination { stack, name, is_kept: true }).await?;
    print(&format!("{reference}\n"))
}

/// The last part of the repository; `None` if `given` is the image's ID, or a prefix of it.
fn default_name<'a>(given: &'a str, id: &str) -> Option<&'a str> {
    if id.trim_start_matches("sha256:").starts_with(given.trim_start_matches("sha256:")) {
        return None;
    }
    given.rsplit('/').next()?.split([':', '@']).next()
}

/// Docker exports a multi-platform image for its own platform, unless it is asked for another.
async fn choose_platform(client: &Client, image: &mut LocalImage, default: Platform) -> Result<(), CliError> {
    let platforms = node_platforms(&client.nodes().await?);
    let is_fit = !default.architecture.is_empty() && platforms.iter().any(|node| default.runs_on(node));
    if is_fit || image.select_platform(&platforms).await? {
        return Ok(());
    }
    let platform = if default.architecture.is_empty() { image.identify().await?.1 } else { default };
    check_runs_somewhere(client, &image.name, &platform).await
}

pub async fn push(
    client: &Client,
    image: &mut LocalImage,
    destination: Destination<'_>,
) -> Result<ImageRef, CliError> {
    let (config, _) = image.identify().await?;
    let reference = ImageRef::new(destination.stack, destination.name, config);
    store(client, Contents::InDocker(image), &reference, destination).await?.finish();
    Ok(reference)
}

/// Uploads an image that does not come from Docker. Prints only the progress of a slow upload.
pub async fn push_export(client: &Client, export: &Export, stack: &str, name: &str) -> Result<(), CliError> {
    let reference = ImageRef::new(Some(stack), name, export.config.digest);
    let destination = Destination { stack: Some(stack), name, is_kept: false };
    store(client, Contents::Packed(export), &reference, destination).await.map(drop)
}

async fn store(
    client: &Client,
    mut contents: Contents<'_>,
    reference: &ImageRef,
    destination: Destination<'_>,
) -> Result<Progress, CliError> {
    let mut progress = Progress::new(reference);
    let mut backoff = Backoff::new(FIRST_RETRY_WAIT, MAX_RETRY_WAIT);
    loop {
        let missing_before = progress.fewest_missing_layers();
        let Err(error) = attempt(client, &mut contents, reference, destination, &mut progress).await else {
            return Ok(progress);
        };
        if progress.fewest_missing_layers() < missing_before {
            backoff.reset();
        }
        let wait = backoff.next_wait();
        if error.exit_code() != exit::UNAVAILABLE || backoff.failures() >= MAX_ATTEMPTS_WITHOUT_PROGRESS {
            return Err(error);
        }
        progress.say(&format!("{}; retrying", error.without_help()));
        sleep(wait).await;
        client.reconnect().await;
    }
}

async fn attempt(
    client: &Client,
    contents: &mut Contents<'_>,
    reference: &ImageRef,
    destination: Destination<'_>,
    progress: &mut Progress,
) -> Result<(), CliError> {
    let Destination { stack, name, is_kept } = destination;
    if reuse(client, reference, is_kept).await? {
        return Ok(());
    }
    let request = v1::PushImage { stack: stack.unwrap_or_default().into(), name: name.into(), is_kept };
    upload(client, request, contents, progress).await
}

/// Keeps restarting the retention of those images that the cluster has. The next round makes up for a failed request.
pub async fn keep_alive(client: &Client, references: &[ImageRef]) -> Infallible {
    loop {
        let overview = call(client.control().get_cluster(v1::GetClusterRequest {})).await.ok();
        let retention_ms =
            overview.and_then(|overview| Some(overview.cluster?.settings?.images?.retention_ms));
        let interval = Duration::from_millis(retention_ms.unwrap_or_default() / 5);
        sleep(interval.clamp(MIN_KEEP_ALIVE_INTERVAL, MAX_KEEP_ALIVE_INTERVAL)).await;
        claim(client, references).await;
    }
}

/// Keeps uploads from taking the room of these images for a while. If one is gone anyway, the manager rejects the spec that names it.
pub async fn claim(client: &Client, references: &[ImageRef]) {
    for reference in references {
        let _ = reuse(client, reference, false).await;
    }
}

/// Returns true if the cluster has the image. Managers that must first copy it can take long; an upload then waits for them.
async fn reuse(client: &Client, reference: &ImageRef, is_kept: bool) -> Result<bool, CliError> {
    let request =
        v1::ReuseImageRequest { reference: reference.to_string(), is_kept, request_id: request_id()? };
    let Ok(response) = timeout(DEADLINE, client.control().reuse_image(request)).await else {
        return Ok(false);
    };
    Ok(response?.into_inner().is_stored)
}

#[cfg(test)]
#[test]
fn default_name_is_the_last_part_of_the_repository() {
    for given in ["web", "web:1", "registry.example:5000/team/web:1", "team/web@sha256:0a"] {
        assert_eq!(default_name(given, "sha256:3fa2b1"), Some("web"), "{given}");
    }
    for given in ["3fa2", "sha256:3fa2b1"] {
        assert_eq!(default_name(given, "sha256:3fa2b1"), None, "{given}");
    }
}
