//! Finds the shared file systems in the engine's table of mounts. It opens none of them, because a share may hang.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use swarm_engine::client::DockerClient;
use swarm_netns::mount_points;
use swarm_services::is_shared_file_system;
use tokio::task::spawn_blocking;

/// These two limits keep the engine's record small.
const MAX_SHARES: usize = 32;
const MAX_PATH_BYTES: usize = 128;

pub(crate) async fn find_shares(docker: &DockerClient) -> BTreeSet<String> {
    let Ok(root) = docker.engine_path(Path::new("/")) else { return BTreeSet::new() };
    let process = root.parent().unwrap_or(Path::new("/proc/self")).to_owned();
    let mounts = spawn_blocking(move || mount_points(&process)).await;
    shares_among(mounts.ok().and_then(Result::ok).unwrap_or_default())
}

/// A host's root is its own, wherever it is stored. The mounts of volumes come and go with containers.
fn shares_among(mounts: Vec<(PathBuf, String)>) -> BTreeSet<String> {
    // A later mount covers an earlier one. Until its first use, an automounted share shows only as `autofs`.
    let visible = BTreeMap::from_iter(mounts);
    let shared = visible.into_iter().filter(|(_, kind)| is_shared_file_system(kind) || kind == "autofs");
    let paths = shared.filter_map(|(path, _)| path.into_os_string().into_string().ok());
    let lasting =
        paths.filter(|path| path != "/" && !path.starts_with("/proc/") && !path.ends_with("/_data"));
    lasting.filter(|path| path.len() <= MAX_PATH_BYTES).take(MAX_SHARES).collect()
}

#[cfg(test)]
#[test]
fn root_volumes_and_automounted_disks_are_no_shares() {
    let mounts = [
        ("/", "nfs"),
        ("/srv", "ext4"),
        ("/mnt/nas", "nfs4"),
        ("/mnt/unused", "autofs"),
        ("/mnt/usb", "autofs"),
        ("/mnt/usb", "ext4"),
        ("/var/lib/docker/volumes/a/_data", "nfs"),
    ];
    let mounts = mounts.map(|(path, kind)| (path.into(), kind.into()));
    assert_eq!(shares_among(mounts.into()), ["/mnt/nas", "/mnt/unused"].map(String::from).into());
}
