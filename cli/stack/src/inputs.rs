//! The files and variables from which a stack is read.

use crate::build::BuildOptions;
use crate::variables::Lookup;
use crate::yaml::MAX_FILE_BYTES;
use std::collections::BTreeSet;

#[derive(Debug, Clone)]
pub struct Source {
    /// The file's name in messages.
    pub name: String,
    pub text: String,
}

pub struct Inputs<'i> {
    /// The stack's name.
    pub stack: &'i str,
    /// Later files override earlier ones.
    pub files: Vec<Source>,
    pub variables: Lookup<'i>,
    /// Reads a file that the stack names, relative to the directory of the first one. The error says why it cannot be read.
    /// A file can be endless, so this stops one byte after [`MAX_FILE_BYTES`].
    pub read: &'i dyn Fn(&str) -> Result<Vec<u8>, String>,
    /// True if there is such a file or directory. With a final `/`, only a directory counts.
    pub exists: &'i dyn Fn(&str) -> bool,
    /// Makes a path absolute. A relative path starts at the directory of the first file.
    pub absolute: &'i dyn Fn(&str) -> String,
}

/// The command-line options.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// If empty, the variable `COMPOSE_PROFILES` names the active profiles.
    pub profiles: Vec<String>,
    /// If `None`, the key `x-env-file-format` decides.
    pub env_file_format: Option<EnvFileFormat>,
    /// The files are not on a host of the cluster, so their relative paths probably mean nothing on the nodes.
    pub is_remote: bool,
    /// The variables whose values, in an env file, refer to an unset variable.
    pub incomplete_variables: BTreeSet<String>,
    pub build: BuildOptions,
}

/// How the `env_file` of a service is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnvFileFormat {
    /// As by `docker stack deploy`: everything after `=` is the value.
    Docker,
    /// As `.env`: with quotes, comments and variables.
    Compose,
}

/// Files are UTF-8, or UTF-16 with a byte order mark.
pub fn decode(data: &[u8]) -> Result<String, String> {
    let (text, is_valid) = decode_lossy(data)?;
    if is_valid {
        return Ok(text);
    }
    let valid_lines = text.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER)).count();
    Err(format!("line {} is not valid UTF-8", valid_lines + 1))
}

/// Like `decode`, but replaces invalid UTF-8 with U+FFFD. The flag is true if nothing was replaced.
pub(crate) fn decode_lossy(data: &[u8]) -> Result<(String, bool), String> {
    if data.len() > MAX_FILE_BYTES {
        return Err(format!("it exceeds the limit of {MAX_FILE_BYTES} bytes"));
    }
    match data {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            let text = swarm_model::text::decode(data).map_err(|_| "it is not valid UTF-16")?;
            Ok((text.into_owned(), true))
        }
        _ => Ok((String::from_utf8_lossy(data).into_owned(), std::str::from_utf8(data).is_ok())),
    }
}

#[test]
fn utf16_that_ends_within_a_character_is_rejected() {
    assert_eq!(decode(b"\xff\xfea\0").as_deref(), Ok("a"));
    assert_eq!(decode(b"\xfe\xff\0a").as_deref(), Ok("a"));
    assert_eq!(decode(b"\xff\xfea\0b"), Err("it is not valid UTF-16".into()));
}
