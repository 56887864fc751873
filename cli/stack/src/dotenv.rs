//! Reads env files as Compose does. Messages quote no value, because env files hold passwords.

use crate::inputs::decode_lossy;
use crate::variables::{Expander, Lookup};
use std::collections::{BTreeMap, BTreeSet};

/// An error or a note about a line of an env file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnvProblem {
    /// 1-based.
    pub line: usize,
    pub text: String,
}

#[derive(Debug, Default)]
pub struct EnvVariables {
    pub values: BTreeMap<String, String>,
    /// The variables whose values refer to an unset variable, directly or through another one of these.
    pub incomplete: BTreeSet<String>,
}

/// Adds the variables of an env file to `variables`, and returns notes. In values, `shell` takes precedence over `variables`.
pub fn read_env(
    data: &[u8],
    shell: Lookup<'_>,
    variables: &mut EnvVariables,
) -> Result<Vec<EnvProblem>, EnvProblem> {
    let file = EnvFile::parse(data).map_err(|text| EnvProblem { line: 1, text })?;
    if let Some(error) = file.error {
        return Err(error);
    }
    let (mut expander, mut notes) = (Expander::default(), file.notes);
    for statement in &file.statements {
        let inserted_before = expander.inserted.len();
        let lookup = |name: &str| shell(name).or_else(|| variables.values.get(name).cloned());
        let value = statement.evaluate(&mut expander, &lookup)?;
        let uses_unset = !expander.unset.is_empty();
        let mut used = expander.inserted.iter().skip(inserted_before);
        let uses_incomplete = used.any(|(name, _)| variables.incomplete.contains(name));
        // A value that the shell overrides is never used, so it does not count as incomplete.
        if (uses_unset || uses_incomplete) && shell(&statement.key).is_none() {
            variables.incomplete.insert(statement.key.clone());
        } else if value.is_some() {
            variables.incomplete.remove(&statement.key);
        }
        notes.extend(statement.unset_notes(&mut expander));
        if let Some(value) = value {
            variables.values.insert(statement.key.clone(), value);
        }
    }
    Ok(notes)
}

/// True if `NAME=VALUE` is probably the last line of a key: its value is only Base64 padding or a closing quote.
pub fn is_stray_variable(entry: &str) -> bool {
    entry.split_once('=').is_some_and(|(_, value)| matches!(value, "=" | "\"" | "'" | "=\"" | "='"))
}

pub struct EnvFile {
    pub text: String,
    /// False if `text` has U+FFFD in place of invalid bytes. They are harmless in comments.
    is_valid_utf8: bool,
    /// Without the lines that have an error.
    pub statements: Vec<Statement>,
    pub notes: Vec<EnvProblem>,
    /// The first one.
    pub error: Option<EnvProblem>,
}

pub struct Statement {
    pub line: usize,
    pub key: String,
    pub value: Written,
    /// The line of the closing quote, if the value is wholly in quotes and shares its lines with no other statement.
    pub closing_line: Option<usize>,
}

/// A value without its quotes, escapes and comment.
pub enum Written {
    /// A name alone takes the value of the caller's variable.
    Inherited,
    Unquoted(String),
    SingleQuoted(String),
    DoubleQuoted(String),
}

impl Statement {
    pub fn evaluate(
        &self,
        expander: &mut Expander,
        lookup: Lookup<'_>,
    ) -> Result<Option<String>, EnvProblem> {
        let value = match &self.value {
            Written::Inherited => expander.look_up(&self.key, lookup),
            Written::SingleQuoted(text) => Ok(Some(text.clone())),
            Written::Unquoted(text) | Written::DoubleQuoted(text) => expander.expand(text, lookup).map(Some),
        };
        value.map_err(|text| EnvProblem { line: self.line, text })
    }

    /// Takes the variables that `evaluate` has found unset.
    pub fn unset_notes(&self, expander: &mut Expander) -> impl Iterator<Item = EnvProblem> + use<> {
        let line = self.line;
        std::mem::take(&mut expander.unset).into_iter().map(move |name| EnvProblem {
            line,
            text: format!("variable \"{name}\" is not set and defaults to an empty string; use single quotes for a literal `$`"),
        })
    }
}

impl EnvFile {
    /// Fails if the file cannot be decoded. A syntax error is kept in the result, because Docker's format may accept that line.
    pub fn parse(data: &[u8]) -> Result<Self, String> {
        let (text, is_valid_utf8) = decode_lossy(data)?;
        let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
        // A file without any line feed has classic Mac line endings, or only one line.
        let text = if text.contains('\n') { text.to_owned() } else { text.replace('\r', "\n") };
        let mut file = Self {
            text: text.clone(),
            is_valid_utf8,
            statements: Vec::new(),
            notes: Vec::new(),
            error: None,
        };
        let mut cursor = Cursor { rest: &text, line: 1 };
        while let Err(error) = file.parse_statements(&mut cursor) {
            file.error.get_or_insert(error);
            cursor.take_until(|next| next == '\n');
        }
        Ok(file)
    }

