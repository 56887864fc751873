//! Names network namespaces by bind mounts on empty files.

use crate::NsError;
use crate::host_mounts::in_host_mounts;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::fs::OpenOptions;
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Mounts `source` at `path` and creates the file for it. An existing file or mount there is covered. The file
/// is only opened if it is new, because the kernel refuses to open a mounted namespace for writing.
pub(crate) fn bind_file(source: &str, path: &Path) -> Result<(), NsError> {
    let action = || format!("mount a network namespace at {}", path.display());
    let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    if let Err(e) = created {
        if e.kind() != ErrorKind::AlreadyExists {
            return Err(NsError::system(action(), e));
        }
        if path.is_symlink() {
            return Err(NsError::system(action(), std::io::Error::from(ErrorKind::InvalidInput)));
        }
    }
    let bound = mount(Some(source), path, None::<&str>, MsFlags::MS_BIND, None::<&str>);
    bound.map_err(|e| NsError::system(action(), e))
}

/// Unmounts everything at `path` and removes the file. Succeeds if it does not exist. The namespace ends when
/// no process, socket or other name uses it.
pub fn remove(path: &Path) -> Result<(), NsError> {
    in_host_mounts(|| remove_here(path))
}

fn remove_here(path: &Path) -> Result<(), NsError> {
    const MAX_LAYERS: usize = 16;
    for _ in 0..MAX_LAYERS {
        match umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
            Ok(()) => {}
            Err(Errno::EINVAL | Errno::ENOENT) => break,
            Err(e) => return Err(NsError::system(format!("unmount {}", path.display()), e)),
        }
    }
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(NsError::system(format!("remove {}", path.display()), e))
        }
        _ => Ok(()),
    }
}
