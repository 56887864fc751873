//! Looks at volumes and host paths as the engine sees them.

use rustix::fs::{Dir, Mode, OFlags, ResolveFlags, openat, openat2};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use swarm_archive::Outline;
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_netns::file_system_type;
use swarm_services::{DirectoryId, FoundSource, FoundVolume, is_shared_file_system, may_differ_in_copies};
use tokio::task::spawn_blocking;

pub(super) async fn volume(docker: &DockerClient, name: &str) -> Result<FoundVolume, DockerError> {
    let Some(found) = docker.inspect_volume(name).await? else { return Ok(FoundVolume::Missing) };
    if !found.is_plain_directory() {
        return Ok(FoundVolume::Opaque);
    }
    let path = docker.engine_path(&found.mountpoint)?;
    Ok(match spawn_blocking(move || look_into(&path)).await {
        Ok(Ok(found)) => found,
        Ok(Err(_)) | Err(_) => FoundVolume::Opaque,
    })
}

fn look_into(directory: &Path) -> io::Result<FoundVolume> {
    let metadata = fs::metadata(directory)?;
    let born = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let id = DirectoryId {
        inode: metadata.ino(),
        born_ms: born.and_then(|born| born.as_millis().try_into().ok()),
    };
    let has_files = fs::read_dir(directory)?.next().transpose()?.is_some();
    Ok(if has_files { FoundVolume::WithFiles(id) } else { FoundVolume::Empty(id) })
}

/// `None` if this daemon cannot tell. Like the engine, it waits for a network file system that hangs.
pub(super) async fn path_exists(docker: &DockerClient, path: &str) -> Option<bool> {
    HostPath::of_engine(docker, path).ok()?.blocking(HostPath::exists).await.ok()?
}

/// Waits like [`path_exists`].
pub(super) async fn source(docker: &DockerClient, path: &str) -> FoundSource {
    let Ok(path) = HostPath::of_engine(docker, path) else { return FoundSource::WithFiles };
    path.blocking(HostPath::look_for_files).await.unwrap_or(FoundSource::WithFiles)
}

/// The source of a bind mount. Each method opens it again, so that its disk can be unmounted, and blocks while a share hangs.
#[derive(Clone)]
pub(crate) struct HostPath {
    /// `/proc/PID/root`, or `/` for this process.
    root: PathBuf,
    path: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FoundPath {
    File,
    EmptyDirectory,
    WithFiles { is_shared: bool },
}

impl HostPath {
    pub(crate) fn new(root: PathBuf, path: &str) -> Self {
        Self { root, path: path.into() }
    }

    pub(crate) fn of_engine(docker: &DockerClient, path: &str) -> Result<Self, DockerError> {
        Ok(Self::new(docker.engine_path(Path::new("/"))?, path))
    }

    /// Runs one of the methods below on a thread that may block.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> io::Result<T> {
        let path = self.clone();
        Ok(spawn_blocking(move || look(&path)).await?)
    }

    /// `None` if this daemon cannot tell.
    pub(crate) fn exists(&self) -> Option<bool> {
        match open_in(&File::open(&self.root).ok()?, &self.path) {
            Ok(_) => Some(true),
            Err(Errno::NOENT) => Some(false),
            Err(_) => None,
        }
    }

    /// `None` if the path is missing, or this daemon cannot tell.
    pub(super) fn look(&self) -> Option<FoundPath> {
        let opened = self.open().ok()?;
        let metadata = opened.metadata().ok()?;
        if !metadata.is_dir() {
            return Some(FoundPath::File);
        }
        if is_empty(&opened) == Ok(true) {
            return Some(FoundPath::EmptyDirectory);
        }
        // The subvolumes of btrfs have devices that are not in the table.
        let kind = file_system_type(self.root.parent().unwrap_or(Path::new("/proc/self")), metadata.dev());
        Some(FoundPath::WithFiles { is_shared: kind.is_some_and(|kind| is_shared_file_system(&kind)) })
    }

    fn look_for_files(&self) -> FoundSource {
        if self.exists() == Some(false) {
            return FoundSource::Missing;
        }
        match self.open().and_then(|opened| has_only_directories(&opened)) {
            Ok(true) => FoundSource::WithoutFiles,
            Ok(false) | Err(_) => FoundSource::WithFiles,
        }
    }

    /// `None` if the directory cannot be compared with copies.
    pub(crate) fn outline(&self) -> io::Result<Option<Outline>> {
        Outline::of(&self.open()?, may_differ_in_copies)
    }

    pub(crate) fn fingerprint(&self, outline: Outline) -> io::Result<Option<u64>> {
        outline.fingerprint(&self.open()?, may_differ_in_copies)
    }

    fn open(&self) -> io::Result<File> {
        Ok(open_in(&File::open(&self.root)?, &self.path)?.into())
    }
}

pub(super) fn is_empty(directory: &File) -> Result<bool, Errno> {
    let entries = Dir::new(openat(directory, ".", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?)?;
    for entry in entries {
        if !matches!(entry?.file_name().to_bytes(), b"." | b"..") {
            return Ok(false);
        }
    }
    Ok(true)
}

fn has_only_directories(opened: &File) -> io::Result<bool> {
    /// An engine creates only the few directories that mounts name.
    const MAX_DIRECTORIES: usize = 256;
    let mut pending = vec![PathBuf::from(format!("/proc/self/fd/{}", opened.as_raw_fd()))];
    let mut count = 0;
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            count += 1;
            if count > MAX_DIRECTORIES || !entry.file_type()?.is_dir() {
                return Ok(false);
            }
            pending.push(entry.path());
        }
    }
    Ok(true)
}

fn open_in(root: &File, path: &str) -> Result<OwnedFd, Errno> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    // An absolute link must not lead into this daemon's mount namespace, which hides some directories.
    match openat2(root, path, flags, Mode::empty(), ResolveFlags::IN_ROOT) {
        // Kernels before 5.6, and sandboxes that filter the call.
        Err(Errno::NOSYS | Errno::PERM) => openat(root, format!("./{path}"), flags, Mode::empty()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absolute_link_is_followed_inside_the_root() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("only-here")).unwrap();
        std::os::unix::fs::symlink("/only-here", root.path().join("link")).unwrap();
        assert_eq!(
            ["/link", "/etc"].map(|path| HostPath::new(root.path().into(), path).exists()),
            [Some(true), Some(false)]
        );
    }

    #[test]
    fn directories_that_an_engine_may_have_created_count_as_no_files() {
        use FoundSource::{Missing, WithFiles, WithoutFiles};
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("srv/conf/sites")).unwrap();
        fs::write(root.path().join("srv/file"), "").unwrap();
        let found = ["/none", "/srv/conf", "/srv/file", "/"]
            .map(|path| HostPath::new(root.path().into(), path).look_for_files());
        assert_eq!(found, [Missing, WithoutFiles, WithFiles, WithFiles]);
    }

    #[test]
    fn path_is_told_apart_by_what_it_holds() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("srv/empty")).unwrap();
        fs::write(root.path().join("srv/file"), "").unwrap();
        let found = ["/none", "/srv/file", "/srv/empty", "/srv"]
            .map(|path| HostPath::new(root.path().into(), path).look());
        let local = FoundPath::WithFiles { is_shared: false };
        assert_eq!(found, [None, Some(FoundPath::File), Some(FoundPath::EmptyDirectory), Some(local)]);
    }
}
