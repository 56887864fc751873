//! One unpacked archive of project files, on a tmpfs of its own. All functions block.
//!
//! Like configs, the files never reach the disk. The run directory's own file system will not do: it is small, and often `noexec`.
//! A separate one also bounds a crafted archive, and a container that is still stopping keeps its files after the unmount.

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_NOW, utimensat};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_archive::{IdKind, unpack};
use swarm_images::project_files::{MAX_ARCHIVE_BYTES, MAX_ENTRIES, ROOT, open};
use swarm_images::sha256;
use swarm_netns::with_host_mounts;
use swarm_services::{FileAccess, ProjectFiles};

/// Small files take whole pages.
const MAX_BYTES: u64 = 4 * MAX_ARCHIVE_BYTES;
const MAX_INODES: usize = 2 * MAX_ENTRIES;
const PRIVATE: u32 = 0o700;
/// The archive gets a directory of its own, so that it cannot forge the marker.
const UNPACKED: &str = "unpacked";

pub(super) struct Tree {
    mount_point: PathBuf,
    key: [u8; 32],
    access: Arc<FileAccess>,
}

/// It includes the key, so that a task without the key cannot get another task's copy.
pub(super) fn name(files: &ProjectFiles) -> String {
    sha256(&[files.image.config().0, files.key.0].concat()).hex()
}

impl Tree {
    pub(super) fn new(directory: &Path, files: &ProjectFiles, access: Arc<FileAccess>) -> Self {
        Self { mount_point: directory.join(name(files)), key: files.key.0, access }
    }

    /// The path that the engine mounts into containers.
    pub(super) fn source(&self) -> PathBuf {
        self.mount_point.join(UNPACKED).join(ROOT)
    }

    /// The files have to be unpacked again if the engine restarts with other IDs.
    fn marker(&self) -> PathBuf {
        self.mount_point.join(format!("complete-{}", self.access.uids.on_host(0).unwrap_or_default()))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.marker().exists()
    }

    pub(super) fn install(&self, mut layer: Vec<u8>) -> io::Result<()> {
        let archive = open(&mut layer, &self.key).map_err(io::Error::other)?;
        with_host_mounts(|| self.replace(archive)).map_err(io::Error::other)?
    }

    fn replace(&self, archive: &[u8]) -> io::Result<()> {
        remove(&self.mount_point)?;
        DirBuilder::new().recursive(true).mode(PRIVATE).create(&self.mount_point)?;
        let options = format!("size={MAX_BYTES},nr_inodes={MAX_INODES},mode={PRIVATE:o}");
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("swarmd-files"), &self.mount_point, Some("tmpfs"), flags, Some(options.as_str()))?;
        let result = self.fill(archive);
        if result.is_err() {
            remove(&self.mount_point)?;
        }
        result
    }

    fn fill(&self, archive: &[u8]) -> io::Result<()> {
        let unpacked = self.mount_point.join(UNPACKED);
        fs::create_dir(&unpacked)?;
        unpack(archive, &File::open(unpacked)?, &|kind, id| self.id_on_host(kind, id))?;
        // The engine would follow a link on the host, and give the container whatever it names.
        let root = self.source().symlink_metadata()?;
        if !root.is_file() && !root.is_dir() {
            return Err(io::Error::other("the archive holds neither a file nor a directory"));
        }
        touch_all(self.source())?;
        fs::write(self.marker(), "")
    }

    fn id_on_host(&self, kind: IdKind, id: u32) -> Option<u32> {
        match kind {
            IdKind::User => self.access.uids.on_host(id),
            IdKind::Group => self.access.gids.on_host(id),
        }
    }
}

/// The archive has no times. With a constant one, a web server would tell browsers that a changed file is unmodified.
fn touch_all(root: PathBuf) -> io::Result<()> {
    let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
    let times = Timestamps { last_access: now, last_modification: now };
    let mut pending = vec![root];
    while let Some(path) = pending.pop() {
        utimensat(CWD, &path, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        if path.symlink_metadata()?.is_dir() {
            for entry in fs::read_dir(path)? {
                pending.push(entry?.path());
            }
        }
    }
    Ok(())
}

/// `kept` are results of [`name`]. Errors are only logged.
pub(crate) fn remove_except(directory: &Path, kept: &BTreeSet<String>) {
    for tree in fs::read_dir(directory).into_iter().flatten().flatten() {
        if tree.file_name().to_str().is_some_and(|name| kept.contains(name)) {
            continue;
        }
        let path = tree.path();
        if let Err(e) = with_host_mounts(|| remove(&path)).unwrap_or_else(|e| Err(io::Error::other(e))) {
            tracing::warn!("cannot remove {}: {e}", path.display());
        }
    }
}

fn remove(mount_point: &Path) -> io::Result<()> {
    match umount2(mount_point, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
        Ok(()) | Err(Errno::EINVAL) => fs::remove_dir_all(mount_point),
        Err(Errno::ENOENT) => Ok(()),
        Err(e) => Err(e.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use std::os::unix::fs::{MetadataExt, PermissionsExt};
    use swarm_images::project_files::pack;

    fn fill_from(source: &Path, mount_point: &Path) -> (Tree, io::Result<()>) {
        let access = Arc::new(FileAccess::of_engine(&[], "", |_| String::new()).unwrap());
        let tree = Tree { mount_point: mount_point.to_owned(), key: [0; 32], access };
        let result = tree.fill(&pack(source, &BTreeMap::new()).unwrap().archive);
        (tree, result)
    }

    #[test]
    fn archive_that_is_a_link_to_the_host_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(dir.path(), dir.path().join("link")).unwrap();
        let (tree, result) = fill_from(&dir.path().join("link"), dir.path());
        assert!(result.unwrap_err().to_string().contains("neither a file nor a directory"));
        assert!(!tree.is_complete());
    }

    #[test]
    fn private_file_keeps_its_owner_and_all_get_the_current_time() {
        let [project, node] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for (name, mode) in [("private", 0o600), ("public", 0o644)] {
            let file = File::create(project.path().join(name)).unwrap();
            file.set_permissions(fs::Permissions::from_mode(mode)).unwrap();
            std::os::unix::fs::fchown(file, Some(1000), None).unwrap();
        }
        let (tree, result) = fill_from(project.path(), node.path());
        result.unwrap();
        let [private, public] =
            ["private", "public"].map(|name| tree.source().join(name).metadata().unwrap());
        assert_eq!([private.uid(), public.uid()], [1000, 0]);
        assert!(public.mtime() >= project.path().metadata().unwrap().mtime() && tree.is_complete());
    }
}
