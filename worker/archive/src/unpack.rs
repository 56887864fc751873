//! Writes an archive into a directory that nothing else uses.

use crate::checksum::Checksum;
use crate::contents::Contents;
use crate::decode::Decoder;
use crate::entry::{Attributes, Entry, Kind, invalid, with_path};
use crate::foreign::ForeignMetadata;
use crate::owners::{MapId, translate};
use crate::walk::open_directory;
use crate::xattrs;
use rustix::fs::{
    Advice, AtFlags, FileType, Gid, Mode, OFlags, Timestamps, Uid, chmodat, chownat, fadvise, linkat,
    makedev, mkdirat, mknodat, openat, statat, symlinkat, unlinkat, utimensat,
};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io::{self, BufRead, ErrorKind};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// The disk starts on each part of this size at once, so that little is left for the final sync.
const WRITEBACK_BYTES: u64 = 4 << 20;

/// Returns what the archive contains, for [`verify`](crate::verify). Does not sync. After an error, the directory has a part of the archive.
pub fn unpack(input: impl BufRead, root: &File, map: MapId<'_>) -> io::Result<(Contents, ForeignMetadata)> {
    // All new files would inherit them.
    xattrs::remove_acls(root)?;
    let (parent, mut contents) = ((PathBuf::new(), root.try_clone()?), Contents::default());
    let mut unpacker = Unpacker { decoder: Decoder::new(input)?, root, parent, directories: BTreeMap::new() };
    while let Some((mut entry, extents)) = unpacker.decoder.next_entry()? {
        let created = translate(&mut entry.attributes, map).and_then(|()| unpacker.create(&entry, &extents));
        contents.add(&entry.path, &entry.kind, created.map_err(|e| with_path(&entry.path, e))?);
        if matches!(entry.kind, Kind::Directory) {
            unpacker.directories.insert(entry.path, entry.attributes);
        }
    }
    // tar writes such an archive when it fails. That of an empty directory has an entry for the root.
    if contents.is_empty() {
        return Err(invalid("the archive has no entries; check the command that created it"));
    }
    let mut foreign = unpacker.decoder.foreign;
    for (path, attributes) in &unpacker.directories {
        let set = |directory: File| {
            set_attributes(&directory, OsStr::new("."), &Kind::Directory, attributes, &mut foreign)
        };
        make_directories(root, path).and_then(set).map_err(|e| with_path(path, e))?;
    }
    Ok((contents, foreign))
}

struct Unpacker<'a, R> {
    decoder: Decoder<R>,
    root: &'a File,
    /// The directory of the last entry. No entry can replace a directory, so it stays valid.
    parent: (PathBuf, File),
    /// They get their attributes last, because new files change a directory's time and inherit its ACL.
    directories: BTreeMap<PathBuf, Attributes>,
}

impl<R: BufRead> Unpacker<'_, R> {
    /// Returns the checksum of the entry's data.
    fn create(
        &mut self,
        Entry { path, kind, attributes }: &Entry,
        extents: &[Range<u64>],
    ) -> io::Result<Checksum> {
        let (directory, name) = split(path);
        if self.parent.0 != directory {
            self.parent = (directory.to_owned(), make_directories(self.root, directory)?);
        }
        let (parent, private) = (&self.parent.1, Mode::RUSR | Mode::WUSR);
        let mut data = Checksum::default();
        match kind {
            Kind::Directory => {
                make_directories(parent, Path::new(name))?;
                return Ok(data);
            }
            // GNU tar writes this for a file that was named twice.
            Kind::HardLink(target) if target == path => return Ok(data),
            Kind::HardLink(target) => {
                let (directory, existing) = split(target);
                let directory = make_directories(self.root, directory)?;
                replace(parent, name, || linkat(&directory, existing, parent, name, AtFlags::empty()))?;
                return Ok(data);
            }
            Kind::File { size } => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let file = File::from(replace(parent, name, || openat(parent, name, flags, private))?);
                data = write_file(&mut self.decoder, &file, extents, *size)?;
            }
            Kind::Symlink(_) | Kind::Fifo | Kind::Device { .. } => create_special(parent, name, kind)?,
        }
        set_attributes(parent, name, kind, attributes, &mut self.decoder.foreign)?;
        Ok(data)
    }
}

