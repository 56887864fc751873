//! Runs `docker buildx bake`, and removes its tags afterward.
//!
//! Everything passes through pipes, because a confined `docker`, such as the snap, has its own temporary directories.

use crate::client::request_id;
use crate::error::CliError;
use crate::verbs::image::{LocalDocker, LocalImage, platform};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::Duration;
use std::{env, fs, io};
use swarm_images::Launch;
use swarm_model::Platform;
use swarm_stack::Bake;
use tokio::io::AsyncWriteExt;
use tokio::process::{ChildStdin, Command};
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
    cleaned_up: OnceCell<()>,
}

/// The output of `bake --print`.
#[derive(Default, Deserialize)]
struct Printed {
    target: BTreeMap<String, BTreeMap<String, IgnoredAny>>,
}

impl Buildx {
    pub fn new(bake: Bake) -> Result<Self, CliError> {
        Ok(Self { docker: LocalDocker::find()?, bake, cleaned_up: OnceCell::new() })
    }

    /// Builds all images, and returns them by the names of their targets. `launches` says how containers start from a target.
    /// The caller must call [`Self::clean_up`] in any case.
    pub async fn build(
        &self,
        launches: impl Fn(&str) -> Vec<Launch>,
    ) -> Result<BTreeMap<String, LocalImage>, CliError> {
        let is_native = self.bake.executed_platforms().keys().all(|wanted| is_of_this_machine(wanted));
        let allowed = self.allow_flags().await?;
        if !is_native {
            self.check_platforms().await?;
        }
        self.check_attributes().await?;
        let mut command = self.docker.command();
        // With attestations, the containerd image store would get a new image from every build.
        command.args(["buildx", "bake", "--provenance=false", "--sbom=false"]).args(allowed);
        let ran = self.run_with_definition(command.stdout(io::stderr())).await;
        if !ran.map_err(|e| CliError::Failed(format!("cannot run `docker`: {e}")))?.status.success() {
            if is_native {
                // The engine may be on another machine.
                self.check_platforms().await?;
            }
            return Err(CliError::Failed("the build failed, so nothing was changed".into()));
        }
        let mut images = BTreeMap::new();
        for (target, tag) in self.bake.tags() {
            images
                .insert(target.clone(), LocalImage::built(&self.docker, target, tag, launches(target)).await);
        }
        Ok(images)
    }

    /// Fails without buildx. Each start of buildx takes about as long as the upload of a small layer, so the usual build asks it nothing.
    async fn allow_flags(&self) -> Result<Vec<String>, CliError> {
        let flags = self.bake.allowed().filter(|privilege| !is_allowed_by_default(privilege));
        let flags = Vec::from_iter(flags.map(|privilege| format!("--allow={privilege}")));
        if flags.is_empty() && is_buildx_in_usual_directory() {
            return Ok(flags);
        }
        // A buildx without this flag allows everything. Without buildx, Docker prints its own help.
        if self.output(&["buildx", "bake", "--help"]).await.is_some_and(|help| help.contains("--allow")) {
            return Ok(flags);
        }
        self.output(&["buildx", "version"]).await.map(|_| Vec::new()).ok_or_else(|| {
            CliError::Failed("building images requires Docker's buildx plugin".into()).with_help(INSTALL_HELP)
        })
    }

    /// Does nothing once a call has finished.
    pub async fn clean_up(&self) {
        self.cleaned_up.get_or_init(|| self.remove_tags()).await;
    }

    /// Docker deletes an image only with its last tag, and keeps the build cache. So other deploys and the next build are unaffected.
    async fn remove_tags(&self) {
        let listed = self
            .output(&["image", "ls", "--format", "{{.Repository}}:{{.Tag}}", REPOSITORY])
            .await
            .unwrap_or_default();
        let leftovers = listed.lines().filter(|tag| is_leftover(tag));
        let tags: Vec<&str> = self.bake.tags().values().map(String::as_str).chain(leftovers).collect();
        // After a failed build, some tags do not exist. Docker still removes the others.
        self.output(&Vec::from_iter(["image", "rm", "--no-prune"].into_iter().chain(tags))).await;
    }

    async fn run_with_definition(&self, bake: &mut Command) -> io::Result<Output> {
        let mut child =
            bake.args(["--file", "-"]).envs(self.bake.environment()).stdin(Stdio::piped()).spawn()?;
        let input = child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        // If bake exits without reading, its status says more than the failed write.
        tokio::join!(self.write_definition(input), child.wait_with_output()).1
    }

