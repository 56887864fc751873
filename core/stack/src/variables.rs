//! Replaces `${NAME}` and its forms by the values of variables, and reads `.env` files.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// Finds the value of a variable.
pub type Lookup<'l> = &'l dyn Fn(&str) -> Option<String>;

/// How deeply the defaults of variables may be nested.
const MAX_NESTING: usize = 32;
/// For all values of a stack's files together, and for those of one env file.
const MAX_SUBSTITUTED_BYTES: usize = 16 << 20;

/// Replaces variables in texts. Its errors quote no part of a text, which may be a password with a dollar sign in it.
#[derive(Default)]
pub struct Expander {
    /// The names of variables that have no value and no default. They count as empty.
    pub unset: Vec<String>,
    /// The names and values of the variables that were inserted, in order.
    pub inserted: Vec<(String, String)>,
    inserted_bytes: usize,
}

impl Expander {
    pub fn expand(&mut self, text: &str, lookup: Lookup<'_>) -> Result<String, String> {
        self.expand_nested(text, lookup, 0)
    }

    fn expand_nested(&mut self, text: &str, lookup: Lookup<'_>, depth: usize) -> Result<String, String> {
        if depth > MAX_NESTING {
            return Err(format!("variables are nested deeper than the limit of {MAX_NESTING} levels"));
        }
        let mut expanded = String::with_capacity(text.len());
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            expanded.push_str(before);
            if let Some(after) = after.strip_prefix('$') {
                expanded.push('$');
                rest = after;
            } else if let Some(after) = after.strip_prefix('{') {
                let end = closing_brace(after).ok_or("a ${ has no closing brace; write $$ for a dollar")?;
                let (inside, next) = after.split_at_checked(end).unwrap_or((after, ""));
                expanded.push_str(&self.value(inside, lookup, depth)?);
                rest = next.strip_prefix('}').unwrap_or_default();
            } else {
                let (name, next) = after.split_at_checked(name_length(after)).unwrap_or((after, ""));
                expanded.push_str(&self.value(name, lookup, depth)?);
                rest = next;
            }
        }
        expanded.push_str(rest);
        Ok(expanded)
    }

    /// `NAME`, `NAME:-default`, `NAME-default`, `NAME:?message`, `NAME?message`, `NAME:+other` or `NAME+other`.
    fn value(&mut self, inside: &str, lookup: Lookup<'_>, depth: usize) -> Result<String, String> {
        let (name, form) = inside.split_at_checked(name_length(inside)).unwrap_or((inside, ""));
        if name.is_empty() {
            return Err("a $ names no variable; write $$ for a dollar".into());
        }
        // With a colon, an empty variable counts as not set.
        let (empty_is_set, form) = match form.strip_prefix(':') {
            Some(form) => (false, form),
            None => (true, form),
        };
        let found = lookup(name).filter(|value| empty_is_set || !value.is_empty());
        let mut operators = form.chars();
        match (operators.next(), operators.as_str(), found) {
            (None, _, None) if empty_is_set => {
                self.unset.push(name.to_owned());
                Ok(String::new())
            }
            (None, _, Some(value)) if empty_is_set => self.insert(name, value),
            (Some('-' | '?'), _, Some(value)) => self.insert(name, value),
            (Some('-'), text, None) | (Some('+'), text, Some(_)) => self.expand_nested(text, lookup, depth + 1),
            (Some('+'), _, None) => Ok(String::new()),
            (Some('?'), "", None) => Err(format!("variable {name} is not set: it must be set")),
            (Some('?'), message, None) => Err(format!("variable {name} is not set: {message}")),
            _ => Err("the form of a variable is not known: use ${NAME}, ${NAME:-default}, ${NAME:?message} or ${NAME:+other}".into()),
        }
    }

    fn insert(&mut self, name: &str, value: String) -> Result<String, String> {
        self.inserted_bytes = self.inserted_bytes.saturating_add(value.len());
        if self.inserted_bytes > MAX_SUBSTITUTED_BYTES {
            return Err(format!("variables expand to more than the limit of {MAX_SUBSTITUTED_BYTES} bytes"));
        }
        self.inserted.push((name.to_owned(), value.clone()));
        Ok(value)
    }
}

