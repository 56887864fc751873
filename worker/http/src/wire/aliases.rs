//! Stand-ins for the paths that a client puts into HPACK's dynamic table.
//!
//! Both ends evict entries by size, so a path must keep its length there, and an escaped one is longer. h2 gets an alias of the original
//! length instead. It begins with `?`, as no real path does, and continues with a number.

use std::collections::VecDeque;

/// Enough for the dynamic table, and for the requests that h2 has read but not yet handed over.
const MAX_BYTES: usize = 64 * 1024;
/// Each entry counts this much more than its path, so that there are fewer entries than numbers.
const ENTRY_BYTES: usize = 32;

type Key = [u8; 3];

#[derive(Debug, Default)]
pub struct Aliases {
    paths: VecDeque<(Key, Vec<u8>)>,
    bytes: usize,
    count: u16,
}

impl Aliases {
    /// Returns an alias of this length, unless that is too short for one.
    pub fn add(&mut self, path: Vec<u8>, length: usize) -> Option<Vec<u8>> {
        let padding = length.checked_sub(size_of::<Key>())?;
        self.count = self.count.wrapping_add(1);
        // The 64 characters from `?` on are valid in a query.
        let digit = |value: u16| b'?' + (value % 64) as u8;
        let key = [b'?', digit(self.count / 64), digit(self.count)];
        self.bytes += path.len() + ENTRY_BYTES;
        self.paths.push_back((key, path));
        while self.bytes > MAX_BYTES {
            self.bytes -= self.paths.pop_front()?.1.len() + ENTRY_BYTES;
        }
        Some(key.into_iter().chain(std::iter::repeat_n(b'-', padding)).collect())
    }

    pub fn path_of(&self, alias: &[u8]) -> Option<&[u8]> {
        self.paths.iter().rfind(|(key, _)| alias.starts_with(key)).map(|(_, path)| path.as_slice())
    }
}
