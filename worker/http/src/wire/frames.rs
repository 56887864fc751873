//! Escapes the paths in an HTTP/2 connection's input, and drops its empty DATA frames, of which h2 allows only 100 per connection.

use super::aliases::Aliases;
use super::escape::Escaper;
use super::hpack;
use http::Uri;

/// The limit for a frame's payload. It is the protocol's default.
pub const MAX_FRAME_BYTES: u32 = 16 * 1024;

const PREFACE_BYTES: usize = 24;
const HEADER_BYTES: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The default filters the input from a server.
#[derive(Debug, Default)]
pub struct FrameFilter {
    /// This many of the next bytes pass unread.
    passing: usize,
    /// The start of a frame that cannot be judged yet.
    held: Vec<u8>,
    aliases: Aliases,
}

/// Each number is the length of the whole frame.
enum Verdict {
    Pass(usize),
    Replace(usize, Vec<u8>),
    Incomplete,
}

impl FrameFilter {
    pub fn for_client() -> Self {
        Self { passing: PREFACE_BYTES, ..Self::default() }
    }

    /// Takes the next bytes of the connection. Returns their replacement, if they need one.
    pub fn filter(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        if self.held.is_empty() {
            return self.scan(input);
        }
        let mut joined = std::mem::take(&mut self.held);
        joined.extend(input);
        self.scan(&joined).or(Some(joined))
    }

    /// True if the target must go through [`Self::resolve`].
    pub fn is_alias(uri: &Uri) -> bool {
        uri.path_and_query().is_some_and(|target| target.as_str().starts_with('?'))
    }

    /// The target that the client has sent.
    pub fn resolve(&self, alias: &Uri) -> Option<Uri> {
        let path = self.aliases.path_of(alias.path_and_query()?.as_str().as_bytes())?;
        let mut parts = alias.clone().into_parts();
        parts.path_and_query = Some(path.try_into().ok()?);
        Uri::from_parts(parts).ok()
    }

    fn scan(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        let mut output = Vec::new();
        // `output` replaces this many bytes.
        let mut replaced = 0;
        let mut position = self.passing;
        while let Some(rest @ [_, ..]) = input.get(position..) {
            let (length, replacement) = match self.judge(rest) {
                Verdict::Pass(length) => {
                    position += length;
                    continue;
                }
                Verdict::Replace(length, replacement) => (length, replacement),
                Verdict::Incomplete => {
                    self.held = rest.into();
                    (rest.len(), Vec::new())
                }
            };
            output.extend(input.get(replaced..position)?);
            output.extend(replacement);
            position += length;
            replaced = position;
        }
        self.passing = position - input.len();
        output.extend(input.get(replaced..).filter(|_| replaced > 0)?);
        Some(output)
    }

    fn judge(&mut self, input: &[u8]) -> Verdict {
        let Some(&[high, middle, low, kind, flags, ..]) = input.first_chunk::<HEADER_BYTES>() else {
            return Verdict::Incomplete;
        };
        let payload_bytes = u32::from_be_bytes([0, high, middle, low]);
        let length = HEADER_BYTES + payload_bytes as usize;
        if (kind, flags, payload_bytes) == (DATA, 0, 0) {
            return Verdict::Replace(length, Vec::new());
        }
        if kind != HEADERS || payload_bytes > MAX_FRAME_BYTES {
            return Verdict::Pass(length);
        }
        let Some(frame) = input.get(..length) else { return Verdict::Incomplete };
        self.escape_path(frame, flags).map_or(Verdict::Pass(length), |frame| Verdict::Replace(length, frame))
    }

    fn escape_path(&mut self, frame: &[u8], flags: u8) -> Option<Vec<u8>> {
        let mut block = frame.get(HEADER_BYTES..)?;
        let padding_bytes = if flags & PADDED == 0 { 0 } else { usize::from(*block.split_off_first()?) };
        let priority_bytes = if flags & PRIORITY == 0 { 0 } else { 5 };
        let padding = block.split_off(block.len().checked_sub(padding_bytes)?..)?;
        let field = hpack::find_path(block.get(priority_bytes..)?)?;
        let mut path = Escaper::default().escape(&field.value)?;
        if field.is_indexed {
            path = self.aliases.add(path, field.value.len())?;
        }
        let before = frame.get(..frame.len() - padding_bytes - field.from_value.len())?;
        let mut escaped = [before, &hpack::encode_string(&path), field.after_value, padding].concat();
        let payload_bytes = u32::try_from(escaped.len() - HEADER_BYTES).ok()?;
        let [_, length @ ..] = payload_bytes.to_be_bytes();
        *escaped.first_chunk_mut()? = length;
        (payload_bytes <= MAX_FRAME_BYTES).then_some(escaped)
    }
}