    /// Fails if `part`, a piece of `text`, had invalid UTF-8 in the file.
    pub fn check_encoding(&self, part: &str, line: usize) -> Result<(), EnvProblem> {
        if self.is_valid_utf8 || !part.contains(char::REPLACEMENT_CHARACTER) {
            return Ok(());
        }
        Err(EnvProblem { line, text: "this line is not valid UTF-8".into() })
    }

    /// Stops at the start of a statement that has an error.
    fn parse_statements(&mut self, cursor: &mut Cursor<'_>) -> Result<(), EnvProblem> {
        // The line on which the last quoted value ended.
        let mut quote_line = None;
        while cursor.skip_to_statement() {
            let line = cursor.line;
            let follows_quote = quote_line == Some(line);
            let mut after = *cursor;
            let mut statement = after.statement().map_err(|text| EnvProblem {
                line,
                text: if follows_quote { "unexpected text after the closing quote".into() } else { text },
            })?;
            self.check_encoding(&statement.key, line)?;
            match &statement.value {
                Written::Inherited if follows_quote => {
                    self.notes.push(EnvProblem {
                        line,
                        text: "the text after the closing quote is ignored".into(),
                    });
                    *cursor = after;
                    continue;
                }
                Written::Inherited => {}
                Written::Unquoted(text) => self.check_encoding(text, line)?,
                Written::SingleQuoted(text) | Written::DoubleQuoted(text) => {
                    self.check_encoding(text, line)?;
                    quote_line = Some(after.line);
                    statement.closing_line = quote_line.filter(|_| !follows_quote && after.is_at_line_end());
                }
            }
            *cursor = after;
            self.statements.push(statement);
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
struct Cursor<'t> {
    rest: &'t str,
    line: usize,
}

impl<'t> Cursor<'t> {
    /// Returns the text before the first character that matches, or all of it.
    fn take_until(&mut self, is_end: impl FnMut(char) -> bool) -> &'t str {
        let (taken, rest) = self.rest.split_at(self.rest.find(is_end).unwrap_or(self.rest.len()));
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    /// Skips the next character if it is in `any_of`, and returns whether it was.
    fn eat(&mut self, any_of: &[char]) -> bool {
        let Some(rest) = self.rest.strip_prefix(any_of) else { return false };
        self.rest = rest;
        true
    }

    /// True if at most a comment is left on this line.
    fn is_at_line_end(&self) -> bool {
        self.rest
            .trim_start_matches([' ', '\t', '\r'])
            .chars()
            .next()
            .is_none_or(|next| matches!(next, '\n' | '#'))
    }

    /// Skips whitespace and comments. Returns false at the end.
    fn skip_to_statement(&mut self) -> bool {
        loop {
            self.take_until(|next| !next.is_whitespace());
            if !self.eat(&['#']) {
                return !self.rest.is_empty();
            }
            self.take_until(|next| next == '\n');
        }
    }

    fn statement(&mut self) -> Result<Statement, String> {
        let line = self.line;
        let before_value = self.take_until(|next| matches!(next, '=' | ':' | '\n')).trim_end();
        let after_export = before_value.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t']));
        let key = after_export.unwrap_or(before_value).trim_start();
        if key.is_empty()
            || key.contains(|character: char| character.is_whitespace() || matches!(character, '"' | '\''))
        {
            return Err("expected NAME=VALUE".into());
        }
        let value = if self.eat(&['=', ':']) { self.value(key)? } else { Written::Inherited };
        Ok(Statement { line, key: key.to_owned(), value, closing_line: None })
    }

    fn value(&mut self, key: &str) -> Result<Written, String> {
        self.take_until(|next| next == '\n' || !next.is_whitespace());
        let unclosed = || format!("the value of \"{key}\" has no closing quote");
        if self.eat(&['\'']) {
            Ok(Written::SingleQuoted(self.quoted('\'').ok_or_else(unclosed)?.replace("\\'", "'")))
        } else if self.eat(&['"']) {
            Ok(Written::DoubleQuoted(unescaped(self.quoted('"').ok_or_else(unclosed)?)))
        } else {
            let line = self.take_until(|next| next == '\n');
            Ok(Written::Unquoted(
                line.split_once(" #").map_or(line, |(value, _)| value).trim_end().to_owned(),
            ))
        }
    }

    /// Returns the text before the closing quote. A quote after a backslash does not close it.
    fn quoted(&mut self, quote: char) -> Option<&'t str> {
        let mut is_escaped = false;
        let inside = self.take_until(|next| {
            let is_end = next == quote && !is_escaped;
            is_escaped = next == '\\' && !is_escaped;
            is_end
        });
        self.eat(&[quote]).then_some(inside)
    }
}

/// Resolves the escapes of a double-quoted value. Variables are replaced afterward, so `\$` becomes `$$`.
fn unescaped(text: &str) -> String {
    const ESCAPES: [(&str, &str); 10] = [
        ("a", "\x07"),
        ("b", "\x08"),
        ("f", "\x0c"),
        ("n", "\n"),
        ("r", "\r"),
        ("t", "\t"),
        ("v", "\x0b"),
        ("$", "$$"),
        ("\"", "\""),
        ("\\", "\\"),
    ];
    let (mut plain, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, after)) = rest.split_once('\\') {
        plain.push_str(before);
        if let Some((character, next)) = octal(after) {
            plain.push(character);
            rest = next;
        } else {
            let known =
                ESCAPES.iter().find_map(|(name, meaning)| Some((*meaning, after.strip_prefix(name)?)));
            let (meaning, next) = known.unwrap_or(("\\", after));
            plain.push_str(meaning);
            rest = next;
        }
    }
    plain + rest
}

