//! Visits the files below a directory in a fixed order: a directory, and then its contents sorted by name.

use crate::entry::{Attributes, MAX_PATH_BYTES, invalid, with_path};
use crate::xattrs;
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Statx, StatxFlags, Timespec, openat, statx};
use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

pub struct Found<'a> {
    pub parent: &'a File,
    pub name: &'a OsStr,
    /// From the root, whose own path is empty.
    pub path: &'a Path,
    pub stat: Statx,
}

/// The numbers of a device and an inode.
pub type FileId = (u32, u32, u64);

impl Found<'_> {
    pub fn file_type(&self) -> FileType {
        FileType::from_raw_mode(self.stat.stx_mode.into())
    }

    /// `None` unless the file has several names.
    pub fn link_id(&self) -> Option<FileId> {
        let is_linked = self.stat.stx_nlink > 1 && self.file_type() != FileType::Directory;
        is_linked.then_some((self.stat.stx_dev_major, self.stat.stx_dev_minor, self.stat.stx_ino))
    }

    /// `opened`: the file itself, if it is open.
    pub fn attributes(&self, opened: Option<&File>) -> io::Result<Attributes> {
        let stat = &self.stat;
        Ok(Attributes {
            mode: u32::from(stat.stx_mode) & 0o7777,
            uid: stat.stx_uid,
            gid: stat.stx_gid,
            modified: Timespec { tv_sec: stat.stx_mtime.tv_sec, tv_nsec: stat.stx_mtime.tv_nsec.into() },
            xattrs: xattrs::read(self.parent, self.name, opened)?,
        })
    }

    pub fn allocated_bytes(&self) -> u64 {
        self.stat.stx_blocks.saturating_mul(512)
    }
}

struct Level {
    directory: File,
    path: PathBuf,
    /// In descending order.
    remaining: Vec<OsString>,
}

pub fn open_directory(parent: &File, name: &OsStr) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(parent, name, flags, Mode::empty())?.into())
}

/// Whether to visit the contents of a directory.
#[derive(PartialEq, Eq)]
pub enum Next {
    Enter,
    Skip,
}

/// Skips the files that are removed in the meantime. That changes their directory, so a caller can still notice it.
pub fn walk(root: &File, mut visit: impl FnMut(&Found<'_>) -> io::Result<()>) -> io::Result<()> {
    walk_some(root, |found| visit(found).map(|()| Next::Enter))
}

pub fn walk_some(root: &File, mut visit: impl FnMut(&Found<'_>) -> io::Result<Next>) -> io::Result<()> {
    let mut enter = |parent: &File, name: &OsStr, path: &Path| -> io::Result<Option<Level>> {
        if path.as_os_str().len() > MAX_PATH_BYTES {
            return Err(invalid("the path is too long"));
        }
        let stat = statx(parent, name, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::BASIC_STATS)?;
        let found = Found { parent, name, path, stat };
        if visit(&found)? == Next::Skip || found.file_type() != FileType::Directory {
            return Ok(None);
        }
        let directory = open_directory(parent, name)?;
        Ok(Some(Level { remaining: names_descending(&directory)?, directory, path: path.to_owned() }))
    };
    let mut levels = Vec::from_iter(enter(root, OsStr::new("."), Path::new(""))?);
    while let Some(level) = levels.last_mut() {
        let Some(name) = level.remaining.pop() else {
            levels.pop();
            continue;
        };
        let path = level.path.join(&name);
        match enter(&level.directory, &name, &path) {
            Ok(below) => levels.extend(below),
            Err(e) if e.kind() == ErrorKind::NotFound && is_gone(&level.directory, &name) => {}
            Err(e) => return Err(with_path(&path, e)),
        }
    }
    Ok(())
}

fn is_gone(parent: &File, name: &OsStr) -> bool {
    statx(parent, name, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::TYPE)
        .is_err_and(|e| e.kind() == ErrorKind::NotFound)
}

pub fn names_descending(directory: &File) -> io::Result<Vec<OsString>> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name != "." && name != ".." {
            names.push(name.to_owned());
        }
    }
    names.sort_unstable_by(|a, b| b.cmp(a));
    Ok(names)
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskUsage {
    pub bytes: u64,
    /// True if the deadline came before all files were counted.
    pub is_partial: bool,
}

/// The allocated space, as `du` counts it.
pub fn disk_usage(root: &File, deadline: Instant) -> io::Result<DiskUsage> {
    let (mut bytes, mut linked) = (0, HashSet::new());
    let walked = walk(root, |found| {
        if found.link_id().is_none_or(|id| linked.insert(id)) {
            bytes += found.allocated_bytes();
        }
        if Instant::now() < deadline { Ok(()) } else { Err(ErrorKind::TimedOut.into()) }
    });
    match walked {
        Err(e) if e.kind() != ErrorKind::TimedOut => Err(e),
        walked => Ok(DiskUsage { bytes, is_partial: walked.is_err() }),
    }
}
