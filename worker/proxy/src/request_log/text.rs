//! Stores the text that a client has sent, and makes it safe to show.

use std::fmt::Write;

/// These limits apply to the stored bytes, and again to the escaped text.
const MAX_METHOD_BYTES: usize = 24;
const MAX_HOST_BYTES: usize = 253;
const MAX_PATH_BYTES: usize = 255;
/// Java servers put the session into the path for clients without cookies.
const SESSION_PARAMETER: &str = ";jsessionid=";
const OMITTED: &str = "...";

/// A request's method, host and path in one buffer.
#[derive(Clone, Default)]
pub(super) struct RequestText {
    bytes: Vec<u8>,
    host_start: usize,
    path_start: usize,
}

impl RequestText {
    pub fn set(&mut self, method: &str, authority: &[u8], path: &[u8]) {
        self.bytes.clear();
        self.host_start = self.append(method.as_bytes(), MAX_METHOD_BYTES);
        self.path_start = self.append(authority, MAX_HOST_BYTES);
        self.append(path, MAX_PATH_BYTES);
    }

    /// Keeps one byte beyond the limit, which shows that there was more. Returns the new length.
    fn append(&mut self, part: &[u8], limit: usize) -> usize {
        self.bytes.extend_from_slice(part.get(..=limit).unwrap_or(part));
        self.bytes.len()
    }

    pub fn method(&self) -> String {
        escape(self.bytes.get(..self.host_start).unwrap_or_default(), MAX_METHOD_BYTES)
    }

    /// In lowercase, without a port or a trailing dot.
    pub fn host(&self) -> String {
        let host = self.bytes.get(self.host_start..self.path_start).unwrap_or_default();
        let name = match host {
            [b'[', ..] => host.split_inclusive(|byte| *byte == b']').next(),
            _ => host.split(|byte| matches!(byte, b':' | b'?')).next(),
        };
        let name = name.unwrap_or_default();
        escape(&name.strip_suffix(b".").unwrap_or(name).to_ascii_lowercase(), MAX_HOST_BYTES)
    }

    pub fn path(&self) -> String {
        let mut path = escape(self.bytes.get(self.path_start..).unwrap_or_default(), MAX_PATH_BYTES);
        if let Some(start) = path.to_ascii_lowercase().find(SESSION_PARAMETER) {
            path.replace_range(start + SESSION_PARAMETER.len().., OMITTED);
        }
        path
    }
}

/// Percent-encodes all but visible ASCII, so that a client can forge neither a line nor a field.
fn escape(bytes: &[u8], limit: usize) -> String {
    let mut text = String::with_capacity(bytes.len());
    for &byte in bytes {
        if text.len() >= limit {
            return text + OMITTED;
        } else if byte.is_ascii_graphic() {
            text.push(byte.into());
        } else {
            // Writing to a string does not fail.
            let _ = write!(text, "%{byte:02X}");
        }
    }
    text
}

#[cfg(test)]
#[test]
fn text_of_a_client_is_escaped_bounded_and_without_credentials() {
    let mut text = RequestText::default();
    text.set("GET", b"A.test.:80", b"/a b\x1b[2J\n\xff;JSESSIONID=secret");
    assert_eq!(
        [text.method(), text.host(), text.path()],
        ["GET", "a.test", "/a%20b%1B[2J%0A%FF;JSESSIONID=..."]
    );
    text.set(&"M".repeat(9_000), b"[::1]:80", &[0xff; 9_000]);
    assert_eq!(text.method(), "M".repeat(24) + "...");
    assert_eq!(text.host(), "[::1]");
    assert_eq!(text.path(), "%FF".repeat(85) + "...");
    assert!(text.bytes.len() < 300);
}