/// The position of the closing brace for a text that follows `${`. Defaults may have braces of their own.
fn closing_brace(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let mut before = ' ';
    for (at, character) in text.char_indices() {
        match character {
            '{' if before == '$' => depth += 1,
            '}' if depth == 0 => return Some(at),
            '}' => depth -= 1,
            _ => {}
        }
        before = character;
    }
    None
}

fn name_length(text: &str) -> usize {
    let is_name = |(at, byte): &(usize, u8)| {
        byte.is_ascii_alphabetic() || *byte == b'_' || (*at > 0 && byte.is_ascii_digit())
    };
    text.bytes().enumerate().take_while(is_name).count()
}

/// Reads `KEY=VALUE` lines, as in `.env`. Values may be quoted, also over several lines, and may name variables. The error has the number of its
/// line.
pub fn read_env(text: &str, lookup: Lookup<'_>) -> Result<BTreeMap<String, String>, (usize, String)> {
    let mut found: BTreeMap<String, String> = BTreeMap::new();
    let (mut rest, mut number) = (text.strip_prefix('\u{feff}').unwrap_or(text), 0);
    let mut expander = Expander::default();
    while !rest.is_empty() {
        let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        number += 1;
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            rest = after;
            continue;
        }
        // The value is taken from `rest`, not from `line`, because a quoted value may continue on the next lines.
        let (key, given) = match line.contains('=') {
            true => rest.split_once('=').unwrap_or((line, "")),
            false => (line, ""),
        };
        let key = key.trim();
        let key = key.strip_prefix("export ").unwrap_or(key).trim();
        if key.is_empty() || key.contains(char::is_whitespace) {
            return Err((number, "expected NAME=VALUE".into()));
        }
        // A name alone takes the value of the caller's variable.
        if !line.contains('=') {
            found.extend(lookup(key).map(|value| (key.to_owned(), value)));
            rest = after;
            continue;
        }
        let given = given.trim_start_matches([' ', '\t']);
        let quote = given.chars().next().filter(|quote| matches!(quote, '\'' | '"'));
        let begin = number;
        let value = match quote {
            Some(quote) => {
                let (inside, tail) = quoted(given, quote)
                    .ok_or_else(|| (number, format!("the value of {key} has no closing {quote}")))?;
                number += inside.matches('\n').count();
                rest = tail.split_once('\n').map_or("", |(_, next)| next);
                inside
            }
            None => {
                rest = after;
                without_comment(given.lines().next().unwrap_or_default().trim())
            }
        };
        let earlier = |name: &str| found.get(name).cloned().or_else(|| lookup(name));
        let value = match quote {
            Some('\'') => value.to_owned(),
            Some(_) => expander.expand(&unescaped(value), &earlier).map_err(|error| (begin, error))?,
            None => expander.expand(value, &earlier).map_err(|error| (begin, error))?,
        };
        found.insert(key.to_owned(), value);
    }
    Ok(found)
}

/// Splits a value at its closing quote. Between double quotes, a backslash keeps the next letter.
fn quoted(value: &str, quote: char) -> Option<(&str, &str)> {
    let inside = value.strip_prefix(quote)?;
    let mut letters = inside.char_indices();
    while let Some((at, letter)) = letters.next() {
        if letter == quote {
            return Some((inside.get(..at)?, inside.get(at + 1..)?));
        }
        if letter == '\\' && quote == '"' {
            letters.next();
        }
    }
    None
}

/// Variables are replaced afterwards, so `\$` becomes `$$`, which stands for a dollar.
fn unescaped(text: &str) -> String {
    let (mut plain, mut letters) = (String::with_capacity(text.len()), text.chars());
    while let Some(letter) = letters.next() {
        match (letter, if letter == '\\' { letters.next() } else { None }) {
            ('\\', Some('n')) => plain.push('\n'),
            ('\\', Some('r')) => plain.push('\r'),
            ('\\', Some('t')) => plain.push('\t'),
            ('\\', Some('$')) => plain.push_str("$$"),
            ('\\', Some(other @ ('"' | '\\'))) => plain.push(other),
            ('\\', Some(other)) => plain.extend(['\\', other]),
            _ => plain.push(letter),
        }
    }
    plain
}

fn without_comment(value: &str) -> &str {
    value.split_once(" #").map_or(value, |(value, _)| value.trim_end())
}

