//! Reads the ustar, POSIX (pax) and GNU formats. Unlike most readers, it rejects an archive that is cut off between two entries.

use crate::entry::{
    Attributes, BLOCK, Entry, Extents, Kind, MAX_EXTENTS, MAX_PATH_BYTES, Xattrs, invalid, padding,
    stored_bytes, with_path,
};
use crate::foreign::ForeignMetadata;
use crate::pax::{Records, number, parse_time};
use crate::xattrs::ACLS;
use rustix::fs::Timespec;
use std::ffi::OsStr;
use std::io::{self, BufRead, ErrorKind, Read};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

/// The extended headers and long names that apply to one entry.
const MAX_EXTENSION_BYTES: u64 = 4 << 20;
/// A 64-bit number and a newline.
const MAX_MAP_LINE_BYTES: u64 = 21;
const COMPRESSORS: [(&[u8], &str); 4] =
    [(b"\x1f\x8b", "gzip"), (b"\x28\xb5\x2f\xfd", "zstd"), (b"\xfd7zXZ", "xz"), (b"BZh91AY", "bzip2")];

pub struct Decoder<R> {
    input: R,
    /// Apply to all later entries.
    global: Records,
    global_bytes: u64,
    pub foreign: ForeignMetadata,
}

/// Reads a whole archive without unpacking it.
pub fn check_format(input: impl BufRead) -> io::Result<()> {
    let mut decoder = Decoder::new(input)?;
    while let Some((_, extents)) = decoder.next_entry()? {
        decoder.read_data(&extents, |_, _| Ok(()))?;
    }
    Ok(())
}

