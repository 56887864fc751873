//! Chooses the names of exported files, and the keys in them. The names in a swarm are free text, and can collide.

use std::collections::{BTreeMap, BTreeSet};

/// Leaves room for a number and an extension in a file name.
const MAX_STEM: usize = 64;

/// Gives each name of the swarm its own name in the export.
#[derive(Default)]
pub struct UniqueNames {
    chosen: BTreeMap<String, String>,
    /// In lower case, because stack names and some file systems ignore case.
    taken: BTreeSet<String>,
}

impl UniqueNames {
    /// Returns `wanted`, with a number if another name has it already. The same `name` always gets the same result.
    pub fn choose(&mut self, name: &str, wanted: &str) -> String {
        if let Some(chosen) = self.chosen.get(name) {
            return chosen.clone();
        }
        let (mut candidate, mut number) = (String::from(wanted), 1);
        while !self.taken.insert(candidate.to_lowercase()) {
            number += 1;
            candidate = format!("{wanted}-{number}");
        }
        self.chosen.insert(name.into(), candidate.clone());
        candidate
    }

    pub fn has(&self, name: &str) -> bool {
        self.chosen.contains_key(name)
    }
}

/// Reduces a name to ASCII letters, digits and the characters in `allowed`. The result begins with a letter or digit, so it is neither a
/// hidden file nor a flag.
pub fn file_stem(name: &str, allowed: &str) -> String {
    let name = name.trim_start_matches(|character: char| !character.is_ascii_alphanumeric());
    let replace = |character: char| {
        if character.is_ascii_alphanumeric() || allowed.contains(character) { character } else { '_' }
    };
    if name.is_empty() { "unnamed".into() } else { name.chars().take(MAX_STEM).map(replace).collect() }
}
