//! Runs `docker buildx bake`, and removes its tags and files afterward.

use crate::client::request_id;
use crate::error::CliError;
use crate::verbs::image::{LocalDocker, LocalImage};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;
use swarm_model::{Digest, Platform};
use swarm_stack::Bake;
use tokio::sync::OnceCell;
use tokio::time::timeout;

/// For every command except the build itself.
const DEADLINE: Duration = Duration::from_secs(60);
const REPOSITORY: &str = "swarmctl-build";
/// An older tag is the leftover of a deploy that was killed.
const MAX_TAG_AGE_MS: u64 = 24 * 3_600_000;
const INSTALL_HELP: &str =
    "install the package docker-buildx-plugin or docker-buildx: https://github.com/docker/buildx#installing";

pub struct Buildx {
    docker: LocalDocker,
    bake: Bake,
    /// Holds the definition and the metadata. Both contain build arguments, so only the user may read it.
    directory: PathBuf,
    cleaned_up: OnceCell<()>,
}

/// The output of `bake --print`.
#[derive(Default, Deserialize)]
struct Printed {
    target: BTreeMap<String, BTreeMap<String, IgnoredAny>>,
}

/// The entry of one target in the metadata file.
#[derive(Deserialize)]
struct Metadata {
    #[serde(rename = "containerimage.config.digest")]
    config: Digest,
    #[serde(rename = "containerimage.descriptor")]
    manifest: Option<Descriptor>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: Digest,
}

impl Buildx {
    pub fn new(bake: Bake) -> Result<Self, CliError> {
        let directory = std::env::temp_dir().join(format!("swarmctl-{}", request_id()?));
        Ok(Self { docker: LocalDocker::find()?, bake, directory, cleaned_up: OnceCell::new() })
    }

    /// Builds all images, and returns them by the names of their targets. The caller must call [`Self::clean_up`] in any case.
    pub async fn build(&self) -> Result<BTreeMap<String, LocalImage>, CliError> {
        if self.output(&["buildx", "version"]).await.is_none() {
            return Err(CliError::Failed("building images requires Docker's buildx plugin".into())
                .with_help(INSTALL_HELP));
        }
        let definition = self.write_definition()?;
        self.check_attributes(&definition).await?;
        let metadata_file = self.directory.join("metadata.json");
        let mut command = self.docker.command();
        // With attestations, the containerd image store would get a new image from every build.
        command.args(["buildx", "bake", "--provenance=false", "--sbom=false", "--file", &definition]);
        command.arg("--metadata-file").arg(&metadata_file);
        // A buildx without this flag allows everything.
        if self.output(&["buildx", "bake", "--help"]).await.is_some_and(|help| help.contains("--allow")) {
            command.args(self.bake.allowed().map(|privilege| format!("--allow={privilege}")));
        }
        let status = command.envs(self.bake.environment()).stdout(std::io::stderr()).status().await;
        if !status.map_err(|e| CliError::Failed(format!("cannot run `docker`: {e}")))?.success() {
            return Err(CliError::Failed("the build failed, so nothing was changed".into()));
        }
        let metadata = fs::read_to_string(metadata_file).unwrap_or_default();
        let mut images = BTreeMap::new();
        for (target, tag) in self.bake.tags() {
            images.insert(target.clone(), self.image(target, tag, config_digest(&metadata, target)).await);
        }
        Ok(images)
    }

    /// Does nothing once a call has finished.
    pub async fn clean_up(&self) {
        self.cleaned_up.get_or_init(|| self.remove_files_and_tags()).await;
    }

    /// Docker deletes an image only with its last tag, and keeps the build cache. So other deploys and the next build are unaffected.
    async fn remove_files_and_tags(&self) {
        let _ = fs::remove_dir_all(&self.directory);
        let listed = self
            .output(&["image", "ls", "--format", "{{.Repository}}:{{.Tag}}", REPOSITORY])
            .await
            .unwrap_or_default();
        let leftovers = listed.lines().filter(|tag| is_leftover(tag));
        let tags: Vec<&str> = self.bake.tags().values().map(String::as_str).chain(leftovers).collect();
        // After a failed build, some tags do not exist. Docker still removes the others.
        self.output(&Vec::from_iter(["image", "rm", "--no-prune"].into_iter().chain(tags))).await;
    }