    async fn write_definition(&self, mut input: ChildStdin) -> io::Result<()> {
        input.write_all(self.bake.definition().as_bytes()).await
    }

    /// Fails if a `RUN` would end with "exec format error".
    async fn check_platforms(&self) -> Result<(), CliError> {
        let executed = self.bake.executed_platforms();
        if executed.is_empty() {
            return Ok(());
        }
        let description = self.output(&["buildx", "inspect"]).await.unwrap_or_default();
        let Some(supported) = engine_platforms(&description) else { return Ok(()) };
        let lacks = |wanted: &str| !supported.iter().any(|known| platform::parse(wanted).runs_on(known));
        let Some((wanted, service)) = executed.iter().find(|(wanted, _)| lacks(wanted)) else {
            return Ok(());
        };
        let architecture = platform::parse(wanted).architecture;
        Err(CliError::Failed(format!(
            "the build of service \"{service}\" has `RUN` steps for {wanted}, but this machine's Docker cannot run them"
        ))
        .with_help(format!(
            "install an emulator: the package qemu-user-static, or `docker run --privileged --rm tonistiigi/binfmt --install {architecture}`"
        )))
    }

    /// Fails if bake would ignore an attribute. Packagers change version strings, so this asks bake what it has understood.
    async fn check_attributes(&self) -> Result<(), CliError> {
        let mut attributes = self.bake.recent_attributes();
        if attributes.is_empty() {
            return Ok(());
        }
        let mut command = self.docker.command();
        command.args(["buildx", "bake", "--print"]).stdout(Stdio::piped()).stderr(Stdio::null());
        let printed: Printed = match timeout(DEADLINE, self.run_with_definition(&mut command)).await {
            Ok(Ok(output)) if output.status.success() => {
                serde_json::from_slice(&output.stdout).unwrap_or_default()
            }
            // If bake rejects the definition, the build shows the reason.
            _ => return Ok(()),
        };
        attributes.retain(|name| !printed.target.values().any(|target| target.contains_key(*name)));
        if attributes.is_empty() {
            return Ok(());
        }
        let keys = attributes.join("`, `").replace('-', "_");
        Err(CliError::Failed(format!("this version of buildx would ignore `{keys}` in `build`"))
            .with_help("upgrade buildx"))
    }

    /// The standard output of `docker`, if it succeeds.
    async fn output(&self, args: &[&str]) -> Option<String> {
        let mut command = self.docker.command();
        command.args(args).envs(self.bake.environment());
        let output = timeout(DEADLINE, command.output()).await.ok()?.ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Bake may read below its working directory.
fn is_allowed_by_default(privilege: &str) -> bool {
    let path = privilege.strip_prefix("fs.read=").and_then(|path| fs::canonicalize(path).ok());
    path.zip(fs::canonicalize(".").ok()).is_some_and(|(path, directory)| path.starts_with(directory))
}

fn is_buildx_in_usual_directory() -> bool {
    let of_user =
        env::var_os("DOCKER_CONFIG").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".docker")));
    let mut directories = of_user.into_iter().chain(["/usr/libexec/docker".into()]);
    directories.any(|directory| directory.join("cli-plugins/docker-buildx").is_file())
}

fn is_of_this_machine(wanted: &str) -> bool {
    platform::parse(wanted).runs_on(&Platform { os: "linux".into(), architecture: env::consts::ARCH.into() })
}

/// Reads the output of `docker buildx inspect`. `None` for the other drivers, which have emulators of their own that they do not list.
fn engine_platforms(description: &str) -> Option<Vec<Platform>> {
    let field = |name: &str| description.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    field("Driver:").filter(|driver| *driver == "docker")?;
    let platforms = field("Platforms:").filter(|list| !list.is_empty())?;
    // The containerd image store leaves out the 32-bit platforms that the CPU runs.
    let listed = platforms.split(", ").chain(["linux/386", "linux/arm"]);
    Some(listed.map(|text| platform::parse(text.trim_end_matches('*'))).collect())
}

/// Concurrent deploys can share an engine, so each has its own tags. They begin with the time of the deploy.
pub fn new_tag_prefix() -> Result<String, CliError> {
    Ok(format!("{REPOSITORY}:{}-{}", swarm_os::now_ms(), request_id()?))
}

fn is_leftover(tag: &str) -> bool {
    let created_ms = tag.split_once(':').and_then(|(_, tag)| tag.split_once('-')?.0.parse::<u64>().ok());
    created_ms.is_some_and(|created_ms| swarm_os::now_ms().saturating_sub(created_ms) > MAX_TAG_AGE_MS)
}