impl<R: BufRead> Decoder<R> {
    pub fn new(mut input: R) -> io::Result<Self> {
        let start = input.fill_buf()?;
        if let Some((_, tool)) = COMPRESSORS.iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(invalid(format!("the archive is compressed; pipe it through `{tool} -dc`")));
        }
        Ok(Self { input, global: Records::default(), global_bytes: 0, foreign: ForeignMetadata::default() })
    }

    /// `None` at the end of a complete archive. Call `read_data` before the next entry, unless there are no extents.
    pub fn next_entry(&mut self) -> io::Result<Option<(Entry, Extents)>> {
        let (mut records, mut extension_bytes) = (self.global.clone(), self.global_bytes);
        while let Some(header) = self.read_header()? {
            let kind = header.entry_type();
            if !matches!(
                kind,
                EntryType::XHeader
                    | EntryType::XGlobalHeader
                    | EntryType::GNULongName
                    | EntryType::GNULongLink
            ) {
                let name = header.path_bytes();
                let name = as_path(records.get("GNU.sparse.name").or(records.get("path")).unwrap_or(&name));
                let path = relative_path(name)?;
                return self
                    .entry(path.clone(), &header, &records)
                    .map(Some)
                    .map_err(|e| with_path(&path, e));
            }
            let size = header.entry_size()?;
            extension_bytes = extension_bytes.saturating_add(size);
            if extension_bytes > MAX_EXTENSION_BYTES {
                return Err(invalid("the archive has an extended header that is too large"));
            }
            let mut data = vec![0; size as usize];
            self.read_exact(&mut data)?;
            self.skip_padding(size)?;
            let name = data.strip_suffix(b"\0").unwrap_or(&data);
            match kind {
                EntryType::GNULongName => records.set("path", name),
                EntryType::GNULongLink => records.set("linkpath", name),
                _ => records.decode(&data)?,
            }
            if kind == EntryType::XGlobalHeader {
                self.global.decode(&data)?;
                self.global_bytes += size;
            }
        }
        self.read_end().map(|()| None)
    }

    /// Passes each piece of the entry's data to `write`, with its offset in the file.
    pub fn read_data(
        &mut self,
        extents: &[Range<u64>],
        mut write: impl FnMut(&[u8], u64) -> io::Result<()>,
    ) -> io::Result<()> {
        for extent in extents {
            let mut rest = (&mut self.input).take(extent.end - extent.start);
            while rest.limit() > 0 {
                let offset = extent.end - rest.limit();
                let piece = rest.fill_buf()?;
                let length = piece.len();
                if length == 0 {
                    return Err(truncated());
                }
                write(piece, offset)?;
                rest.consume(length);
            }
        }
        self.skip_padding(stored_bytes(extents))
    }

    fn entry(&mut self, path: PathBuf, header: &Header, records: &Records) -> io::Result<(Entry, Extents)> {
        let stored = records.get("size").map_or_else(|| header.entry_size(), number)?;
        let link = header.link_name_bytes().unwrap_or_default();
        let link = as_path(records.get("linkpath").unwrap_or(&link));
        let mut extents = Extents::new();
        let kind = match header.entry_type() {
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                Kind::File { size: self.read_extents(header, records, stored, &mut extents)? }
            }
            EntryType::Directory => Kind::Directory,
            _ if stored > 0 => return Err(invalid("this type of entry is not supported")),
            EntryType::Symlink => Kind::Symlink(link.to_owned()),
            EntryType::Link => Kind::HardLink(relative_path(link)?),
            EntryType::Fifo => Kind::Fifo,
            device @ (EntryType::Char | EntryType::Block) => Kind::Device {
                is_block: device == EntryType::Block,
                major: header.device_major()?.unwrap_or(0),
                minor: header.device_minor()?.unwrap_or(0),
            },
            _ => return Err(invalid("this type of entry is not supported")),
        };
        let entry = Entry { path, kind, attributes: attributes(header, records)? };
        self.foreign.note_entry(&entry);
        records.unsupported().for_each(|key| self.foreign.note_skipped(key));
        Ok((entry, extents))
    }

    /// Returns the file's size.
    fn read_extents(
        &mut self,
        header: &Header,
        records: &Records,
        stored: u64,
        extents: &mut Extents,
    ) -> io::Result<u64> {
        let (size, map_bytes) = if header.entry_type() == EntryType::GNUSparse {
            (self.read_gnu_map(header, extents)?, 0)
        } else if records.get("GNU.sparse.major") == Some(b"1".as_slice()) {
            (number(records.get("GNU.sparse.realsize").unwrap_or_default())?, self.read_pax_map(extents)?)
        } else if records.get("GNU.sparse.major").or(records.get("GNU.sparse.size")).is_some() {
            return Err(invalid(
                "this sparse format is not supported; create the archive with `--sparse-version=1.0`",
            ));
        } else {
            extents.push(0..stored);
            (stored, 0)
        };
        let fits = extents.last().is_none_or(|last| last.end <= size);
        if fits && stored.checked_sub(map_bytes) == Some(stored_bytes(extents)) {
            Ok(size)
        } else {
            Err(invalid_map())
        }
    }

    /// Returns the file's size.
    fn read_gnu_map(&mut self, header: &Header, extents: &mut Extents) -> io::Result<u64> {
        let mut add = |slots: &[GnuSparseHeader]| {
            let mut used = slots.iter().filter(|slot| !slot.is_empty());
            used.try_for_each(|slot| add_extent(extents, slot.offset()?, slot.length()?))
        };
        let gnu = header.as_gnu().ok_or_else(invalid_map)?;
        add(&gnu.sparse)?;
        let mut has_more = gnu.is_extended();
        while has_more {
            let mut block = GnuExtSparseHeader::new();
            self.read_exact(block.as_mut_bytes())?;
            add(block.sparse())?;
            has_more = block.is_extended();
        }
        gnu.real_size()
    }

    /// Returns the length of the map.
    fn read_pax_map(&mut self, extents: &mut Extents) -> io::Result<u64> {
        let mut length = 0;
        let mut next_number = || -> io::Result<u64> {
            let mut line = Vec::new();
            length += (&mut self.input).take(MAX_MAP_LINE_BYTES).read_until(b'\n', &mut line)? as u64;
            number(line.strip_suffix(b"\n").ok_or_else(invalid_map)?)
        };
        for _ in 0..next_number()? {
            add_extent(extents, next_number()?, next_number()?)?;
        }
        self.skip_padding(length)?;
        Ok(length + padding(length) as u64)
    }

    /// `None` for a block of zeros.
    fn read_header(&mut self) -> io::Result<Option<Header>> {
        let mut header = Header::new_old();
        self.read_exact(header.as_mut_bytes())?;
        if header.as_bytes() == &[0; BLOCK] {
            return Ok(None);
        }
        let given = header.cksum().ok();
        header.set_cksum();
        if given == Some(header.cksum()?) {
            Ok(Some(header))
        } else {
            Err(invalid("the input is not a tar archive, or is corrupt"))
        }
    }

    /// Reads what follows the first block of zeros: at least one more, and nothing else.
    fn read_end(&mut self) -> io::Result<()> {
        let mut zeros = 0;
        loop {
            let piece = self.input.fill_buf()?;
            let length = piece.len();
            if piece.iter().any(|byte| *byte != 0) {
                return Err(invalid("the archive has data after its end marker"));
            }
            if length == 0 {
                return if zeros < BLOCK { Err(truncated()) } else { Ok(()) };
            }
            zeros += length;
            self.input.consume(length);
        }
    }

    fn skip_padding(&mut self, length: u64) -> io::Result<()> {
        self.read_exact([0; BLOCK].split_at_mut(padding(length)).0)
    }

    fn read_exact(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.input
            .read_exact(buffer)
            .map_err(|e| if e.kind() == ErrorKind::UnexpectedEof { truncated() } else { e })
    }
}

