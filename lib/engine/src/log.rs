//! Logs of containers, as Docker's API sends them.
//!
//! Without a terminal, each line is a frame: a byte for the channel, three zero bytes, the length in four bytes, and the line. With a
//! terminal there are only lines.

use hyper::body::Bytes;
use std::fmt;
use tokio_util::bytes::BytesMut;

const HEADER: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Channel {
    Stdout = 1,
    Stderr = 2,
    /// A server error. Clients stop reading there.
    Server = 3,
}

impl From<u8> for Channel {
    fn from(byte: u8) -> Self {
        match byte {
            2 => Self::Stderr,
            3 => Self::Server,
            _ => Self::Stdout,
        }
    }
}

/// The query of a request for a log. Times are in nanoseconds since 1970, and 0 means no limit.
#[derive(Debug, Clone, Copy)]
pub struct LogQuery {
    pub stdout: bool,
    pub stderr: bool,
    pub follow: bool,
    pub details: bool,
    pub timestamps: bool,
    pub tail: Option<u32>,
    pub since_ns: u64,
    pub until_ns: u64,
}

impl fmt::Display for LogQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stdout, stderr, follow, details, timestamps, tail, since_ns, until_ns } = *self;
        write!(
            f,
            "stdout={stdout}&stderr={stderr}&follow={follow}&details={details}&timestamps={timestamps}"
        )?;
        if let Some(lines) = tail {
            write!(f, "&tail={lines}")?;
        }
        let mut limits = [("since", since_ns), ("until", until_ns)].into_iter().filter(|(_, ns)| *ns > 0);
        limits.try_for_each(|(key, ns)| write!(f, "&{key}={}.{:09}", ns / 1_000_000_000, ns % 1_000_000_000))
    }
}

/// The channel and the contents of the first frame, and the bytes after it. `None` if the frame is incomplete.
pub fn split_frame(bytes: &[u8]) -> Option<(Channel, &[u8], &[u8])> {
    let (&[channel, _, _, _, length @ ..], rest) = bytes.split_first_chunk::<HEADER>()?;
    let (entry, rest) = rest.split_at_checked(u32::from_be_bytes(length) as usize)?;
    Some((channel.into(), entry, rest))
}

/// Finds the frames in a response that arrives in pieces of any length.
#[derive(Debug, Default)]
pub struct Splitter {
    unread: BytesMut,
}

impl Splitter {
    pub fn add(&mut self, piece: &[u8]) {
        self.unread.extend_from_slice(piece);
    }

    /// False in the middle of a frame.
    pub fn is_empty(&self) -> bool {
        self.unread.is_empty()
    }

    /// `None` until more has arrived.
    pub fn next_entry(&mut self) -> Option<(Channel, BytesMut)> {
        let (channel, entry, _) = split_frame(&self.unread)?;
        let end = HEADER + entry.len();
        Some((channel, self.unread.split_to(end).split_off(HEADER)))
    }
}

/// Writes a text for the client.
pub fn frame(channel: Channel, text: &[u8], is_terminal: bool) -> Bytes {
    let mut output = Vec::with_capacity(HEADER + text.len());
    append_frame(&mut output, channel, &[text], is_terminal);
    output.into()
}

/// Like [`frame`], for a text in several parts.
pub fn append_frame(output: &mut Vec<u8>, channel: Channel, parts: &[&[u8]], is_terminal: bool) {
    if !is_terminal {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        output.extend_from_slice(&[channel as u8, 0, 0, 0]);
        output.extend_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    }
    parts.iter().for_each(|part| output.extend_from_slice(part));
}

/// The text up to the first space, and the text after it. Entries begin with their time and details if a client asks for them.
pub fn split_word(text: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = text.splitn(2, |byte| *byte == b' ');
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn frames_are_found_however_they_are_cut(texts in prop::collection::vec(".{0,20}", 0..8), cut in 1..9_usize) {
            let answer: Vec<u8> =
                texts.iter().flat_map(|text| frame(Channel::Stderr, text.as_bytes(), false)).collect();
            let (mut splitter, mut found) = (Splitter::default(), Vec::new());
            for piece in answer.chunks(cut) {
                splitter.add(piece);
                while let Some((channel, entry)) = splitter.next_entry() {
                    prop_assert_eq!(channel, Channel::Stderr);
                    found.push(String::from_utf8(entry.to_vec()).unwrap());
                }
            }
            prop_assert_eq!(found, texts);
        }
    }

    #[test]
    fn entries_keep_their_channel() {
        for channel in [Channel::Stdout, Channel::Stderr, Channel::Server] {
            let mut splitter = Splitter::default();
            splitter.add(&frame(channel, b"text", false));
            assert_eq!(splitter.next_entry().unwrap().0, channel);
        }
    }

    #[test]
    fn lines_of_a_terminal_have_no_frames() {
        assert_eq!(frame(Channel::Stdout, b"one", true), "one");
    }
}
