//! Makes a bind mount in one mount namespace and attaches it in another. `mount(2)` cannot cross namespaces.
#![allow(unsafe_code, reason = "open_tree(2), mount_setattr(2) and move_mount(2) have no safe wrappers")]

use nix::NixPath;
use nix::errno::Errno;
use nix::libc;
use std::ffi::OsStr;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

/// A bind mount without a mount point. Dropping it unmounts it.
pub(crate) struct DetachedMount(OwnedFd);

impl DetachedMount {
    /// `file` must be open in this thread's mount namespace.
    pub(crate) fn bind(file: BorrowedFd<'_>, is_read_only: bool) -> Result<Self, Errno> {
        let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | libc::AT_EMPTY_PATH.cast_unsigned();
        // SAFETY: the descriptor is open, and the path is a C string.
        let opened = unsafe { libc::syscall(libc::SYS_open_tree, file.as_raw_fd(), c"".as_ptr(), flags) };
        let number = Errno::result(opened)? as RawFd;
        // SAFETY: the kernel has just handed out this descriptor and nothing else owns it.
        let mount = Self(unsafe { OwnedFd::from_raw_fd(number) });
        mount.set_attributes(is_read_only)?;
        Ok(mount)
    }

    /// A copy of a shared mount is shared too, and a container could mount over the host's file through it. So it is made private.
    fn set_attributes(&self, is_read_only: bool) -> Result<(), Errno> {
        let attr_set = if is_read_only { libc::MOUNT_ATTR_RDONLY } else { 0 };
        // SAFETY: the struct contains only integers, and zero means "unchanged" for each.
        let mut attributes: libc::mount_attr = unsafe { std::mem::zeroed() };
        (attributes.attr_set, attributes.propagation) = (attr_set, libc::MS_PRIVATE);
        let (fd, size) = (self.0.as_raw_fd(), size_of_val(&attributes));
        // SAFETY: the descriptor is open, the path is a C string, and the kernel reads `size` bytes of `attributes`.
        let set = unsafe {
            libc::syscall(
                libc::SYS_mount_setattr,
                fd,
                c"".as_ptr(),
                libc::AT_EMPTY_PATH,
                &raw const attributes,
                size,
            )
        };
        Errno::result(set).map(drop)
    }

    /// Mounts it on `name` in `directory`, which must belong to this thread's mount namespace. Does not follow a symlink.
    pub(crate) fn attach(self, directory: BorrowedFd<'_>, name: &OsStr) -> Result<(), Errno> {
        let (from, to, flags) = (self.0.as_raw_fd(), directory.as_raw_fd(), libc::MOVE_MOUNT_F_EMPTY_PATH);
        let moved = name.with_nix_path(|name| {
            // SAFETY: both descriptors are open, and both paths are C strings.
            unsafe { libc::syscall(libc::SYS_move_mount, from, c"".as_ptr(), to, name.as_ptr(), flags) }
        })?;
        Errno::result(moved).map(drop)
    }
}
