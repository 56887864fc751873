//! Reads a directory tree into an archive and a checksum.

use crate::checksum::Checksum;
use crate::contents::Contents;
use crate::encode::headers;
use crate::entry::{BLOCK, Entry, Extents, Kind, MAX_EXTENTS, padding, stored_bytes};
use crate::owners::{MapId, translate};
use crate::version::TreeVersion;
use crate::walk::{FileId, Found, walk};
use rustix::fs::{FileType, Mode, OFlags, SeekFrom, openat, readlinkat, seek};
use rustix::io::Errno;
use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const CHUNK_BYTES: usize = 256 * 1024;

/// Selects how `pack` treats files that change while it reads them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Changes {
    /// The archive then lacks its end marker.
    Fail,
    /// A file that shrinks is padded with zeros.
    Tolerate,
}

/// Selects how `pack` stores the holes of sparse files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holes {
    /// BusyBox tar unpacks such files under a wrong name, and reports no error.
    Keep,
    FillWithZeros,
}

/// Takes a chunk of the archive. It may leave the buffer for reuse.
type Emit<'a> = &'a mut dyn FnMut(&mut Vec<u8>) -> io::Result<()>;

/// Passes the archive to `emit` in chunks. Sockets are left out: tar has no type for them, and they are useless without their server.
pub fn pack(
    root: &File,
    map: MapId<'_>,
    changes: Changes,
    holes: Holes,
    mut emit: impl FnMut(Vec<u8>) -> io::Result<()>,
) -> io::Result<Checksum> {
    let mut take = |chunk: &mut Vec<u8>| emit(std::mem::replace(chunk, vec![0; CHUNK_BYTES]));
    let mut packer = Packer::new(map, holes, &mut take);
    walk(root, |found| packer.add(found))?;
    if changes == Changes::Fail {
        packer.version.check_unchanged(root)?;
    }
    packer.write(&[0; 2 * BLOCK])?;
    packer.chunk.truncate(packer.filled);
    (packer.emit)(&mut packer.chunk)?;
    Ok(packer.checksum)
}

/// Reads a tree back, and fails unless it has the `expected` contents. Returns the checksum that [`pack`] would, and the version it read.
pub fn verify(
    root: &File,
    map: MapId<'_>,
    expected: &Contents,
    is_canceled: impl Fn() -> bool,
) -> io::Result<(Checksum, TreeVersion)> {
    let mut discard =
        |_: &mut Vec<u8>| if is_canceled() { Err(io::Error::other("canceled")) } else { Ok(()) };
    let mut packer = Packer::new(map, Holes::Keep, &mut discard);
    packer.contents = Some(Contents::default());
    walk(root, |found| packer.add(found))?;
    if packer.contents.as_ref() != Some(expected) {
        return Err(io::Error::other("the unpacked files differ from those in the archive"));
    }
    Ok((packer.checksum, packer.version))
}

struct Packer<'a> {
    map: MapId<'a>,
    holes: Holes,
    emit: Emit<'a>,
    chunk: Vec<u8>,
    filled: usize,
    /// The first path of each file that has several.
    linked: HashMap<FileId, PathBuf>,
    checksum: Checksum,
    version: TreeVersion,
    /// Collected only for `verify`.
    contents: Option<Contents>,
}

impl<'a> Packer<'a> {
    fn new(map: MapId<'a>, holes: Holes, emit: Emit<'a>) -> Self {
        Self {
            map,
            holes,
            emit,
            chunk: vec![0; CHUNK_BYTES],
            filled: 0,
            linked: HashMap::new(),
            checksum: Checksum::default(),
            version: TreeVersion::default(),
            contents: None,
        }
    }

    fn add(&mut self, found: &Found<'_>) -> io::Result<()> {
        self.version.add(found);
        let Some(kind) = self.kind_of(found)? else { return Ok(()) };
        let stat = &found.stat;
        let file = matches!(kind, Kind::File { .. }).then(|| open_file(found)).transpose()?;
        let mut attributes = found.attributes(file.as_ref())?;
        translate(&mut attributes, self.map)?;
        let extents = match (&file, self.holes) {
            (None, _) => Extents::new(),
            (Some(file), Holes::Keep) => find_extents(file, stat.stx_size)?,
            (Some(_), Holes::FillWithZeros) => std::iter::once(0..stat.stx_size).collect(),
        };
        let entry = Entry { path: found.path.to_owned(), kind, attributes };
        self.checksum.add_entry(&entry);
        self.write(&headers(&entry, &extents)?)?;
        let data = file.map(|file| self.copy(&file, &extents, stat.stx_size)).transpose()?;
        if let Some(contents) = &mut self.contents {
            contents.add(&entry.path, &entry.kind, data.unwrap_or_default());
        }
        if let Some(id) = found.link_id() {
            self.linked.entry(id).or_insert(entry.path);
        }
        Ok(())
    }

