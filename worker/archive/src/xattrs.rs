//! Reads and writes extended attributes, which include ACLs and capabilities.

use crate::entry::Xattrs;
use crate::foreign::ForeignMetadata;
use rustix::fs::{
    XattrFlags, flistxattr_query, fremovexattr, lgetxattr, lgetxattr_query, llistxattr, llistxattr_query,
    lsetxattr,
};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

pub const ACLS: [&str; 2] = ["system.posix_acl_access", "system.posix_acl_default"];
/// Each host's kernel or engine sets these by its own policy. XFS shows ACLs a second time under the last two names.
const HOST_SPECIFIC: [&str; 5] =
    ["security.selinux", "security.ima", "security.evm", "trusted.SGI_ACL_FILE", "trusted.SGI_ACL_DEFAULT"];

const LINUX_NAMESPACES: [&str; 4] = ["user.", "trusted.", "security.", "system."];

fn is_copied(name: &OsStr) -> bool {
    !name.is_empty() && !HOST_SPECIFIC.iter().any(|specific| name == *specific)
}

/// Links and special files cannot be opened, and before Linux 6.13 no call for attributes takes a directory.
pub fn path_in(parent: &File, name: &OsStr) -> PathBuf {
    Path::new(&format!("/proc/self/fd/{}", parent.as_raw_fd())).join(name)
}

/// `opened`: the file itself, if it is open. Most files have no attributes, and this finds that out faster.
pub fn read(parent: &File, name: &OsStr, opened: Option<&File>) -> io::Result<Xattrs> {
    if opened.is_some_and(|file| flistxattr_query(file) == Ok(0)) {
        return Ok(Xattrs::new());
    }
    let path = path_in(parent, name);
    let names = match llistxattr_query(&path) {
        Ok(0) | Err(Errno::NOTSUP) => return Ok(Xattrs::new()),
        size => read_sized(size?, |buffer| llistxattr(&path, buffer))?,
    };
    let names = names.split(|byte| *byte == 0).map(OsStr::from_bytes).filter(|name| is_copied(name));
    let value =
        |name: &OsStr| read_sized(lgetxattr_query(&path, name)?, |buffer| lgetxattr(&path, name, buffer));
    names.map(|name| Ok((name.to_owned(), value(name)?))).collect()
}

fn read_sized(size: usize, call: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> Result<Vec<u8>, Errno> {
    let mut buffer = vec![0; size];
    let length = call(&mut buffer)?;
    buffer.truncate(length);
    Ok(buffer)
}

/// Skips the attributes of other operating systems. It tries them first, because a file system may have a namespace of its own.
pub fn write(parent: &File, name: &OsStr, xattrs: &Xattrs, foreign: &mut ForeignMetadata) -> io::Result<()> {
    for (key, value) in xattrs.iter().filter(|(key, _)| is_copied(key)) {
        let is_native = LINUX_NAMESPACES.iter().any(|prefix| key.as_bytes().starts_with(prefix.as_bytes()));
        match lsetxattr(path_in(parent, name), key.as_os_str(), value, XattrFlags::empty()) {
            Ok(()) => {}
            // The kernel checks the size first, which a resource fork can exceed.
            Err(Errno::NOTSUP | Errno::TOOBIG) if !is_native => foreign.note_skipped(key.as_bytes()),
            Err(e) => {
                return Err(io::Error::new(
                    e.kind(),
                    format!("cannot set the extended attribute {key:?}: {e}"),
                ));
            }
        }
    }
    Ok(())
}

pub fn remove_acls(directory: &File) -> io::Result<()> {
    ACLS.into_iter().try_for_each(|name| match fremovexattr(directory, name) {
        Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
        Err(e) => Err(e.into()),
    })
}
