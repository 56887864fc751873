//! Lists names in a sentence.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// `h1`, `h1 and h2`, `h1, h2 and 5 more`.
pub fn name_some<'a>(names: impl Iterator<Item = &'a str>, limit: usize) -> String {
    let names: Vec<&str> = names.collect();
    let (named, unnamed) = names.split_at(names.len().min(limit));
    match named {
        [] => String::new(),
        _ if !unnamed.is_empty() => format!("{} and {} more", named.join(", "), unnamed.len()),
        [only] => String::from(*only),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}
