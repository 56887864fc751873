//! Lists names in a sentence.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// `h1`, `h1 and h2`, `h1, h2 and 5 more`.
pub fn name_some<'a>(names: impl Iterator<Item = &'a str>, limit: usize) -> String {
    let names: Vec<&str> = names.collect();
    let (named, more) = names.split_at(names.len().min(limit));
    match (named, more.len()) {
        ([], _) => String::new(),
        ([rest @ .., last], 0) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        (named, 0) => named.join(", "),
        (named, more) => format!("{} and {more} more", named.join(", ")),
    }
}
