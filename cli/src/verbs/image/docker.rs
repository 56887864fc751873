//! Runs the user's `docker`, so that its contexts and `DOCKER_HOST` apply.

use super::export::{spool_directory, unlinked_file};
use crate::error::CliError;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use swarm_images::SparseArchive;
use swarm_model::{Digest, Platform};
use swarm_proto::stream::CHUNK_BYTES;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

/// The classic image store is silent until it has copied all layers.
const MAX_SILENCE: Duration = Duration::from_secs(30 * 60);
const MAX_ERROR_BYTES: u64 = 16 * 1024;

#[derive(Debug, Clone)]
pub struct LocalDocker {
    binary: PathBuf,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct InspectedImage {
    pub id: String,
    #[serde(default)]
    pub os: String,
    #[serde(default)]
    pub architecture: String,
    #[serde(default)]
    pub size: u64,
    repo_tags: Option<Vec<String>>,
    #[serde(rename = "RootFS")]
    root_fs: Option<RootFs>,
    descriptor: Option<Descriptor>,
    graph_driver: Option<GraphDriver>,
}

#[derive(Deserialize)]
struct RootFs {
    #[serde(rename = "Layers")]
    layers: Option<Vec<Digest>>,
}

#[derive(Deserialize)]
struct Descriptor {
    annotations: Option<Annotations>,
}

#[derive(Deserialize)]
struct Annotations {
    /// Set by the engine's own builder.
    #[serde(rename = "config.digest")]
    config: Option<String>,
}

#[derive(Deserialize)]
struct GraphDriver {
    #[serde(rename = "Name", default)]
    name: String,
}

impl InspectedImage {
    /// The ID is the config's digest in the classic image store, and that of a manifest or an index in containerd's.
    pub(super) fn digest(&self) -> io::Result<Digest> {
        self.id.parse().map_err(io::Error::other)
    }

    /// The other drivers of the classic store have the names of containerd's snapshotters.
    pub(super) fn is_in_classic_store(&self) -> bool {
        self.graph_driver.as_ref().is_some_and(|driver| matches!(driver.name.as_str(), "overlay2" | "vfs"))
    }

    pub(super) fn config_digest(&self) -> Option<Digest> {
        if self.is_in_classic_store() {
            return self.digest().ok();
        }
        self.descriptor.as_ref()?.annotations.as_ref()?.config.as_ref()?.parse().ok()
    }

    pub(super) fn platform(&self) -> Platform {
        Platform { os: self.os.clone(), architecture: self.architecture.clone() }
    }

    /// The uncompressed digests, lowest first.
    pub(super) fn layers(&self) -> &[Digest] {
        self.root_fs.as_ref().and_then(|root| root.layers.as_deref()).unwrap_or_default()
    }

    pub(super) fn tags(&self) -> &[String] {
        self.repo_tags.as_deref().unwrap_or_default()
    }
}

pub enum RunError {
    /// Docker's own message, or the reason why it did not run.
    Docker(String),
    /// The output cannot be stored.
    Output(io::Error),
}

impl LocalDocker {
    pub fn find() -> Result<Self, CliError> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let binary = std::env::split_paths(&path)
            .map(|directory| directory.join("docker"))
            .find(|file| is_executable(file));
        binary.map(|binary| Self { binary }).ok_or_else(|| {
            CliError::Failed("cannot find `docker` in PATH".into()).with_help(
                "install Docker and its buildx plugin on this machine: https://docs.docker.com/get-docker/",
            )
        })
    }

    pub(super) fn binary(&self) -> &Path {
        &self.binary
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.binary);
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    pub async fn inspect(&self, image: &str) -> Result<InspectedImage, CliError> {
        let mut json = Vec::new();
        let ran = self.run(&["image", "inspect", "--format", "{{json .}}", "--", image], &mut json).await;
        ran.map_err(|error| error.about(image))?;
        serde_json::from_slice(&json).map_err(|e| {
            RunError::Docker(format!("invalid output of `docker image inspect`: {e}")).about(image)
        })
    }

    /// Returns the archive as a file without a name, and those of the `unneeded` layers that it lacks. `platform` requires Docker 28.
    pub(super) async fn save(
        &self,
        image: &str,
        platform: Option<&Platform>,
        unneeded: BTreeSet<Digest>,
    ) -> Result<(File, BTreeSet<Digest>), RunError> {
        let flag = platform.map(|platform| format!("--platform={}/{}", platform.os, platform.architecture));
        let args: Vec<&str> = ["save"].into_iter().chain(flag.as_deref()).chain(["--", image]).collect();
        let mut spool = SparseArchive::new(unlinked_file().map_err(RunError::Output)?, unneeded);
        self.run(&args, &mut spool).await?;
        Ok(spool.finish())
    }

    async fn run(&self, args: &[&str], output: &mut impl Write) -> Result<(), RunError> {
        let mut child = self
            .command()
            .args(args)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(cannot_run)?;
        let pipes = child.stdout.take().zip(child.stderr.take());
        let (stdout, stderr) = pipes.ok_or_else(|| cannot_run(io::ErrorKind::BrokenPipe.into()))?;
        let ((), message) = tokio::try_join!(copy(stdout, output), read_message(stderr))?;
        match child.wait().await.map_err(cannot_run)? {
            status if status.success() => Ok(()),
            status if message.is_empty() => Err(RunError::Docker(format!("`docker` failed ({status})"))),
            _ => Err(RunError::Docker(message)),
        }
    }
}

impl RunError {
    pub fn about(self, image: &str) -> CliError {
        match self {
            Self::Docker(cause) => {
                CliError::Failed(format!("cannot read image \"{image}\" from Docker: {cause}"))
            }
            Self::Output(e) => CliError::Failed(format!(
                "cannot write image \"{image}\" to a temporary file in {}: {e}",
                spool_directory().display()
            ))
            .with_help("set TMPDIR to a directory with room for the whole image"),
        }
    }
}

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

async fn copy(mut pipe: impl AsyncRead + Unpin, output: &mut impl Write) -> Result<(), RunError> {
    let mut buffer = Vec::with_capacity(CHUNK_BYTES);
    loop {
        let read = timeout(MAX_SILENCE, pipe.read_buf(&mut buffer)).await;
        if read.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(cannot_run)? == 0 {
            return Ok(());
        }
        output.write_all(&buffer).map_err(RunError::Output)?;
        buffer.clear();
    }
}

async fn read_message(pipe: impl AsyncRead + Unpin) -> Result<String, RunError> {
    let mut bytes = Vec::new();
    pipe.take(MAX_ERROR_BYTES).read_to_end(&mut bytes).await.map_err(cannot_run)?;
    Ok(String::from_utf8_lossy(&bytes).split_whitespace().collect::<Vec<_>>().join(" "))
}

fn cannot_run(error: io::Error) -> RunError {
    RunError::Docker(format!("cannot run `docker`: {error}"))
}
