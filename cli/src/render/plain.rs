//! Escapes control characters in everything that is printed, because names and messages may come from other people.

use std::borrow::Cow;
use swarm_model::{Escaped, is_control_character};

/// Escapes a table cell, a value or a message, including its line breaks, so that it stays on one line.
pub fn line(text: &str) -> String {
    Escaped(text).to_string()
}

/// Escapes a text of several lines, such as instructions, and keeps its line breaks and tabs. Names inserted into it must have gone
/// through [`line`]. A text without control characters is not copied, so that secrets are not left in memory.
fn lines(text: &str) -> Cow<'_, str> {
    if !text.contains(|c: char| is_control_character(c) && !matches!(c, '\n' | '\t')) {
        return text.into();
    }
    let with_tabs = |row: &str| row.split('\t').map(line).collect::<Vec<_>>().join("\t");
    text.split('\n').map(with_tabs).collect::<Vec<_>>().join("\n").into()
}

/// The output of a `Printer`. Its values are escaped. The text of a template is not, so it can contain color codes.
#[derive(Debug)]
pub struct Rendered(pub(super) String);

/// Text that can be printed safely.
pub trait Printable {
    fn plain(&self) -> Cow<'_, str>;
}

impl Printable for Rendered {
    fn plain(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.0)
    }
}

impl Printable for str {
    fn plain(&self) -> Cow<'_, str> {
        lines(self)
    }
}

impl Printable for String {
    fn plain(&self) -> Cow<'_, str> {
        lines(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let given = "h3 \u{1b}[7mX\u{9b}2J\r\n\u{202e}evil\u{7f}";
        assert_eq!(line(given), r"h3 \u{1b}[7mX\u{9b}2J\r\n\u{202e}evil\u{7f}");
        assert_eq!("a\tb\n\nc\u{1b}[0m\n".plain(), "a\tb\n\nc\\u{1b}[0m\n");
        assert_eq!("größe λ 🙂\n".plain(), "größe λ 🙂\n");
    }
}
