//! Keeps the values of variables out of messages. They may be secrets, and the messages end up in CI logs.
//!
//! Variables are replaced before the fields are read, so a message that quotes a field cannot tell where its text came from.

use crate::problem::{At, Problem};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A shorter value is not a secret, and would match parts of the message's own words.
const MIN_HIDDEN_BYTES: usize = 4;

/// For each position in the files: which of the inserted variables are in the value that begins there, at any depth.
#[derive(Default)]
pub struct Substitutions(BTreeMap<At, Range<usize>>);

impl Substitutions {
    /// A mapping can have the position of its first key. It is recorded later, and has that key's variables too.
    pub fn record(&mut self, at: At, inserted: Range<usize>) {
        if !inserted.is_empty() {
            self.0.insert(at, inserted);
        }
    }

    /// Writes `${NAME}` for the value of each variable that was inserted at a problem's position. `problems` are sorted.
    pub fn hide_values(&self, problems: &mut [Problem], inserted: &[(String, String)]) {
        for problems in problems.chunk_by_mut(|a, b| a.at == b.at) {
            let range = problems.first().and_then(|first| self.0.get(&first.at));
            let here = range.and_then(|range| inserted.get(range.clone())).unwrap_or_default();
            // The longest value goes first, because it may contain another one.
            let values: BTreeSet<_> =
                here.iter().map(|(name, value)| (Reverse(value.len()), value.trim(), name)).collect();
            for (_, value, name) in values.into_iter().filter(|(_, value, _)| value.len() >= MIN_HIDDEN_BYTES)
            {
                for problem in problems.iter_mut() {
                    problem.text = hide_value(&problem.text, name, value);
                }
            }
        }
    }
}

/// Replaces `value` by `${name}`. A message has the value either as it is, or escaped by `{:?}`.
fn hide_value(text: &str, name: &str, value: &str) -> String {
    let quoted = format!("{value:?}");
    let escaped = quoted.get(1..quoted.len() - 1).unwrap_or(value);
    let shown = if text.contains(value) { value } else { escaped };
    text.replace(shown, &format!("${{{name}}}"))
}
