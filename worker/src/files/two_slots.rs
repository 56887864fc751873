//! Files that survive a crash during a write, with either the old or the new contents.
//!
//! Replacing a file costs two commits of the file system's journal, one for the file and one for its directory, and
//! each waits for everything else in that journal. Here the file has two slots, and the older one is overwritten in
//! place, which costs one flush of the data. A slot has a checksum. If a slot was only partly written, its checksum is
//! wrong and the other slot is used.
//!
//! A small change of large contents can be added as a record, in the free part of the slot behind them. A record's checksum includes the
//! checksum before it. So a record that was only partly written is ignored, and so are those that belong to earlier contents of the slot.
//! Releases that know no records read the contents without them.

use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Each slot begins with this. The last number is the version of the format.
const MAGIC: &[u8; 16] = b"swarmd 2 slots 1";
const NUMBER_LEN: usize = 8;
/// The magic, a number that increases with each write, the length of the contents, and the SHA-256 of number, length and contents.
const HEADER_LEN: usize = MAGIC.len() + 2 * NUMBER_LEN + SHA256_OUTPUT_LEN;
/// Slots and records begin at multiples of this, so that no disk block belongs to two of them.
const BLOCK: usize = 4096;
/// The length of a record's bytes, and the SHA-256 of the previous checksum, the length and the bytes.
const RECORD_HEADER_LEN: usize = NUMBER_LEN + SHA256_OUTPUT_LEN;

/// One file. There must be only one writer.
pub(crate) struct TwoSlots {
    path: PathBuf,
    /// The length of a slot. If it is 0, the next write makes a new file.
    slot: usize,
    /// The number of the newest contents. It also determines in which slot they are.
    newest: u64,
    /// Where the next record goes. `None` if the contents must be written first.
    end: Option<End>,
    has_secrets: bool,
}

/// The position after the last data in a slot.
struct End {
    /// The offset in the slot.
    offset: usize,
    /// The checksum of the last record, or of the contents if there is none.
    checksum: Vec<u8>,
    has_records: bool,
}

/// What a file holds.
pub(crate) struct Saved {
    pub(crate) contents: Vec<u8>,
    /// The records that were added since the contents were written, in their order.
    pub(crate) records: Vec<Vec<u8>>,
}