/// Creates a file that has no data.
pub fn create_special(parent: &File, name: &OsStr, kind: &Kind) -> io::Result<()> {
    let private = Mode::RUSR | Mode::WUSR;
    match kind {
        Kind::File { .. } | Kind::Directory | Kind::HardLink(_) => return Err(ErrorKind::InvalidInput.into()),
        Kind::Symlink(target) => replace(parent, name, || symlinkat(target, parent, name))?,
        Kind::Fifo => replace(parent, name, || mknodat(parent, name, FileType::Fifo, private, 0))?,
        Kind::Device { is_block, major, minor } => {
            let file_type = if *is_block { FileType::BlockDevice } else { FileType::CharacterDevice };
            let device = makedev(*major, *minor);
            replace(parent, name, || mknodat(parent, name, file_type, private, device)).map_err(
                |e| match e.kind() {
                    ErrorKind::PermissionDenied => {
                        invalid("this is a device file, which swarmd is not permitted to create; delete it from the source")
                    }
                    _ => e,
                },
            )?;
        }
    }
    Ok(())
}

pub fn split(path: &Path) -> (&Path, &OsStr) {
    (path.parent().unwrap_or(Path::new("")), path.file_name().unwrap_or(OsStr::new(".")))
}

/// Opens a directory below `base`. An archive need not list the directories of its files, so missing ones are created for the owner of
/// `base`.
fn make_directories(base: &File, path: &Path) -> io::Result<File> {
    path.iter().try_fold(base.try_clone()?, |parent, name| match open_directory(&parent, name) {
        Err(e) if e.kind() == ErrorKind::NotFound => {
            mkdirat(&parent, name, Mode::RWXU)?;
            let (directory, owner) = (open_directory(&parent, name)?, base.metadata()?);
            fchown(&directory, Some(owner.uid()), Some(owner.gid()))?;
            directory.set_permissions(Permissions::from_mode(0o755))?;
            Ok(directory)
        }
        Err(e) if e.kind() == ErrorKind::NotADirectory => {
            Err(invalid(format!("the path leads through {name:?}, which is a link or a file")))
        }
        opened => opened,
    })
}

/// A later entry replaces an earlier one with the same path.
fn replace<T>(parent: &File, name: &OsStr, create: impl Fn() -> Result<T, Errno>) -> io::Result<T> {
    Ok(match create() {
        Err(Errno::EXIST) => unlinkat(parent, name, AtFlags::empty()).and_then(|()| create())?,
        created => created?,
    })
}

fn write_file(
    decoder: &mut Decoder<impl BufRead>,
    file: &File,
    extents: &[Range<u64>],
    size: u64,
) -> io::Result<Checksum> {
    let (mut written_back, mut end, mut data) = (0, 0, Checksum::default());
    decoder.read_data(extents, |piece, offset| {
        file.write_all_at(piece, offset)?;
        data.add_hole(offset - end);
        data.add_data(piece);
        end = offset + piece.len() as u64;
        let complete = end - end % WRITEBACK_BYTES;
        if let Some(length) = NonZeroU64::new(complete - written_back) {
            // Only a hint. Linux starts to write dirty pages, and keeps them cached.
            let _ = fadvise(file, written_back, Some(length), Advice::DontNeed);
            written_back = complete;
        }
        Ok(())
    })?;
    if end < size {
        file.set_len(size)?;
        data.add_hole(size - end);
    }
    Ok(data)
}

/// The owner comes first, because changing it clears setuid bits and capabilities.
pub fn set_attributes(
    parent: &File,
    name: &OsStr,
    kind: &Kind,
    attributes: &Attributes,
    foreign: &mut ForeignMetadata,
) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(attributes.uid), Gid::from_raw(attributes.gid));
    chownat(parent, name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?;
    xattrs::write(parent, name, &attributes.xattrs, foreign)?;
    if !matches!(kind, Kind::Symlink(_)) {
        set_mode(parent, name, Mode::from_raw_mode(attributes.mode))?;
    }
    let times = Timestamps { last_access: attributes.modified, last_modification: attributes.modified };
    Ok(utimensat(parent, name, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

/// A sandbox may reject setuid and setgid bits, and without `CAP_FSETID` the kernel silently drops the latter.
fn set_mode(parent: &File, name: &OsStr, mode: Mode) -> io::Result<()> {
    let changed = chmodat(parent, name, mode, AtFlags::empty());
    if mode.intersects(Mode::SUID | Mode::SGID)
        && matches!(changed, Ok(()) | Err(Errno::PERM))
        && Mode::from_raw_mode(statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode) != mode
    {
        return Err(invalid(
            "swarmd is not permitted to set setuid and setgid bits; install its current systemd unit",
        ));
    }
    Ok(changed?)
}
