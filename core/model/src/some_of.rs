//! Shortens a list of names for a message.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Maximum number of names in one line.
const MAX_NAMED: usize = 8;

/// The first few names, and how many more there are.
pub fn some_of(names: &[String]) -> String {
    let some = names.iter().take(MAX_NAMED).cloned().collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_NAMED) {
        0 => some,
        more => format!("{some} and {more} more"),
    }
}