impl TwoSlots {
    /// A file that will be overwritten, whatever it contains.
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, slot: 0, newest: 0, end: None, has_secrets: false }
    }

    /// Reads the newest complete contents; `None` if there is no file. For files without records.
    pub(crate) fn load(path: PathBuf) -> io::Result<(Self, Option<Vec<u8>>)> {
        let (file, saved) = Self::load_with_records(path)?;
        Ok((file, saved.map(|saved| saved.contents)))
    }

    /// Reads the newest complete contents and their records; `None` if there is no file.
    pub(crate) fn load_with_records(path: PathBuf) -> io::Result<(Self, Option<Saved>)> {
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok((Self::new(path), None)),
            Err(e) => return Err(e),
        };
        let newest_slot = newest(&bytes).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "it is damaged or has a format that this version does not support",
            )
        })?;
        let (records, end) = newest_slot.records();
        let end = newest_slot.is_in_place.then_some(end);
        let saved = Saved { contents: newest_slot.contents.to_vec(), records };
        Ok((
            Self { path, slot: bytes.len() / 2, newest: newest_slot.number, end, has_secrets: false },
            Some(saved),
        ))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// True if records were added since the contents were written.
    pub(crate) fn has_records(&self) -> bool {
        self.end.as_ref().is_some_and(|end| end.has_records)
    }

    /// The file has secrets that an earlier release wrote, in either slot. The next write makes a new file, and overwrites the old one.
    pub(crate) fn note_secrets(&mut self) {
        self.slot = 0;
        self.end = None;
        self.has_secrets = true;
    }

    pub(crate) fn has_secrets(&self) -> bool {
        self.has_secrets
    }

    /// Replaces the contents, which then have no records. After `Ok`, the new ones survive a power cut. After an error, either the old or
    /// the new ones do.
    pub(crate) fn write(&mut self, contents: &[u8]) -> io::Result<()> {
        self.end = None;
        let image = encode_slot(self.newest + 1, contents);
        // The last quarter of the slot is reserved for records.
        let fits = image.len() <= self.slot / 4 * 3;
        let is_written = fits && self.write_at(&image, slot_offset(self.newest + 1, self.slot))?;
        if !is_written {
            self.replace(contents)?;
        }
        self.newest += 1;
        let header_checksum = image.get(HEADER_LEN - SHA256_OUTPUT_LEN..HEADER_LEN);
        self.end = header_checksum.map(|checksum| End {
            offset: image.len().next_multiple_of(BLOCK),
            checksum: checksum.to_vec(),
            has_records: false,
        });
        Ok(())
    }

    /// Adds a record to the contents. After `Ok(true)` it survives a power cut. Returns false if the contents must be written instead: there
    /// is no room, no file, or the last write has failed. `encode` makes the record; it is not called after a failed write.
    ///
    /// After an error, the record may or may not be in the file.
    pub(crate) fn add_record(&mut self, encode: impl FnOnce() -> io::Result<Vec<u8>>) -> io::Result<bool> {
        // If anything fails from here on, `end` stays `None`.
        let Some(end) = self.end.take() else { return Ok(false) };
        let record = encode()?;
        let length = (record.len() as u64).to_be_bytes();
        let checksum = checksum([end.checksum.as_slice(), &length, &record]);
        let image = [length.as_slice(), &checksum, &record].concat();
        let file_offset = end.offset as u64 + slot_offset(self.newest, self.slot);
        let fits = end.offset + image.len() <= self.slot;
        let is_written = fits && self.write_at(&image, file_offset)?;
        if !is_written {
            return Ok(false);
        }
        let offset = (end.offset + image.len()).next_multiple_of(BLOCK);
        self.end = Some(End { offset, checksum, has_records: true });
        Ok(true)
    }

    /// Overwrites a part of the file. Returns false if the file no longer exists.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<bool> {
        let file = match OpenOptions::new().write(true).open(&self.path) {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(e) => return Err(e),
        };
        file.write_all_at(bytes, offset)?;
        file.sync_data()?;
        Ok(true)
    }

    /// Creates a new file whose slots have room to grow. Both slots get the contents, so that all blocks are allocated now and not during a
    /// later write.
    fn replace(&mut self, contents: &[u8]) -> io::Result<()> {
        let number = self.newest + 1;
        let mut image = encode_slot(number, contents);
        let slot = (image.len() * 2).next_multiple_of(BLOCK);
        image.resize(slot, 0);
        // The old file is opened before it is replaced, so that its secrets can be overwritten afterwards.
        let former =
            if self.has_secrets { OpenOptions::new().write(true).open(&self.path).ok() } else { None };
        swarm_os::write_atomically(&self.path, &[image.as_slice(), image.as_slice()].concat(), 0o600)?;
        if let Some(former) = former {
            overwrite(&former)?;
        }
        self.has_secrets = false;
        self.slot = slot;
        Ok(())
    }
}

/// The offset of the slot for the contents with this number.
fn slot_offset(number: u64, slot: usize) -> u64 {
    (number % 2) * slot as u64
}

fn encode_slot(number: u64, contents: &[u8]) -> Vec<u8> {
    let (number, length) = (number.to_be_bytes(), (contents.len() as u64).to_be_bytes());
    [MAGIC.as_slice(), &number, &length, &checksum([&number, &length, contents]), contents].concat()
}

fn checksum(parts: [&[u8]; 3]) -> Vec<u8> {
    let mut context = Context::new(&SHA256);
    parts.into_iter().for_each(|part| context.update(part));
    context.finish().as_ref().to_vec()
}

