//! Removes the control groups of booted test hosts and of containers.

use crate::poll::{DEFAULT_LIMIT, eventually};
use crate::run::{Output, run};
use anyhow::bail;
use std::fs;
use std::path::Path;
use std::process::Command;

/// A control group. The kernel keeps it after its processes have ended, so it is removed on drop.
pub struct ControlGroup(pub String);

impl Drop for ControlGroup {
    fn drop(&mut self) {
        let script = "mount -t cgroup2 cgroup2 /mnt && find \"/mnt/$GROUP\" -depth -type d -exec rmdir {} +";
        let mut remove = Command::new("unshare");
        remove.args(["--mount", "sh", "-c", script]).env("GROUP", &self.0);
        if let Err(e) = run(remove, DEFAULT_LIMIT).and_then(Output::ok) {
            eprintln!("control group {} is left: {e:#}", self.0);
        }
    }
}

/// The cgroups of an engine's containers. The kernel keeps them after their processes have ended, so they are removed on drop.
pub struct ContainerGroups(pub String);

impl Drop for ContainerGroups {
    fn drop(&mut self) {
        let gone = || match remove_cgroups(&self.0) {
            true => Ok(()),
            false => bail!("the cgroup {} is still in use", self.0),
        };
        if let Err(e) = eventually("no cgroup is left", gone) {
            eprintln!("{e:#}");
        }
    }
}

/// Removes the cgroups of that name in every hierarchy. False if one is still in use.
fn remove_cgroups(name: &str) -> bool {
    let root = Path::new("/sys/fs/cgroup");
    let entries = fs::read_dir(root).into_iter().flatten().flatten().map(|entry| entry.path());
    let groups = entries.chain([root.to_owned()]).map(|hierarchy| hierarchy.join(name));
    groups.filter(|group| group.is_dir()).all(|group| {
        remove_tree(&group);
        !group.exists()
    })
}

/// Removes directories only: the files of a cgroup cannot be removed and disappear with it.
fn remove_tree(group: &Path) {
    let entries = fs::read_dir(group).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.is_dir()).for_each(|path| remove_tree(&path));
    let _ = fs::remove_dir(group);
}
