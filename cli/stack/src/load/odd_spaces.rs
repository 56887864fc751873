//! Names the no-break spaces and similar characters that spoil a file. To YAML they are letters, and editors show them as spaces.

use super::Loader;
use crate::yaml::space_name;
use crate::{At, Problem};
use std::collections::BTreeSet;

fn is_odd_space(character: char) -> bool {
    character.is_whitespace() && !character.is_ascii()
}

impl Loader<'_> {
    /// The YAML reader rejects those in the indentation.
    pub(super) fn find_odd_spaces(&self, file: usize, text: &str) {
        let mut by_line = self.odd_spaces.borrow_mut();
        // The parser may notice only on the next line that a key or an item has not ended.
        let mut previous = None;
        for (text, line) in text.lines().zip(1..) {
            if text.trim().is_empty() || text.trim_start().starts_with('#') {
                continue;
            }
            let own = first_odd_space(text).map(|(column, space)| problem(At { file, line, column }, space));
            by_line.extend(own.clone().or(previous).map(|problem| ((file, line), problem)));
            previous = own;
        }
    }

    /// Adds the spaces that may have caused these errors.
    pub(super) fn with_odd_spaces(&self, mut errors: Vec<Problem>) -> Vec<Problem> {
        let by_line = self.odd_spaces.borrow();
        let causes = errors.iter().filter_map(|error| by_line.get(&(error.at.file, error.at.line)));
        errors.extend(BTreeSet::from_iter(causes.cloned()));
        errors
    }

    /// `text` is a value without quotes.
    pub(super) fn note_odd_space(&self, at: At, text: &str) {
        let mut ends = text.chars().next().into_iter().chain(text.chars().next_back());
        if let Some(space) = ends.find(|end| is_odd_space(*end)) {
            let name = space_name(space);
            self.findings.note(at, format!("{name} is part of this value; remove it, or quote the value"));
        }
    }
}

/// Returns its column. One between two words is ordinary text.
fn first_odd_space(line: &str) -> Option<(usize, char)> {
    let characters = Vec::from_iter(line.chars());
    let is_in_word = |index: usize| characters.get(index).is_some_and(|one| one.is_alphanumeric());
    let mut after_indent = line.chars().enumerate().skip_while(|(_, one)| one.is_whitespace());
    let (index, space) = after_indent
        .find(|(index, one)| is_odd_space(*one) && !(is_in_word(index - 1) && is_in_word(index + 1)))?;
    Some((index + 1, space))
}

fn problem(at: At, space: char) -> Problem {
    Problem::new(
        at,
        format!("YAML reads {} as a letter; replace it with an ordinary space", space_name(space)),
    )
}
