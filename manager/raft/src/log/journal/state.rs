//! Tracks where each record is in the journal's two files, and fills the next frame.

use std::collections::BTreeMap;

use super::frame::{Chain, Change, FRAME_HEADER, SEGMENT_HEADER};
use super::segment::Segment;
use crate::log::StorageEngineError;

/// A frame of this size is written even without a flush.
const FRAME_BYTES: usize = 256 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordLocation {
    pub segment: usize,
    pub at: u64,
    pub length: usize,
}

pub struct JournalState {
    pub segments: [Segment; 2],
    /// Index of the segment that is being written.
    pub current: usize,
    /// Bytes written to the current segment.
    pub written: u64,
    pub chain: Chain,
    /// The next frame: space for its header, then changes. Empty if there are no changes.
    pub frame: Vec<u8>,
    /// Where the journal has each record that is missing or outdated in the backing engine.
    pub entries: BTreeMap<u64, RecordLocation>,
    pub named: BTreeMap<String, Vec<u8>>,
    pub backing: BackingRange,
}

/// The range of valid records in the backing engine. Records outside of it were purged or truncated.
#[derive(Clone, Copy)]
pub struct BackingRange {
    /// The range is `first..end`.
    pub first: u64,
    pub end: u64,
    /// Whether the backing engine contains any records.
    pub has_records: bool,
}

/// The valid frames of one file.
struct SegmentFrames<'a> {
    segment: usize,
    /// The state of the checksum chain before the first frame, and after the last one.
    start: Chain,
    end: Chain,
    /// Offset after the last frame.
    written: u64,
    /// For each frame: the offset of its changes in the file, and the changes.
    frames: Vec<(u64, &'a [u8])>,
}

impl<'a> SegmentFrames<'a> {
    fn of(segment: usize, bytes: &'a [u8]) -> Option<Self> {
        let start = Chain::of_segment(bytes)?;
        let mut chain = start;
        let mut offset = SEGMENT_HEADER as u64;
        let mut frames = Vec::new();
        // `Chain::next` advances the chain past a valid frame. The first invalid frame ends the segment.
        while let Some(rest) = bytes.get(offset as usize..)
            && let Some(changes) = chain.next(rest)
        {
            let changes_at = offset + FRAME_HEADER as u64;
            frames.push((changes_at, changes));
            offset = changes_at + changes.len() as u64;
        }
        Some(Self { segment, start, end: chain, written: offset, frames })
    }
}

impl JournalState {
    /// Applies the frames of both files, oldest first, and continues after the last one.
    pub fn replay(&mut self, files: [&[u8]; 2]) -> Result<(), StorageEngineError> {
        let mut files_in_order: Vec<SegmentFrames<'_>> = files
            .iter()
            .enumerate()
            .filter_map(|(segment, bytes)| SegmentFrames::of(segment, bytes))
            .collect();
        files_in_order.sort_by_key(|file| file.start.frames);
        if let [older, newer] = files_in_order.as_slice()
            && older.end != newer.start
        {
            // The older file does not lead up to the newer one, so it was being overwritten. Ignore it: its records
            // that were still needed had been moved before.
            files_in_order.remove(0);
        }
        for file in &files_in_order {
            for (at, changes) in &file.frames {
                self.replay_frame(file.segment, *at, changes)?;
            }
        }
        let Some(newest) = files_in_order.last() else { return self.begin() };
        self.current = newest.segment;
        self.written = newest.written;
        self.chain = newest.end;
        Ok(())
    }

    fn replay_frame(&mut self, segment: usize, at: u64, changes: &[u8]) -> Result<(), StorageEngineError> {
        let mut rest = changes;
        while !rest.is_empty() {
            let unknown = || {
                StorageEngineError::Damaged(
                    "a change in the journal that this version cannot read".to_owned(),
                )
            };
            let change = Change::decode(&mut rest).ok_or_else(unknown)?;
            let end = at + (changes.len() - rest.len()) as u64;
            self.apply(change, segment, end);
        }
        Ok(())
    }

    /// Applies a change to the tables of records. `end` is the offset after the last byte of the change.
    fn apply(&mut self, change: Change<'_>, segment: usize, end: u64) {
        match change {
            Change::Put(index, value) => {
                // The value is the last part of the encoded change.
                let location = RecordLocation { segment, at: end - value.len() as u64, length: value.len() };
                self.entries.insert(index, location);
            }
            Change::Named(name, value) => {
                self.named.insert(name.to_owned(), value.to_vec());
            }
            Change::RemoveFrom(first) => {
                let _removed = self.entries.split_off(&first);
                self.backing.end = self.backing.end.min(first);
            }
            Change::RemoveThrough(last) => {
                self.entries = self.entries.split_off(&last.saturating_add(1));
                self.backing.first = self.backing.first.max(last.saturating_add(1));
            }
            Change::Opened(_) => {}
        }
    }

    /// Starts the current segment from the beginning of its file.
    pub fn begin(&mut self) -> Result<(), StorageEngineError> {
        let header = self.chain.header();
        self.current_mut().write(0, &header)?;
        self.written = SEGMENT_HEADER as u64;
        Ok(())
    }

    pub fn has_room(&self, bytes: usize, segment_size: u64) -> bool {
        // An empty frame gets its header with the first change.
        let frame_bytes = self.frame.len().max(FRAME_HEADER) + bytes;
        self.written + frame_bytes as u64 <= segment_size
    }

    pub fn add(&mut self, change: Change<'_>) -> Result<(), StorageEngineError> {
        if self.frame.is_empty() {
            self.frame.resize(FRAME_HEADER, 0);
        }
        change.encode(&mut self.frame);
        self.apply(change, self.current, self.written + self.frame.len() as u64);
        if self.frame.len() >= FRAME_BYTES { self.seal() } else { Ok(()) }
    }

    /// Writes the current frame, if it has any changes.
    pub fn seal(&mut self) -> Result<(), StorageEngineError> {
        if self.frame.is_empty() {
            return Ok(());
        }
        let mut frame = std::mem::take(&mut self.frame);
        self.chain.seal(&mut frame);
        let at = self.written;
        self.current_mut().write(at, &frame)?;
        self.written += frame.len() as u64;
        frame.clear();
        frame.shrink_to(FRAME_BYTES);
        self.frame = frame;
        Ok(())
    }

    pub fn read(&self, location: RecordLocation) -> Result<Vec<u8>, StorageEngineError> {
        let is_in_unwritten_frame = location.segment == self.current && location.at >= self.written;
        if is_in_unwritten_frame {
            let at = (location.at - self.written) as usize;
            let value = self.frame.get(at..).and_then(|rest| rest.get(..location.length));
            return value.map(<[u8]>::to_vec).ok_or_else(|| {
                StorageEngineError::Damaged("a record is not at its expected position".to_owned())
            });
        }
        let [first, second] = &self.segments;
        let segment = if location.segment == 0 { first } else { second };
        segment.read(location.at, location.length)
    }

    pub fn current_mut(&mut self) -> &mut Segment {
        let [first, second] = &mut self.segments;
        if self.current == 0 { first } else { second }
    }
}
