//! Logs of containers, as Docker's API sends them.
//!
//! Without a terminal, each line is a frame: a byte for the channel, three zero bytes, the length in four bytes, and the line. With a
//! terminal there are only lines.

use hyper::body::Bytes;
use tokio_util::bytes::BytesMut;

const HEADER: usize = 8;
/// The size limit of a line, in bytes. Engines cut lines at 16 KiB, and may add labels to each.
const MAX_LINE: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Channel {
    Stdout = 1,
    Stderr = 2,
    /// A server error. Clients stop reading there.
    Server = 3,
}

/// Finds the entries in a response that arrives in pieces of any length.
#[derive(Debug)]
pub struct Splitter {
    is_terminal: bool,
    unread: BytesMut,
}

impl Splitter {
    pub fn new(is_terminal: bool) -> Self {
        Self { is_terminal, unread: BytesMut::new() }
    }

    pub fn add(&mut self, piece: &[u8]) {
        self.unread.extend_from_slice(piece);
    }

    /// `None` until more has arrived.
    pub fn next_entry(&mut self) -> Option<(Channel, BytesMut)> {
        if self.is_terminal {
            let end = match self.unread.iter().position(|byte| *byte == b'\n') {
                Some(newline) => newline + 1,
                None if self.unread.len() >= MAX_LINE => MAX_LINE,
                None => return None,
            };
            return Some((Channel::Stdout, self.unread.split_to(end)));
        }
        let [channel, _, _, _, length @ ..] = *self.unread.first_chunk::<HEADER>()?;
        let end = HEADER.saturating_add(u32::from_be_bytes(length) as usize);
        if self.unread.len() < end {
            return None;
        }
        let mut frame = self.unread.split_to(end);
        let entry = frame.split_off(HEADER);
        let known = [Channel::Stderr, Channel::Server].into_iter().find(|known| *known as u8 == channel);
        Some((known.unwrap_or(Channel::Stdout), entry))
    }

    /// Returns the remainder after the response has ended: a terminal's last line, if it has no newline.
    pub fn rest(self) -> Option<(Channel, BytesMut)> {
        (self.is_terminal && !self.unread.is_empty()).then_some((Channel::Stdout, self.unread))
    }
}

/// Writes a text for the client.
pub fn frame(channel: Channel, text: &[u8], is_terminal: bool) -> Bytes {
    if is_terminal {
        return Bytes::copy_from_slice(text);
    }
    let length = u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[channel as u8, 0, 0, 0], length.as_slice(), text].concat().into()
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
            let (mut splitter, mut found) = (Splitter::new(false), Vec::new());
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
            let mut splitter = Splitter::new(false);
            splitter.add(&frame(channel, b"text", false));
            assert_eq!(splitter.next_entry().unwrap().0, channel);
        }
    }

    #[test]
    fn lines_of_a_terminal_have_no_frames() {
        let mut splitter = Splitter::new(true);
        splitter.add(b"one\r\ntw");
        assert_eq!(splitter.next_entry().unwrap().1, "one\r\n");
        assert_eq!(splitter.next_entry(), None);
        splitter.add(b"o");
        assert_eq!(splitter.rest().unwrap().1, "two");
        assert_eq!(frame(Channel::Stdout, b"one", true), "one");
    }
}