/// Splits off a zero and three octal digits.
fn octal(text: &str) -> Option<(char, &str)> {
    let (digits, rest) = text.strip_prefix('0')?.split_at_checked(3)?;
    // `from_str_radix` would accept a sign.
    if digits.starts_with('+') {
        return None;
    }
    let code = u8::from_str_radix(digits, 8).ok()?;
    Some((code.into(), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(data: &[u8]) -> Result<(BTreeMap<String, String>, Vec<EnvProblem>), EnvProblem> {
        let mut variables = EnvVariables::default();
        let notes = read_env(data, &|name| (name == "TAG").then(|| "1.5".into()), &mut variables)?;
        Ok((variables.values, notes))
    }

    /// The expected values are those of `docker compose config`.
    #[test]
    fn values_are_read_as_by_compose() {
        for (text, expected) in [
            (&b"\xef\xbb\xbf# gr\xfcn\r\nA=1 # gr\xfcn\r\n"[..], "1"),
            (b"\xff\xfeA\0=\0x\0", "x"),
            (b"export\tA = \"x y\" # why", "x y"),
            (b"A: http://x?a=b#c", "http://x?a=b#c"),
            (b"A=\nB=2", ""),
            (b"B='1' A='$TAG \\n it\\'s'", "$TAG \\n it's"),
            (br#"A="say \"hi\" \$5 \0101\t\x\\""#, "say \"hi\" $5 A\t\\x\\"),
            (b"A=\"one\ntwo\"\n", "one\ntwo"),
            (b"TAG=file\nB=2\nA=$TAG-${B}", "1.5-2"),
            (b"A=ab$9cd$", "ab$9cd$"),
        ] {
            let (variables, notes) = read(text).unwrap();
            assert_eq!((variables["A"].as_str(), notes), (expected, Vec::new()), "{}", text.escape_ascii());
        }
    }

    #[test]
    fn values_that_are_cut_short_get_a_note() {
        let (variables, notes) = read(b"A=\"x\ny\"z\nB=pa$sword\n").unwrap();
        assert_eq!((variables["A"].as_str(), variables["B"].as_str()), ("x\ny", "pa"));
        assert_eq!(
            notes[0],
            EnvProblem { line: 2, text: "the text after the closing quote is ignored".into() }
        );
        assert!(
            notes[1].line == 3 && notes[1].text.starts_with("variable \"sword\" is not set"),
            "{notes:?}"
        );
    }

    #[test]
    fn errors_name_the_line_and_quote_no_value() {
        let doubling = format!("A='0123456789'{}", " A=\"$A$A\"".repeat(60));
        let nested = format!("A={}{}", "${NO:-".repeat(100), "}".repeat(100));
        for (text, expected) in [
            (&b"my key=s3cret"[..], "expected NAME=VALUE"),
            (b"PW=\"s3cret\nC=2", "no closing quote"),
            (br#"PW="{"s3cret":1}""#, "after the closing quote"),
            (b"PW=s3cret\xfc", "not valid UTF-8"),
            (b"PW=a${s3cret", "no closing brace"),
            (b"PW=a${s3cret!}", "invalid interpolation format"),
            (doubling.as_bytes(), "limit of 16777216 bytes"),
            (nested.as_bytes(), "limit of 32 levels"),
        ] {
            let EnvProblem { line, text } = read(&[b"X=1\n", text].concat()).unwrap_err();
            assert!(line == 2 && text.contains(expected) && !text.contains("s3cret"), "{line}: {text}");
        }
    }
}
