//! Free text from operators and nodes: what it may contain, and how to show it safely on a terminal.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use core::fmt::{self, Write};

/// How many characters of a rejected text an error repeats.
const MAX_REPEATED_CHARACTERS: usize = 80;

/// True for characters that change a terminal's output instead of being shown: control characters (C1 too), line breaks, and
/// characters that change the direction of the text (Unicode's `Bidi_Control`).
pub fn is_control_character(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Shows text in one line, with escapes such as `\n` and `\u{9b}` for control characters.
#[derive(Debug, Clone, Copy)]
pub struct Escaped<'a>(pub &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| match is_control_character(c) {
            true => write!(f, "{}", c.escape_default()),
            false => f.write_char(c),
        })
    }
}

/// Replaces control characters inside JSON strings by escapes (`\u009b`). Parsers read the same value as before.
pub fn escape_json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        // Lower characters are already escaped, or are white space between the values.
        if c > ' ' && is_control_character(c) {
            // Writing to a string does not fail.
            let _ = write!(escaped, "\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    #[error(
        "{what} {given:?} is not one line of plain text: leave out line breaks and other control characters"
    )]
    NotPlain { what: String, given: String },
    #[error(
        "host name {given:?} is not a DNS name: labels of 1 to 63 letters, digits, '-' or '_', with dots \
         between them; choose one with `swarmd --hostname`"
    )]
    NotAHostName { given: String },
}

/// Rejects control characters.
pub fn check_text(what: &str, text: &str) -> Result<(), TextError> {
    match text.chars().any(is_control_character) {
        true => Err(TextError::NotPlain { what: what.to_string(), given: shorten(text) }),
        false => Ok(()),
    }
}

/// As [`check_text`], for the keys and values of a map. `what` names one entry, as in "label".
pub fn check_pairs(what: &str, pairs: &BTreeMap<String, String>) -> Result<(), TextError> {
    pairs.iter().try_for_each(|(key, value)| {
        check_text(what, key)?;
        check_text(&format!("the value of {what} {key}"), value)
    })
}

pub(crate) fn shorten(text: &str) -> String {
    text.chars().take(MAX_REPEATED_CHARACTERS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HARMFUL: &str = "a\u{1b}[7m\u{9b}2J\r\n\t\u{7f}\u{202e}b\u{2028}\u{2066}\0";

    #[test]
    fn control_characters_are_shown_as_escapes() {
        let shown = Escaped(HARMFUL).to_string();
        assert_eq!(shown, r"a\u{1b}[7m\u{9b}2J\r\n\t\u{7f}\u{202e}b\u{2028}\u{2066}\u{0}");
        let plain = r"größe λ 🙂 C:\temp";
        assert_eq!(Escaped(plain).to_string(), plain);
    }

    #[test]
    fn only_control_characters_inside_json_strings_are_escaped() {
        let json = "[\n  \"a\u{9b}\u{7f}\u{202e}b\\n\"\n]";
        assert_eq!(escape_json(json), "[\n  \"a\\u009b\\u007f\\u202eb\\n\"\n]");
    }

    #[test]
    fn an_error_shows_rejected_text_with_escapes() {
        let pairs = [("rack".to_string(), "a\nforged".to_string())].into();
        let said = check_pairs("label", &pairs).unwrap_err().to_string();
        assert!(said.starts_with(r#"the value of label rack "a\nforged" is not one line"#), "{said}");
        assert!(check_pairs("label", &[("a\u{202e}b".to_string(), String::new())].into()).is_err());
        assert!(
            check_pairs("label", &[("größe".to_string(), "ein Satz, mit Leerzeichen".to_string())].into())
                .is_ok()
        );
        assert!(crate::check_host_name("h 1").is_err());
    }
}