/// A complete slot.
struct Slot<'a> {
    number: u64,
    contents: &'a [u8],
    checksum: &'a [u8],
    bytes: &'a [u8],
    /// False for the copy in the other slot that a new file has. Only contents in their own slot get records.
    is_in_place: bool,
}

/// The newer complete slot.
fn newest(bytes: &[u8]) -> Option<Slot<'_>> {
    if !bytes.len().is_multiple_of(2 * BLOCK) {
        return None;
    }
    let (first, second) = bytes.split_at_checked(bytes.len() / 2)?;
    let slots = [(0, first), (1, second)].into_iter();
    slots
        .filter_map(|(index, slot)| read_slot(slot, index))
        .max_by_key(|slot| (slot.number, slot.is_in_place))
}

/// Fuzz target: reads any bytes as a file, and as a partly written slot beside a complete one.
#[doc(hidden)]
pub fn slots(bytes: &[u8]) {
    if let Some(held) = newest(bytes) {
        let _ = held.records();
    }
    let mut slot = encode_slot(u64::MAX, bytes);
    slot.resize(slot.len().next_multiple_of(BLOCK), 0);
    let mut torn = bytes.to_vec();
    torn.resize(slot.len(), 0);
    for file in [[slot.clone(), torn.clone()].concat(), [torn, slot].concat()] {
        let held = newest(&file).map(|slot| (slot.number, slot.contents));
        assert!(held == Some((u64::MAX, bytes)), "the complete slot was not read");
    }
}

/// Reads the first (0) or second (1) slot, if it is complete.
fn read_slot(bytes: &[u8], index: u64) -> Option<Slot<'_>> {
    let (header, rest) = bytes.split_at_checked(HEADER_LEN)?;
    let header = header.strip_prefix(MAGIC)?;
    let (number, header) = header.split_at_checked(NUMBER_LEN)?;
    let (length, stored_checksum) = header.split_at_checked(NUMBER_LEN)?;
    let contents = rest.get(..usize::try_from(read_u64(length)?).ok()?)?;
    let is_complete = checksum([number, length, contents]) == stored_checksum;
    let number = read_u64(number)?;
    let is_in_place = number % 2 == index;
    is_complete.then_some(Slot { number, contents, checksum: stored_checksum, bytes, is_in_place })
}

impl Slot<'_> {
    /// The records that follow the contents, and where the next one goes.
    fn records(&self) -> (Vec<Vec<u8>>, End) {
        let offset = (HEADER_LEN + self.contents.len()).next_multiple_of(BLOCK);
        let mut end = End { offset, checksum: self.checksum.to_vec(), has_records: false };
        let mut records = Vec::new();
        while let Some((record, checksum)) = read_record(self.bytes, &end) {
            let offset = (end.offset + RECORD_HEADER_LEN + record.len()).next_multiple_of(BLOCK);
            end = End { offset, checksum, has_records: true };
            records.push(record.to_vec());
        }
        (records, end)
    }
}

/// The record at the end of what has been read so far, if there is a complete one, and its checksum.
fn read_record<'a>(slot: &'a [u8], end: &End) -> Option<(&'a [u8], Vec<u8>)> {
    let (length, rest) = slot.get(end.offset..)?.split_at_checked(NUMBER_LEN)?;
    let (stored_checksum, rest) = rest.split_at_checked(SHA256_OUTPUT_LEN)?;
    let record = rest.get(..usize::try_from(read_u64(length)?).ok()?)?;
    let checksum = checksum([end.checksum.as_slice(), length, record]);
    (checksum == stored_checksum).then_some((record, checksum))
}

fn read_u64(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

/// Overwrites a file with zeros, so that its blocks hold nothing when they are free.
fn overwrite(file: &File) -> io::Result<()> {
    let length = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    file.write_all_at(&vec![0; length], 0)?;
    file.sync_data()
}

#[cfg(test)]
mod tests;
