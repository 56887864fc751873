//! Parses a process's table of mounts (proc_pid_mountinfo(5)).

use nix::sys::stat::{major, minor};
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MountEntry {
    pub(crate) id: u64,
    /// `MAJOR:MINOR` of the file system.
    pub(crate) device: String,
    /// The path of the mounted file within its file system. The kernel appends `//deleted` if the file was removed, and comparing paths
    /// would ignore the second slash.
    pub(crate) source: String,
    /// The mount point, as the process sees it.
    pub(crate) target: PathBuf,
    pub(crate) is_read_only: bool,
    /// Such as `ext4` or `fuse.sshfs`.
    pub(crate) file_system: String,
}

/// The type of the file system with this `st_dev`, if the process has mounted it. `process` is a directory such as `/proc/1`.
pub fn file_system_type(process: &Path, device: u64) -> Option<String> {
    let device = format!("{}:{}", major(device), minor(device));
    let mount = read_mounts(process).ok()?.into_iter().find(|mount| mount.device == device)?;
    Some(mount.file_system)
}

/// Each mount point of the process, with the type of its file system.
pub fn mount_points(process: &Path) -> io::Result<Vec<(PathBuf, String)>> {
    Ok(read_mounts(process)?.into_iter().map(|mount| (mount.target, mount.file_system)).collect())
}

/// `process` is a directory such as `/proc/1`.
pub(crate) fn read_mounts(process: &Path) -> io::Result<Vec<MountEntry>> {
    let table = std::fs::read(process.join("mountinfo"))?;
    Ok(String::from_utf8_lossy(&table).lines().filter_map(parse_line).collect())
}

fn parse_line(line: &str) -> Option<MountEntry> {
    let fields: Vec<&str> = line.split(' ').collect();
    let [id, _parent, device, source, target, options, ..] = *fields.as_slice() else { return None };
    Some(MountEntry {
        id: id.parse().ok()?,
        device: device.to_owned(),
        source: unescape(source),
        target: unescape(target).into(),
        is_read_only: options.split(',').any(|option| option == "ro"),
        file_system: line.split_once(" - ")?.1.split(' ').next()?.to_owned(),
    })
}

/// The backslash comes last, so that it cannot begin another escape sequence.
fn unescape(path: &str) -> String {
    path.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", r"\")
}

#[cfg(test)]
#[test]
fn line_with_escaped_paths_is_parsed() {
    let line = r"652 635 0:27 /a\040b/docker.sock//deleted /c\134040 ro,relatime master:5 - tmpfs none rw";
    let expected = MountEntry {
        id: 652,
        device: "0:27".into(),
        source: "/a b/docker.sock//deleted".into(),
        target: r"/c\040".into(),
        is_read_only: true,
        file_system: "tmpfs".into(),
    };
    assert_eq!(parse_line(line), Some(expected));
}
