//! The files and variables from which a stack is read.

use crate::fields::{Findings, text};
use crate::variables::Lookup;
use crate::yaml::{MAX_FILE_BYTES, Node};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::string::ToString;
use alloc::vec::Vec;

#[derive(Debug, Clone)]
pub struct Source {
    /// The file's name in messages.
    pub name: String,
    pub text: String,
}

pub struct Inputs<'i> {
    /// The stack's name.
    pub stack: &'i str,
    /// Later files change what earlier ones say.
    pub files: Vec<Source>,
    pub variables: Lookup<'i>,
    /// Reads a file that the stack names, relative to the folder of the first one. The error says why it cannot be read.
    /// A file can be endless, so this stops one byte after [`MAX_FILE_BYTES`].
    pub read: &'i dyn Fn(&str) -> Result<Vec<u8>, String>,
    /// True if there is such a file.
    pub exists: &'i dyn Fn(&str) -> bool,
    /// Makes such a path absolute.
    pub absolute: &'i dyn Fn(&str) -> String,
}

/// Files are UTF-8, or UTF-16 with a byte order mark.
pub fn decode(data: &[u8]) -> Result<String, String> {
    if data.len() > MAX_FILE_BYTES {
        return Err(format!("it exceeds the limit of {MAX_FILE_BYTES} bytes"));
    }
    let wide = |data: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = data.chunks_exact(2).filter_map(|pair| Some(unit(pair.try_into().ok()?)));
        char::decode_utf16(units)
            .collect::<Result<String, _>>()
            .map_err(|_| "it is not valid UTF-16".to_string())
    };
    match data {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        _ => core::str::from_utf8(data).map(ToOwned::to_owned).map_err(|e| format!("it is not UTF-8: {e}")),
    }
}

/// A text that may be missing.
pub(crate) fn optional_text(node: Option<&Node>, findings: &Findings) -> Option<String> {
    text(node?, findings)
}