    fn kind_of(&self, found: &Found<'_>) -> io::Result<Option<Kind>> {
        if let Some(first) = found.link_id().and_then(|id| self.linked.get(&id)) {
            return Ok(Some(Kind::HardLink(first.clone())));
        }
        own_kind(found)
    }

    /// Returns the checksum of this file's data.
    fn copy(&mut self, file: &File, extents: &[Range<u64>], size: u64) -> io::Result<Checksum> {
        let (mut offset, mut data) = (0, Checksum::default());
        for extent in extents {
            data.add_hole(extent.start - offset);
            offset = extent.start;
            while offset < extent.end {
                let length = self.make_room(extent.end - offset)?;
                let piece = self.chunk.split_at_mut(self.filled).1.split_at_mut(length).0;
                let length = match file.read_at(piece, offset)? {
                    0 => {
                        piece.fill(0);
                        length
                    }
                    read => read,
                };
                data.add_data(piece.split_at(length).0);
                self.filled += length;
                offset += length as u64;
            }
        }
        data.add_hole(size - offset);
        self.checksum.append(data, size);
        self.write([0; BLOCK].split_at(padding(stored_bytes(extents))).0)?;
        Ok(data)
    }

    fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(self.make_room(bytes.len() as u64)?);
            self.chunk.split_at_mut(self.filled).1.split_at_mut(piece.len()).0.copy_from_slice(piece);
            self.filled += piece.len();
            bytes = rest;
        }
        Ok(())
    }

    /// Emits the chunk if it is full. Returns how many of the wanted bytes fit now.
    fn make_room(&mut self, wanted: u64) -> io::Result<usize> {
        if self.filled == CHUNK_BYTES {
            (self.emit)(&mut self.chunk)?;
            self.filled = 0;
        }
        Ok(wanted.min((CHUNK_BYTES - self.filled) as u64) as usize)
    }
}

/// Never a hard link. `None` for a socket.
pub fn own_kind(found: &Found<'_>) -> io::Result<Option<Kind>> {
    let (major, minor) = (found.stat.stx_rdev_major, found.stat.stx_rdev_minor);
    Ok(Some(match found.file_type() {
        FileType::RegularFile => Kind::File { size: found.stat.stx_size },
        FileType::Directory => Kind::Directory,
        FileType::Symlink => {
            let target = readlinkat(found.parent, found.name, Vec::new())?;
            Kind::Symlink(OsString::from_vec(target.into_bytes()).into())
        }
        FileType::Fifo => Kind::Fifo,
        FileType::CharacterDevice => Kind::Device { is_block: false, major, minor },
        FileType::BlockDevice => Kind::Device { is_block: true, major, minor },
        FileType::Socket => return Ok(None),
        FileType::Unknown => return Err(io::Error::other("the file has an unknown type")),
    }))
}

/// A running container could have replaced the file with a device, and merely opening some devices has effects.
pub fn open_file(found: &Found<'_>) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let handle = File::from(openat(found.parent, found.name, flags, Mode::empty())?);
    if !handle.metadata()?.is_file() {
        return Err(io::Error::new(io::ErrorKind::NotFound, "the file was replaced while it was read"));
    }
    File::open(format!("/proc/self/fd/{}", handle.as_raw_fd()))
}

fn find_extents(file: &File, size: u64) -> io::Result<Extents> {
    let find = |target| match seek(file, target) {
        Err(Errno::NXIO) => Ok(size),
        found => found.map(|offset| offset.min(size)),
    };
    let (mut extents, mut end) = (Extents::new(), 0);
    while end < size {
        let start = find(SeekFrom::Data(end))?;
        // Holes beyond the limit are stored as zeros.
        end = if extents.len() + 1 < MAX_EXTENTS { find(SeekFrom::Hole(start))? } else { size };
        if start < end {
            extents.push(start..end);
        }
    }
    Ok(extents)
}
