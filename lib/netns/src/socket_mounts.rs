//! Mounts a new socket file wherever its removed predecessor is still mounted.
//!
//! A bind mount refers to a file, not to a path, and a socket can only be bound to a new file. So a container that mounts a socket loses
//! it when the daemon binds it again. The kernel still lists the removed file's path in the container's mount table. That identifies these
//! mounts without stored state and without an engine. The new mount grants nothing, because the file's owner and mode still apply.

use crate::NsError;
use crate::detached_mount::DetachedMount;
use crate::fd_info::FdInfo;
use crate::host_mounts::enter;
use crate::mount_table::{MountEntry, read_mounts};
use crate::thread::on_thread;
use nix::fcntl::{OFlag, open, openat};
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::Mode;
use nix::unistd::fchdir;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// An attempt to replace the mount of a removed socket.
#[derive(Debug)]
pub struct Remount {
    /// A process that sees the mount.
    pub pid: i32,
    /// The mount point, as that process sees it.
    pub target: PathBuf,
    pub result: Result<(), NsError>,
}

/// Replaces the outdated mounts of these sockets in the mount namespaces of all processes. Skips a path at which there is no socket. Blocks,
/// and reads a mount table for each container.
pub fn remount_sockets(paths: &[PathBuf]) -> Result<Vec<Remount>, NsError> {
    // A second caller could unmount what the first has just mounted.
    static RUNNING: Mutex<()> = Mutex::new(());
    let _running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    let mut sockets = Vec::new();
    for path in paths.iter().filter(|path| fs::metadata(path).is_ok_and(|file| file.file_type().is_socket()))
    {
        let failed = |e| NsError::system(format!("find the file system of {}", path.display()), e);
        sockets.push(Socket::open(path).map_err(failed)?);
    }
    let mut remounts = Vec::new();
    for (pid, process) in distinct_views().map_err(|e| NsError::system("list the processes", e))? {
        // The process may have exited.
        for mount in read_mounts(&process).unwrap_or_default() {
            if let Some(socket) = sockets.iter().find(|socket| socket.replaces(&mount)) {
                let result = replace(&process, &mount, socket);
                remounts.push(Remount { pid, target: mount.target, result });
            }
        }
    }
    Ok(remounts)
}

struct Socket {
    file: File,
    /// How a mount table shows a removed file that had this socket's path.
    device: String,
    removed_source: String,
}

impl Socket {
    fn open(path: &Path) -> io::Result<Self> {
        let path = path.canonicalize()?;
        let file = File::from(open(&path, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?);
        let id = mount_id(&file)?;
        let mount = read_mounts(Path::new("/proc/thread-self"))?.into_iter().find(|mount| mount.id == id);
        let mount = mount.ok_or(io::ErrorKind::NotFound)?;
        let source =
            Path::new(&mount.source).join(path.strip_prefix(&mount.target).map_err(io::Error::other)?);
        Ok(Self { file, device: mount.device, removed_source: format!("{}//deleted", source.display()) })
    }

    fn replaces(&self, mount: &MountEntry) -> bool {
        mount.device == self.device && mount.source == self.removed_source
    }
}

/// The pid and `/proc` directory of one process for each mount namespace and root directory. A mount table lists only what is below the root.
fn distinct_views() -> io::Result<Vec<(i32, PathBuf)>> {
    let mut seen = BTreeSet::new();
    let views = fs::read_dir("/proc")?.flatten().filter_map(|entry| {
        let (pid, process) = (entry.file_name().to_str()?.parse::<i32>().ok()?, entry.path());
        let view = (fs::read_link(process.join("ns/mnt")).ok()?, fs::read_link(process.join("root")).ok()?);
        seen.insert(view).then_some((pid, process))
    });
    Ok(views.collect())
}

/// The kernel mounts nothing on a removed file, so the old mount goes first. All other steps that can fail come before that.
fn replace(process: &Path, old: &MountEntry, socket: &Socket) -> Result<(), NsError> {
    let (directory, name) =
        open_mount_point(process, old).map_err(|e| NsError::system("replace the mount", e))?;
    let new = DetachedMount::bind(socket.file.as_fd(), old.is_read_only)
        .map_err(|e| NsError::system("make a bind mount", e))?;
    let namespace =
        File::open(process.join("ns/mnt")).map_err(|e| NsError::system("open the mount namespace", e))?;
    on_thread(|| {
        let entered = enter(&namespace).and_then(|()| fchdir(&directory));
        entered.map_err(|e| NsError::system("enter the mount namespace", e))?;
        umount2(name, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)
            .map_err(|e| NsError::system("unmount the old socket", e))?;
        new.attach(directory.as_fd(), name).map_err(|e| NsError::system("mount the new socket", e))
    })?
}

/// Returns the mount point's directory and name, after checking that this mount is there. A container controls its files, so no symlink is
/// followed. `openat2` would be shorter, but systemd's `RestrictSUIDSGID=` forbids it.
fn open_mount_point<'m>(process: &Path, mount: &'m MountEntry) -> io::Result<(OwnedFd, &'m OsStr)> {
    let flags = OFlag::O_PATH | OFlag::O_CLOEXEC;
    let (parent, name) =
        mount.target.parent().zip(mount.target.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    let mut directory = open(&process.join("root"), flags, Mode::empty())?;
    for step in parent.iter().filter(|step| *step != "/") {
        directory = openat(&directory, step, flags | OFlag::O_NOFOLLOW | OFlag::O_DIRECTORY, Mode::empty())?;
    }
    let file = File::from(openat(&directory, name, flags | OFlag::O_NOFOLLOW, Mode::empty())?);
    if mount_id(&file)? != mount.id {
        return Err(io::Error::other("another mount covers it"));
    }
    if file.metadata()?.is_dir() {
        return Err(io::Error::other(
            "it is a directory, because the socket did not exist when it was mounted",
        ));
    }
    Ok((directory, name))
}

fn mount_id(file: &File) -> io::Result<u64> {
    let id = FdInfo::read(file.as_fd())?.field("mnt_id").and_then(|id| id.parse().ok());
    id.ok_or_else(|| io::ErrorKind::InvalidData.into())
}
