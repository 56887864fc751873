//! Writes entries in the POSIX (pax) format, with GNU's sparse format 1.0. GNU tar, bsdtar and Docker read both, BusyBox only the former.

use crate::entry::{BLOCK, Entry, Kind, stored_bytes};
use crate::pax::{Records, format_time};
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use tar::{EntryType, Header};

/// The largest numbers that fit the octal fields of a header.
const MAX_SHORT: u64 = 0o7_777_777;
const MAX_LONG: u64 = 0o77_777_777_777;
/// BusyBox skips a larger extended header.
const MAX_BUSYBOX_RECORD_BYTES: usize = 0xfff;

/// The blocks before an entry's data.
pub fn headers(Entry { path, kind, attributes }: &Entry, extents: &[Range<u64>]) -> io::Result<Vec<u8>> {
    let (mut header, mut records) = (Header::new_ustar(), Records::default());
    let mut name = [b"./".as_slice(), path.as_os_str().as_bytes()].concat();
    let (mut link, mut map) = (Vec::new(), Vec::new());
    let entry_type = match kind {
        Kind::File { size } if stored_bytes(extents) < *size => {
            records.set("GNU.sparse.major", "1");
            records.set("GNU.sparse.minor", "0");
            records.set("GNU.sparse.realsize", size.to_string());
            records.set("GNU.sparse.name", name);
            // A reader that does not know the format must not take the map and the extents for the file.
            name = b"./GNUSparseFile.0/data".to_vec();
            map = sparse_map(extents, *size);
            EntryType::Regular
        }
        Kind::File { .. } => EntryType::Regular,
        Kind::Directory => EntryType::Directory,
        Kind::Symlink(target) => {
            link = target.as_os_str().as_bytes().to_vec();
            EntryType::Symlink
        }
        Kind::HardLink(target) => {
            link = [b"./".as_slice(), target.as_os_str().as_bytes()].concat();
            EntryType::Link
        }
        Kind::Fifo => EntryType::Fifo,
        Kind::Device { is_block, major, minor } => {
            header.set_device_major(*major)?;
            header.set_device_minor(*minor)?;
            if *is_block { EntryType::Block } else { EntryType::Char }
        }
    };
    header.set_entry_type(entry_type);
    let fields = header.as_old_mut();
    for (key, field, text) in [("path", &mut fields.name, name), ("linkpath", &mut fields.linkname, link)] {
        fill(field, &text);
        if text.len() > field.len() {
            records.set(key, text);
        }
    }
    let mut fit = |key: &str, number: u64, max: u64| {
        if number > max {
            records.set(key, number.to_string());
        }
        number
    };
    header.set_size(fit("size", map.len() as u64 + stored_bytes(extents), MAX_LONG));
    header.set_uid(fit("uid", attributes.uid.into(), MAX_SHORT));
    header.set_gid(fit("gid", attributes.gid.into(), MAX_SHORT));
    header.set_mode(attributes.mode);
    header.set_mtime(u64::try_from(attributes.modified.tv_sec).unwrap_or(0).min(MAX_LONG));
    records.set("mtime", format_time(attributes.modified));
    attributes.xattrs.iter().for_each(|(name, value)| records.set_xattr(name, value));
    header.set_cksum();
    Ok([extended_headers(&records).as_slice(), header.as_bytes().as_slice(), map.as_slice()].concat())
}

fn fill(field: &mut [u8], text: &[u8]) {
    field.iter_mut().zip(text).for_each(|(slot, byte)| *slot = *byte);
}

fn padded(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
    bytes
}

/// Repeats long names in GNU's format where BusyBox would otherwise truncate them.
fn extended_headers(records: &Records) -> Vec<u8> {
    let encoded = records.encode();
    let mut blocks = extension(EntryType::XHeader, &encoded);
    for (key, entry_type) in [("path", EntryType::GNULongName), ("linkpath", EntryType::GNULongLink)] {
        if let Some(name) = records.get(key).filter(|_| encoded.len() > MAX_BUSYBOX_RECORD_BYTES) {
            blocks.extend(extension(entry_type, &[name, b"\0"].concat()));
        }
    }
    blocks
}

fn extension(entry_type: EntryType, data: &[u8]) -> Vec<u8> {
    let mut header = Header::new_ustar();
    fill(&mut header.as_old_mut().name, b"./PaxHeader");
    header.set_entry_type(entry_type);
    header.set_mode(0o600);
    header.set_size(data.len() as u64);
    header.set_cksum();
    padded([header.as_bytes().as_slice(), data].concat())
}

/// GNU tar takes the file's size from the last extent, so an empty one marks the end.
fn sparse_map(extents: &[Range<u64>], size: u64) -> Vec<u8> {
    let lines: Vec<String> =
        extents.iter().map(|extent| format!("{}\n{}\n", extent.start, extent.end - extent.start)).collect();
    padded(format!("{}\n{}{size}\n0\n", extents.len() + 1, lines.concat()).into_bytes())
}