    /// Returns the file's path.
    fn write_definition(&self) -> Result<String, CliError> {
        let path = self.directory.join("bake.json").display().to_string();
        let created = DirBuilder::new().mode(0o700).create(&self.directory);
        let written = created.and_then(|()| fs::write(&path, self.bake.definition()));
        written.map_err(|e| {
            CliError::Failed(format!("cannot write {path}: {e}"))
                .with_help("set TMPDIR to a writable directory")
        })?;
        Ok(path)
    }

    /// Fails if bake would ignore an attribute. Packagers change version strings, so this asks bake what it has understood.
    async fn check_attributes(&self, definition: &str) -> Result<(), CliError> {
        let mut attributes = self.bake.recent_attributes();
        if attributes.is_empty() {
            return Ok(());
        }
        // If bake rejects the definition, the build shows the reason.
        let Some(json) = self.output(&["buildx", "bake", "--print", "--file", definition]).await else {
            return Ok(());
        };
        let printed: Printed = serde_json::from_str(&json).unwrap_or_default();
        attributes.retain(|name| !printed.target.values().any(|target| target.contains_key(*name)));
        if attributes.is_empty() {
            return Ok(());
        }
        let keys = attributes.join("`, `").replace('-', "_");
        Err(CliError::Failed(format!("this version of buildx would ignore `{keys}` in `build`"))
            .with_help("upgrade buildx"))
    }

    /// Without its digest or platform, the image is identified through `docker save`.
    async fn image(&self, target: &str, tag: &str, config: Option<Digest>) -> LocalImage {
        let platform = self
            .docker
            .inspect(tag)
            .await
            .ok()
            .map(|found| Platform { os: found.os, architecture: found.architecture })
            .filter(|platform| !platform.architecture.is_empty());
        LocalImage::new(&self.docker, target, tag, config.zip(platform))
    }

    /// The standard output of `docker`, if it succeeds.
    async fn output(&self, args: &[&str]) -> Option<String> {
        let mut command = self.docker.command();
        command.args(args).envs(self.bake.environment());
        let output = timeout(DEADLINE, command.output()).await.ok()?.ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Concurrent deploys can share an engine, so each has its own tags. They begin with the time of the deploy.
pub fn new_tag_prefix() -> Result<String, CliError> {
    Ok(format!("{REPOSITORY}:{}-{}", swarm_os::now_ms(), request_id()?))
}

fn is_leftover(tag: &str) -> bool {
    let created_ms = tag.split_once(':').and_then(|(_, tag)| tag.split_once('-')?.0.parse::<u64>().ok());
    created_ms.is_some_and(|created_ms| swarm_os::now_ms().saturating_sub(created_ms) > MAX_TAG_AGE_MS)
}

/// `None` if the builder reports no digest, as Docker 20.10 does, or if it reports the manifest's in its place.
fn config_digest(metadata: &str, target: &str) -> Option<Digest> {
    // The file also has entries that are not targets.
    let mut entries: BTreeMap<String, serde_json::Value> = serde_json::from_str(metadata).ok()?;
    let Metadata { config, manifest } = serde_json::from_value(entries.remove(target)?).ok()?;
    manifest.is_none_or(|manifest| manifest.digest != config).then_some(config)
}

#[cfg(test)]
#[test]
fn only_a_digest_that_is_not_the_manifests_is_trusted() {
    let (config, other) = (Digest([1; 32]), Digest([2; 32]));
    let entry = |manifest: Digest| serde_json::json!({"containerimage.config.digest": config, "containerimage.descriptor": {"digest": manifest}});
    let metadata =
        serde_json::json!({"a": entry(other), "b": entry(config), "c": {}, "buildx.build.warnings": []});
    let found = ["a", "b", "c"].map(|target| config_digest(&metadata.to_string(), target));
    assert_eq!(found, [Some(config), None, None]);
}
