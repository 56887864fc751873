//! Copies the output of `docker save` to a file, and leaves holes in place of the layers that are not needed.

use super::members::BLOCK_BYTES;
use std::collections::BTreeSet;
use std::io::{self, Seek, SeekFrom, Write};
use swarm_model::Digest;
use tar::{EntryType, Header};

/// Recognizes a layer by its file's name, which is its uncompressed digest in the classic image store since Docker 25.
pub struct SparseArchive<W> {
    file: W,
    unneeded: BTreeSet<Digest>,
    omitted: BTreeSet<Digest>,
    /// The part of the next header that has arrived.
    header: Vec<u8>,
    /// The rest of the current member, with its padding.
    remaining_bytes: u64,
    is_hole: bool,
}

impl<W: Write + Seek> SparseArchive<W> {
    pub fn new(file: W, unneeded: BTreeSet<Digest>) -> Self {
        Self {
            file,
            unneeded,
            omitted: BTreeSet::new(),
            header: Vec::new(),
            remaining_bytes: 0,
            is_hole: false,
        }
    }

    /// Also returns the layers whose content the file lacks.
    pub fn finish(self) -> (W, BTreeSet<Digest>) {
        (self.file, self.omitted)
    }

    fn begin_member(&mut self) {
        let block = std::mem::take(&mut self.header);
        let header = Header::from_byte_slice(&block);
        let path = header.path_bytes();
        let hex = path.strip_prefix(b"blobs/sha256/").and_then(|hex| str::from_utf8(hex).ok());
        let layer = hex.and_then(Digest::from_hex).filter(|digest| self.unneeded.contains(digest));
        // An extended header can change the size of the next member. Without a size, the rest is copied as it is.
        let size = header.entry_size().ok().filter(|_| header.entry_type() != EntryType::XHeader);
        self.remaining_bytes =
            size.and_then(|size| size.checked_next_multiple_of(BLOCK_BYTES)).unwrap_or(u64::MAX);
        self.is_hole = layer.is_some();
        self.omitted.extend(layer);
    }
}

impl<W: Write + Seek> Write for SparseArchive<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let is_header = self.remaining_bytes == 0;
        let limit = if is_header { BLOCK_BYTES - self.header.len() as u64 } else { self.remaining_bytes };
        let (part, _) = bytes.split_at(limit.min(bytes.len() as u64) as usize);
        if self.is_hole && !is_header {
            self.file.seek(SeekFrom::Current(part.len() as i64))?;
        } else {
            self.file.write_all(part)?;
        }
        if is_header {
            self.header.extend(part);
        } else {
            self.remaining_bytes -= part.len() as u64;
        }
        if self.header.len() as u64 == BLOCK_BYTES {
            self.begin_member();
        }
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
