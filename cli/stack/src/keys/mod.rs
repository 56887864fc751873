//! The table of all keys of the Compose specification, and what a stack does with each.
//!
//! The readers take the keys that they apply. Whatever they leave is reported as its row says, so no key is dropped silently.
//! `docs/reference/compose-support.md` is generated from this table.

mod build;
mod deploy;
mod service;
mod service_parts;
mod top_level;

pub use build::*;
pub use deploy::*;
pub use service::*;
pub use service_parts::*;
pub use top_level::*;

/// The keys of one kind of mapping, or the options of one short syntax.
pub struct Section {
    /// Where it occurs. `*` stands for a name that the user chooses. Lists add nothing to a path.
    pub paths: &'static [&'static str],
    pub rows: &'static [Row],
}

pub struct Row {
    pub keys: &'static [&'static str],
    pub support: Support,
    /// A remark for the manual. For an ignored or rejected key, it gives the consequence and also appears in the message.
    pub text: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    Supported,
    /// The key requests behavior that always applies.
    Implied,
    /// Ignored with a note, unless its value is one of these, which match the actual behavior. This covers nested keys too.
    Ignored {
        unless: &'static [&'static str],
    },
    Rejected,
}

type Words = &'static [&'static str];

const fn supported(keys: Words, text: &'static str) -> Row {
    Row { keys, support: Support::Supported, text }
}

const fn implied(keys: Words, text: &'static str) -> Row {
    Row { keys, support: Support::Implied, text }
}

const fn ignored(keys: Words, text: &'static str) -> Row {
    ignored_unless(keys, &[], text)
}

const fn ignored_unless(keys: Words, unless: Words, text: &'static str) -> Row {
    Row { keys, support: Support::Ignored { unless }, text }
}

const fn rejected(keys: Words, text: &'static str) -> Row {
    Row { keys, support: Support::Rejected, text }
}

impl Section {
    pub fn row(&self, key: &str) -> Option<&'static Row> {
        self.rows.iter().find(|row| row.keys.contains(&key))
    }

    pub fn keys(&self) -> impl Iterator<Item = &'static str> {
        self.rows.iter().flat_map(|row| row.keys).copied()
    }
}

#[cfg(test)]
mod manual;
#[cfg(test)]
mod tests;
