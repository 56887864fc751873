//! Creates the symlink through which the engine finds the plugin: the engine looks for plugins in one directory.
//!
//! The link is made in the host's mount namespace, because a service with `ProtectSystem=strict` may write to its own
//! directories only.

use super::DRIVER;
use crate::config::{DockerConfig, PLUGIN_SOCKET};
use std::io;
use std::path::{Path, PathBuf};
use swarm_netns::with_host_mounts;

pub(super) fn link_in(plugins: &Path) -> PathBuf {
    plugins.join(format!("{DRIVER}.sock"))
}

/// Creates the link, unless it exists. The error is a message for the user.
pub(super) fn create(socket: &Path, plugins: &Path) -> Result<(), String> {
    let link = link_in(plugins);
    if std::fs::read_link(&link).is_ok_and(|to| to == socket) {
        return Ok(());
    }
    let put = || -> io::Result<()> {
        std::fs::create_dir_all(plugins)?;
        let fresh = plugins.join(format!(".{DRIVER}.new"));
        let _ = std::fs::remove_file(&fresh);
        std::os::unix::fs::symlink(socket, &fresh)?;
        std::fs::rename(&fresh, &link)
    };
    let made = with_host_mounts(put).map_err(|e| e.to_string());
    let made = made.and_then(|made| made.map_err(|e| e.to_string()));
    made.map_err(|e| {
        format!(
            "could not create the plugin link {}, which the engine needs to find swarmd: {e}",
            link.display()
        )
    })
}

/// Changes the link of an earlier release, whose plugin was served at `docker.sock`. Another socket is served there now. Engines follow the
/// link for each request, so they need no restart.
pub fn move_plugin_link(config: &DockerConfig, run_dir: &Path) {
    let former = run_dir.join("docker.sock");
    if std::fs::read_link(link_in(&config.plugins)).is_ok_and(|to| to == former)
        && let Err(reason) = create(&run_dir.join(PLUGIN_SOCKET), &config.plugins)
    {
        tracing::warn!("{reason}");
    }
}

/// Removes the link, if it leads to `socket`.
pub(super) fn remove(socket: &Path, plugins: &Path) {
    let link = link_in(plugins);
    if std::fs::read_link(&link).is_ok_and(|to| to == socket) {
        let removed = with_host_mounts(|| std::fs::remove_file(&link));
        if !matches!(removed, Ok(Ok(()))) {
            tracing::warn!("could not remove the link {}: {removed:?}", link.display());
        }
    }
}

#[cfg(test)]
#[test]
fn wrong_link_is_replaced_and_foreign_link_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let (plugins, link) = (dir.path().join("plugins"), dir.path().join("plugins/swarmd.sock"));
    let (ours, others) = (dir.path().join("a"), dir.path().join("b"));
    for socket in [&others, &ours, &ours] {
        create(socket, &plugins).unwrap();
        assert_eq!(&std::fs::read_link(&link).unwrap(), socket);
    }
    remove(&others, &plugins);
    assert!(link.is_symlink());
    remove(&ours, &plugins);
    assert!(!link.is_symlink());
    std::fs::write(&others, "no directory").unwrap();
    let said = create(&ours, &others.join("plugins")).unwrap_err();
    assert!(said.contains("could not create the plugin link"), "{said}");
}

#[cfg(test)]
#[test]
fn only_the_link_of_an_earlier_release_is_moved() {
    let dir = tempfile::tempdir().unwrap();
    let config = DockerConfig { socket: "/nonexistent".into(), plugins: dir.path().join("plugins") };
    let link = link_in(&config.plugins);
    move_plugin_link(&config, dir.path());
    assert!(!link.is_symlink(), "a link was made on a host outside of any cluster");
    for (before, after) in [("docker.sock", PLUGIN_SOCKET), ("other.sock", "other.sock")] {
        create(&dir.path().join(before), &config.plugins).unwrap();
        move_plugin_link(&config, dir.path());
        assert_eq!(std::fs::read_link(&link).unwrap(), dir.path().join(after));
    }
}
