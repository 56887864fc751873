//! Encodes changes of the log for the journal, which stores them in frames of several changes. The checksum of a frame
//! also covers all frames before it.

/// Size of a frame's header: the length of the frame's changes, and a checksum.
pub const FRAME_HEADER: usize = 8;
/// Size of the header before the frames of a segment.
pub const SEGMENT_HEADER: usize = 24;
const MAGIC: &[u8; 8] = b"swarmdJ1";

const PUT: u8 = 1;
const NAMED: u8 = 2;
const REMOVE_FROM: u8 = 3;
const REMOVE_THROUGH: u8 = 4;
const OPENED: u8 = 5;

/// A position in the sequence of frames: their number so far, and a checksum over all of them.
///
/// A file may still contain frames from its earlier use, or from writes that a crash has discarded. Their checksums do
/// not continue the sequence, so they are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chain {
    pub frames: u64,
    pub sum: u32,
}

impl Chain {
    fn after(self, changes: &[u8]) -> Self {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.sum.to_be_bytes());
        hasher.update(&self.frames.to_be_bytes());
        hasher.update(&(changes.len() as u64).to_be_bytes());
        hasher.update(changes);
        Self { frames: self.frames + 1, sum: hasher.finalize() }
    }

    /// Fills in the header of `frame`, whose first bytes are reserved for it.
    pub fn seal(&mut self, frame: &mut [u8]) {
        let Some((header, changes)) = frame.split_first_chunk_mut::<FRAME_HEADER>() else { return };
        *self = self.after(changes);
        let (length, sum) = header.split_at_mut(4);
        length.copy_from_slice(&(changes.len() as u32).to_be_bytes());
        sum.copy_from_slice(&self.sum.to_be_bytes());
    }

    /// Returns the changes of the first frame in `bytes`, if it is complete and continues this sequence.
    pub fn next<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let (sum, rest) = rest.split_first_chunk::<4>()?;
        let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
        let changes = rest.get(..length).filter(|changes| !changes.is_empty())?;
        let next = self.after(changes);
        if next.sum != u32::from_be_bytes(*sum) {
            return None;
        }
        *self = next;
        Some(changes)
    }

    /// The header of a segment whose first frame continues this sequence.
    pub fn header(self) -> [u8; SEGMENT_HEADER] {
        let mut bytes = [0; SEGMENT_HEADER];
        let parts: [&[u8]; 3] = [MAGIC, &self.frames.to_be_bytes(), &self.sum.to_be_bytes()];
        let fields = parts.concat();
        let sum = crc32fast::hash(&fields).to_be_bytes();
        for (byte, value) in bytes.iter_mut().zip(fields.iter().chain(&sum)) {
            *byte = *value;
        }
        bytes
    }

    /// The position at which the frames of a segment begin. `None` if the segment has no valid header.
    pub fn of_segment(bytes: &[u8]) -> Option<Self> {
        let (magic, rest) = bytes.split_first_chunk::<8>()?;
        let (frames, rest) = rest.split_first_chunk::<8>()?;
        let (sum, _) = rest.split_first_chunk::<4>()?;
        let chain = Self { frames: u64::from_be_bytes(*frames), sum: u32::from_be_bytes(*sum) };
        (magic == MAGIC && bytes.get(..SEGMENT_HEADER)? == chain.header()).then_some(chain)
    }
}

/// One change of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change<'a> {
    Put(u64, &'a [u8]),
    Named(&'a str, &'a [u8]),
    RemoveFrom(u64),
    RemoveThrough(u64),
    /// A process has opened the journal. The random bytes change all later checksums, so that frames left over from
    /// another process never continue this sequence.
    Opened(&'a [u8]),
}

impl<'a> Change<'a> {
    pub fn encode(&self, into: &mut Vec<u8>) {
        match self {
            Self::Put(index, value) => {
                into.push(PUT);
                into.extend_from_slice(&index.to_be_bytes());
                push_bytes(value, into);
            }
            Self::Named(name, value) => {
                into.push(NAMED);
                push_bytes(name.as_bytes(), into);
                push_bytes(value, into);
            }
            Self::RemoveFrom(index) => {
                into.push(REMOVE_FROM);
                into.extend_from_slice(&index.to_be_bytes());
            }
            Self::RemoveThrough(index) => {
                into.push(REMOVE_THROUGH);
                into.extend_from_slice(&index.to_be_bytes());
            }
            Self::Opened(salt) => {
                into.push(OPENED);
                push_bytes(salt, into);
            }
        }
    }

    /// The encoded size in bytes. The kind takes 1 byte, an index 8, and the length before each name or value 4.
    pub fn size(&self) -> usize {
        match self {
            Self::Put(_, value) => value.len() + 13,
            Self::Named(name, value) => name.len() + value.len() + 9,
            Self::RemoveFrom(_) | Self::RemoveThrough(_) => 9,
            Self::Opened(salt) => salt.len() + 5,
        }
    }

    /// Removes the first change from `from` and returns it.
    pub fn decode(from: &mut &'a [u8]) -> Option<Self> {
        let (kind, rest) = from.split_first()?;
        *from = rest;
        match *kind {
            PUT => Some(Self::Put(take_number(from)?, take_value(from)?)),
            NAMED => Some(Self::Named(std::str::from_utf8(take_value(from)?).ok()?, take_value(from)?)),
            REMOVE_FROM => take_number(from).map(Self::RemoveFrom),
            REMOVE_THROUGH => take_number(from).map(Self::RemoveThrough),
            OPENED => take_value(from).map(Self::Opened),
            _ => None,
        }
    }
}

fn push_bytes(value: &[u8], into: &mut Vec<u8>) {
    into.extend_from_slice(&(value.len() as u32).to_be_bytes());
    into.extend_from_slice(value);
}

fn take_number(from: &mut &[u8]) -> Option<u64> {
    let (number, rest) = from.split_first_chunk::<8>()?;
    *from = rest;
    Some(u64::from_be_bytes(*number))
}

fn take_value<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = from.split_first_chunk::<4>()?;
    let (value, rest) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    *from = rest;
    Some(value)
}
