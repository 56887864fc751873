//! Turns the engine's response into whole lines.
//!
//! The engine stores a long line in parts of 16 KiB, and repeats the line's time and details before each part.

use crate::batch::Line;
use crate::position::Position;
use crate::timestamp::Timestamp;
use memchr::{memchr, memmem};
use std::mem::take;
use swarm_engine::log::{Channel, LogQuery, split_frame, split_word};
use swarm_proto::v1::{LogBatch, LogOptions, LogSource};

const PART_BYTES: usize = 16 << 10;
/// A longer line is passed on in pieces of about this size.
const MAX_LINE_BYTES: usize = 1 << 20;

/// The query whose response a [`Decoder`] with the same options and position reads.
pub fn engine_query(options: &LogOptions, position: &Position) -> LogQuery {
    let LogOptions { stdout, stderr, follow, details, tail, since_ns } = *options;
    let (tail, since_ns) = position.earliest().map_or((tail, since_ns), |time| (None, time.ns()));
    LogQuery { stdout, stderr, follow, details, timestamps: true, tail, since_ns, until_ns: 0 }
}

/// Decodes one response.
pub struct Decoder {
    source: LogSource,
    has_details: bool,
    is_terminal: Option<bool>,
    unread: Vec<u8>,
    /// The time and the received parts of an incomplete line, for stdout and for stderr.
    unfinished: [(Timestamp, Vec<u8>); 2],
    output: NewLines,
}

struct NewLines {
    delivered_before: Position,
    position: Position,
    lines: Vec<u8>,
}

impl NewLines {
    fn add(&mut self, channel: Channel, time: Timestamp, text: &[u8]) {
        let line = Line { source: 0, channel, time, text };
        if !text.is_empty() && !self.delivered_before.skips(&line) {
            self.position.advance(&line);
            line.append_to(&mut self.lines);
        }
    }
}

impl Decoder {
    /// Leaves out the lines before `position`.
    pub fn new(source: LogSource, options: &LogOptions, position: Position) -> Self {
        Self {
            source,
            has_details: options.details,
            is_terminal: None,
            unread: Vec::new(),
            unfinished: [const { (Timestamp::EPOCH, Vec::new()) }; 2],
            output: NewLines { delivered_before: position, position, lines: Vec::new() },
        }
    }

    /// The position after the last line that was returned.
    pub fn position(&self) -> Position {
        self.output.position
    }

    /// Returns the lines that this piece completes.
    pub fn decode(&mut self, piece: &[u8]) -> LogBatch {
        // A frame begins with its channel, and a terminal's line with its year.
        self.is_terminal = self.is_terminal.or(piece.first().map(|byte| *byte > Channel::Server as u8));
        let split = if self.is_terminal == Some(true) { split_terminal_entry } else { split_frame };
        let mut unread = take(&mut self.unread);
        unread.extend_from_slice(piece);
        self.output.lines.reserve(unread.len());
        let mut rest = unread.as_slice();
        while let Some((channel, entry, after)) = split(rest) {
            self.add_entry(channel, entry);
            rest = after;
        }
        let used = unread.len() - rest.len();
        unread.drain(..used);
        self.unread = unread;
        self.take_batch()
    }

    /// Returns the last lines of a complete response, which have no newline.
    pub fn finish(&mut self) -> LogBatch {
        let unread = take(&mut self.unread);
        if self.is_terminal == Some(true) {
            self.add_entry(Channel::Stdout, &unread);
        }
        for (channel, (time, parts)) in
            [Channel::Stdout, Channel::Stderr].into_iter().zip(&mut self.unfinished)
        {
            self.output.add(channel, *time, &take(parts));
        }
        self.take_batch()
    }

    fn take_batch(&mut self) -> LogBatch {
        LogBatch { sources: vec![self.source.clone()], lines: take(&mut self.output.lines), is_live: false }
    }

    fn add_entry(&mut self, channel: Channel, entry: &[u8]) {
        let (entry_time, text) = self.split_prefix(entry);
        let [stdout, stderr] = &mut self.unfinished;
        let (time, parts) = match channel {
            Channel::Stdout => stdout,
            Channel::Stderr => stderr,
            Channel::Server => return self.output.add(channel, stdout.0, entry.trim_ascii_end()),
        };
        let is_last_part = text.last() == Some(&b'\n');
        if parts.is_empty() {
            *time = entry_time.unwrap_or(*time);
            if is_last_part {
                return self.output.add(channel, *time, text);
            }
        }
        parts.extend_from_slice(text);
        if is_last_part || parts.len() >= MAX_LINE_BYTES {
            self.output.add(channel, *time, &take(parts));
        }
    }

    /// Returns an entry's time and text. The details are the same for all entries, so they go into the source.
    fn split_prefix<'e>(&mut self, entry: &'e [u8]) -> (Option<Timestamp>, &'e [u8]) {
        let (word, rest) = split_word(entry);
        let Some(time) = Timestamp::parse(word) else { return (None, entry) };
        if !self.has_details {
            return (Some(time), rest);
        }
        let (details, text) = split_word(rest);
        if self.source.details.as_bytes() != details {
            self.source.details = String::from_utf8_lossy(details).into_owned();
        }
        (Some(time), text)
    }
}

/// Like [`split_frame`]. Without frames, only the repeated time shows where a part ends: the engine replaces invalid UTF-8, so parts
/// differ in length.
fn split_terminal_entry(bytes: &[u8]) -> Option<(Channel, &[u8], &[u8])> {
    let line_end = memchr(b'\n', bytes).map(|newline| newline + 1);
    let later_parts = bytes.get(PART_BYTES..line_end.unwrap_or(bytes.len()));
    let part_end = later_parts.and_then(|later| Some(PART_BYTES + memmem::find(later, split_word(bytes).0)?));
    let (entry, rest) = bytes.split_at_checked(part_end.or(line_end).unwrap_or(MAX_LINE_BYTES))?;
    Some((Channel::Stdout, entry, rest))
}
