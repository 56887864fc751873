//! Builds a base image from this host's programs, which compress like those of a real image.

use anyhow::{Context, Result, ensure};
use swarm_tests::project::Project;

const LAYERS: u64 = 4;
/// Larger files would make the layers uneven.
const LIST_FILES: &str =
    "find /usr/bin /usr/sbin /usr/lib /usr/share -type f -size -20M -printf '%s %p\\n' | sort -k 2";

/// The image has BusyBox, and about `bytes` of other files.
pub fn build(project: &Project<'_>, tag: &str, bytes: u64) -> Result<()> {
    let listed = project.host.sh(LIST_FILES)?.ok()?;
    let mut files = listed.lines();
    let mut dockerfile = "FROM scratch\nCOPY busybox /\n".to_owned();
    for layer in 0..LAYERS {
        project.write("list", &take_paths(&mut files, bytes / LAYERS)?.join("\n"))?;
        let archive = project.path(&format!("{layer}.tar"));
        project
            .host
            .sh(&format!("tar -cf {} -T {}", archive.display(), project.path("list").display()))?
            .ok()?;
        dockerfile += &format!("ADD {layer}.tar /\n");
    }
    project.write("Dockerfile", &dockerfile)?;
    project.build(tag)
}

/// Takes lines of the form `SIZE PATH`, and skips the files that do not fit.
fn take_paths<'f>(files: &mut impl Iterator<Item = &'f str>, bytes: u64) -> Result<Vec<&'f str>> {
    let mut paths = Vec::new();
    let mut room = bytes;
    while room > bytes / 100 {
        let line = files.next().context("too few programs are installed to fill the base image")?;
        let (size, path) = line.split_once(' ').context("no size")?;
        if let Some(rest) = room.checked_sub(size.parse()?) {
            paths.push(path);
            room = rest;
        }
    }
    ensure!(!paths.is_empty(), "the layer has no files");
    Ok(paths)
}
