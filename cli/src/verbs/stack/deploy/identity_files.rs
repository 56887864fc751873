//! Finds the identity files that a build could copy into its image. They can have any name, so their content decides.

use crate::stdio::say;
use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use swarm_identity::UserIdentity;
use swarm_stack::{Build, BuildContext, DockerIgnore, Stack};
use tokio::task::{JoinHandle, spawn_blocking};

/// A key and at least two certificates.
const IDENTITY_BYTES: RangeInclusive<u64> = 1_000..=16_384;

/// Runs during the build. The result is a warning and its help for each file.
pub struct IdentitySearch(JoinHandle<Vec<String>>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LocalContext {
    root: PathBuf,
    ignore_file: PathBuf,
}

impl IdentitySearch {
    pub fn start(stack: &Stack) -> Self {
        let contexts: BTreeSet<_> = stack.builds.values().flat_map(local_contexts).collect();
        Self(spawn_blocking(move || contexts.iter().flat_map(LocalContext::warnings).collect()))
    }

    pub async fn warn(self) {
        for line in self.0.await.unwrap_or_default() {
            say(&line);
        }
    }
}

fn local_contexts(build: &Build) -> Vec<LocalContext> {
    let specific = build.dockerfile_path().map(|path| PathBuf::from(format!("{path}.dockerignore")));
    let mut contexts = vec![LocalContext::new(&build.context, specific.filter(|path| path.is_file()))];
    for context in build.additional_contexts.values() {
        if let BuildContext::Location(location) = context {
            contexts.push(LocalContext::new(location, None));
        }
    }
    // The others are URLs.
    contexts.retain(|context| context.root.is_absolute());
    contexts
}

impl LocalContext {
    fn new(root: &str, ignore_file: Option<PathBuf>) -> Self {
        Self {
            root: root.into(),
            ignore_file: ignore_file.unwrap_or_else(|| Path::new(root).join(".dockerignore")),
        }
    }

    fn warnings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for file in self.identity_files() {
            lines.push(format!("warning: the build context {} includes the identity file {file:?}, so its private key may be in the image", self.root.display()));
            lines.push(format!("help: move the file, or add it to {}", self.ignore_file.display()));
        }
        lines
    }

    /// Relative to the root. Like the builder, this follows no symlinks.
    fn identity_files(&self) -> BTreeSet<PathBuf> {
        let ignore =
            DockerIgnore::parse(&String::from_utf8_lossy(&fs::read(&self.ignore_file).unwrap_or_default()));
        let mut found = BTreeSet::new();
        let mut pending = vec![PathBuf::new()];
        while let Some(directory) = pending.pop() {
            for entry in fs::read_dir(self.root.join(&directory)).into_iter().flatten().flatten() {
                let Ok(kind) = entry.file_type() else { continue };
                let path = directory.join(entry.file_name());
                if kind.is_dir() && !ignore.excludes_tree(&path.to_string_lossy()) {
                    pending.push(path);
                } else if kind.is_file()
                    && !ignore.excludes(&path.to_string_lossy())
                    && has_identity(&entry.path())
                {
                    found.insert(path);
                }
            }
        }
        found
    }
}

pub fn has_identity(file: &Path) -> bool {
    if !file.metadata().is_ok_and(|found| IDENTITY_BYTES.contains(&found.len())) {
        return false;
    }
    let text = fs::read_to_string(file).unwrap_or_default();
    // A stored context or an env file has the identity in a quoted string.
    let mut keys = text.split('"').filter(|part| part.contains("PRIVATE KEY-----"));
    keys.any(|part| UserIdentity::from_pem(&part.replace("\\n", "\n")).is_ok())
}
