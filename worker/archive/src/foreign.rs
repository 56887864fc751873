//! Describes the metadata of an archive that Linux cannot store, which mostly comes from macOS.

use crate::entry::{Entry, Kind};
use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;

const MAX_NAMES: usize = 8;
const MAX_NAME_CHARS: usize = 100;

#[derive(Debug, Default)]
pub struct ForeignMetadata {
    /// The names of attributes and pax records.
    skipped: BTreeSet<String>,
    has_more: bool,
    apple_doubles: u64,
}

impl ForeignMetadata {
    pub(crate) fn note_skipped(&mut self, name: &[u8]) {
        self.skipped.insert(String::from_utf8_lossy(name).chars().take(MAX_NAME_CHARS).collect());
        if self.skipped.len() > MAX_NAMES {
            self.skipped.pop_last();
            self.has_more = true;
        }
    }

    /// AppleDouble files are unpacked, as by GNU tar: a volume that is served to Macs may really have them.
    pub(crate) fn note_entry(&mut self, Entry { path, kind, .. }: &Entry) {
        let has_prefix = path.file_name().is_some_and(|name| name.as_bytes().starts_with(b"._"));
        self.apple_doubles += u64::from(has_prefix && matches!(kind, Kind::File { .. }));
    }

    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.skipped.is_empty() {
            let names: Vec<String> = self.skipped.iter().map(|name| format!("{name:?}")).collect();
            let more = if self.has_more { " and more" } else { "" };
            warnings.push(format!("skipped unsupported file attributes: {}{more}", names.join(", ")));
        }
        if self.apple_doubles > 0 {
            warnings.push(format!(
                "unpacked macOS metadata as ordinary files named `._*` ({} in all); to omit them, run tar with `COPYFILE_DISABLE=1`",
                self.apple_doubles
            ));
        }
        warnings
    }
}