fn attributes(header: &Header, records: &Records) -> io::Result<Attributes> {
    let id = |key: &str, in_header: io::Result<u64>| -> io::Result<u32> {
        records
            .get(key)
            .map_or(in_header, number)?
            .try_into()
            .map_err(|_| invalid(format!("the {key} is too large")))
    };
    let modified = match records.get("mtime") {
        Some(text) => parse_time(text)?,
        None => Timespec { tv_sec: header.mtime()?.cast_signed(), tv_nsec: 0 },
    };
    let xattrs: Xattrs = records.xattrs().collect();
    let has_text_acl = ["SCHILY.acl.access", "SCHILY.acl.default"]
        .iter()
        .any(|key| records.get(key).is_some_and(|acl| !acl.is_empty()));
    if has_text_acl && !ACLS.iter().any(|name| xattrs.contains_key(OsStr::new(name))) {
        return Err(invalid(
            "ACLs in text form are not supported; create the archive with `--xattrs` instead of `--acls`",
        ));
    }
    let (uid, gid) = (id("uid", header.uid())?, id("gid", header.gid())?);
    Ok(Attributes { mode: header.mode()? & 0o7777, uid, gid, modified, xattrs })
}

fn add_extent(extents: &mut Extents, start: u64, length: u64) -> io::Result<()> {
    let is_next = extents.last().is_none_or(|last| last.end <= start) && extents.len() <= MAX_EXTENTS;
    extents.push(start..start.checked_add(length).filter(|_| is_next).ok_or_else(invalid_map)?);
    Ok(())
}

fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

fn relative_path(given: &Path) -> io::Result<PathBuf> {
    if given.as_os_str().len() > MAX_PATH_BYTES + "./".len() {
        return Err(invalid("the archive has a path that is too long"));
    }
    let parts = given.components().filter(|part| *part != Component::CurDir);
    parts
        .map(|part| match part {
            Component::Normal(name) => Ok(name),
            _ => Err(invalid(format!("the path {given:?} leaves the volume"))),
        })
        .collect()
}

fn truncated() -> io::Error {
    invalid("the archive is truncated")
}

fn invalid_map() -> io::Error {
    invalid("the map of the sparse file is invalid")
}