/// Reads the lines of an `env_file` of a service as Docker's client does: nothing is replaced, and quotes belong to the value.
pub fn read_plain_env(text: &str, lookup: Lookup<'_>) -> Vec<String> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let lines = text.lines().map(str::trim_start).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let one = |line: &str| match line.split_once('=') {
        Some(_) => Some(line.to_string()),
        None => lookup(line.trim()).map(|value| format!("{}={value}", line.trim())),
    };
    lines.filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(name: &str) -> Option<String> {
        match name {
            "TAG" => Some("1.5".into()),
            "EMPTY" => Some(String::new()),
            _ => None,
        }
    }

    #[test]
    fn all_forms_of_variables_are_replaced() {
        for (text, expected) in [
            ("nginx:$TAG", "nginx:1.5"),
            ("nginx:${TAG}-x", "nginx:1.5-x"),
            ("${NO:-8080}:80", "8080:80"),
            ("${EMPTY:-a}${EMPTY-b}", "a"),
            ("${NO:-${TAG}}", "1.5"),
            ("${NO:-http://x/{y}}", "http://x/{y}"),
            ("${TAG:+set}${NO+set}", "set"),
            ("$$HOME $${X}", "$HOME ${X}"),
            ("${TAG?needed}", "1.5"),
        ] {
            let mut expander = Expander::default();
            assert_eq!(expander.expand(text, &lookup).as_deref(), Ok(expected), "{text}");
            assert!(expander.unset.is_empty(), "{text}: {:?}", expander.unset);
        }
        let mut expander = Expander::default();
        assert_eq!(expander.expand("a${NO}b", &lookup).as_deref(), Ok("ab"));
        assert_eq!(expander.unset, ["NO"]);
        for (text, said) in [
            ("${NO:?give a tag}", "variable NO is not set: give a tag"),
            ("${EMPTY:?}", "variable EMPTY is not set: it must be set"),
            ("100$", "write $$ for a dollar"),
            ("${TAG", "no closing brace"),
            ("${TAG/x/y}", "is not known"),
        ] {
            let error = Expander::default().expand(text, &lookup).unwrap_err();
            assert!(error.contains(said), "{text}: {error}");
        }
    }

    #[test]
    fn env_files_are_read_as_people_write_them() {
        let text =
            "\u{feff}# comment\r\nA=1\r\nexport B = \"x y\" \nC='$TAG'\nD=$TAG # why\nE=${A}2\nTAG\nNO\n";
        let read = read_env(text, &lookup).unwrap();
        let pairs: Vec<(&str, &str)> =
            read.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        assert_eq!(
            pairs,
            [("A", "1"), ("B", "x y"), ("C", "$TAG"), ("D", "1.5"), ("E", "12"), ("TAG", "1.5")]
        );
        assert_eq!(read_env("A=1\nnot a name=2\n", &lookup).unwrap_err().0, 2);
        let text = "Q=\"say \\\"hi\\\" \\$5\"\nKEY=\"-----BEGIN-----\nabc\n-----END-----\"\nN='a\\nb'\nLAST=\"x\\ny\" # two lines\n";
        let read = read_env(text, &lookup).unwrap();
        assert_eq!(
            (read["Q"].as_str(), read["KEY"].as_str()),
            ("say \"hi\" $5", "-----BEGIN-----\nabc\n-----END-----")
        );
        assert_eq!((read["N"].as_str(), read["LAST"].as_str()), ("a\\nb", "x\ny"));
        assert_eq!(read_env("A=1\nB=\"open\nC=2\n", &lookup).unwrap_err().0, 2);
        assert_eq!(read_plain_env("# c\nA=\"x\"\nTAG\nNO\n", &lookup), ["A=\"x\"", "TAG=1.5"]);
    }

    #[test]
    fn env_file_errors_quote_no_value_and_name_their_limit() {
        let doubling = "A=0123456789\n".to_owned() + &"A=$A$A\n".repeat(60);
        let nested = format!("A={}{}", "${NO:-".repeat(100), "}".repeat(100));
        for (text, expected) in [
            ("my key=s3cret", "expected NAME=VALUE"),
            ("PW=a$-s3cret", "names no variable"),
            ("PW=a${s3cret", "no closing brace"),
            ("PW=a${s3cret!}", "is not known"),
            (&doubling, "limit of 16777216 bytes"),
            (&nested, "limit of 32 levels"),
        ] {
            let (_, error) = read_env(text, &lookup).unwrap_err();
            assert!(error.contains(expected) && !error.contains("s3cret"), "{error}");
        }
    }
}
