//! The directory with a local volume's files. All functions block.

use rustix::fs::{Dir, Mode, OFlags, RenameFlags, openat, renameat, renameat_with};
use rustix::io::Errno;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::Path;

/// Stays usable if the engine stops.
pub(super) struct VolumeDirectory {
    pub(super) data: File,
    pub(super) parent: File,
    name: OsString,
}

impl VolumeDirectory {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::NotFound)?;
        let parent = File::open(parent)?;
        Ok(Self { data: open_in(&parent, Path::new(name))?, parent, name: name.to_owned() })
    }

    pub(super) fn is_empty(&self) -> io::Result<bool> {
        for entry in Dir::read_from(&self.data)? {
            if !matches!(entry?.file_name().to_bytes(), b"." | b"..") {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn below(&self, name: &str) -> io::Result<Self> {
        Ok(Self {
            data: open_in(&self.data, Path::new(name))?,
            parent: self.data.try_clone()?,
            name: name.into(),
        })
    }

    /// Tries it with two directories beside this one, which stay.
    pub(super) fn can_exchange(&self) -> io::Result<bool> {
        for name in [".a", ".b"] {
            swarm_archive::ensure_directory(&self.parent, name.as_ref())?;
        }
        Ok(renameat_with(&self.parent, ".a", &self.parent, ".b", RenameFlags::EXCHANGE).is_ok())
    }

    /// Takes the place of `target` atomically and durably. Without `replace`, the kernel does that only if `target` is empty.
    pub(super) fn install(&self, target: &Self, replace: bool) -> io::Result<()> {
        let (from, to) = (self.name.as_os_str(), target.name.as_os_str());
        match renameat_with(
            &self.parent,
            from,
            &target.parent,
            to,
            if replace { RenameFlags::EXCHANGE } else { RenameFlags::empty() },
        ) {
            // Some file systems cannot exchange, but all can replace an empty directory.
            Err(Errno::INVAL) => renameat(&self.parent, from, &target.parent, to)?,
            renamed => renamed?,
        }
        target.parent.sync_all()?;
        self.parent.sync_all()?;
        // The engine does not sync a volume that it has just created.
        open_in(&target.parent, Path::new(".."))?.sync_all()
    }
}

fn open_in(parent: &File, name: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(parent, name, flags, Mode::empty())?.into())
}
