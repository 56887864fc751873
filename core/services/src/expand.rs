//! Replaces `{{…}}` in a text, as Go's templates do. Supports values, string literals, comments and trim markers, but no `if`, `range` or
//! pipelines.

use alloc::string::String;
use core::cell::Cell;
use core::fmt;

/// For all fields of one container together, and for one secret or config. By default, Linux starts no process with a larger environment.
pub const MAX_EXPANDED_BYTES: usize = 2 << 20;

/// Never holds a part of the template, which may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ExpandError {
    #[error(
        "unknown placeholder at {0}: use .Service.ID, .Service.Name, .Node.ID, .Node.Hostname, .Node.Platform.OS, \
         .Node.Platform.Architecture, .Task.ID, .Task.Name, .Task.Slot, index .Service.Labels \"NAME\", or {{{{\"{{{{\"}}}} for \
         literal braces"
    )]
    Unknown(Position),
    #[error(
        "the placeholder at {0} names a secret or config that the task does not have, or that is not UTF-8"
    )]
    NoFile(Position),
    #[error("templates expand to more than the limit of {MAX_EXPANDED_BYTES} bytes")]
    TooLarge,
}

/// Where a placeholder begins. Lines and characters count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    line: usize,
    column: usize,
}

impl Position {
    fn after(text: &str) -> Self {
        let last_line = text.rsplit('\n').next().unwrap_or_default();
        Self { line: text.matches('\n').count() + 1, column: last_line.chars().count() + 1 }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// Why an expression has no value.
#[derive(Debug, Clone, Copy)]
pub enum NoValue {
    Unknown,
    NoFile,
}

/// Counts the bytes of all expansions that share one limit.
#[derive(Default)]
pub struct Budget(Cell<usize>);

impl Budget {
    fn append(&self, expanded: &mut String, text: &str) -> Result<(), ExpandError> {
        self.0.set(self.0.get().saturating_add(text.len()));
        if self.0.get() > MAX_EXPANDED_BYTES {
            return Err(ExpandError::TooLarge);
        }
        expanded.push_str(text);
        Ok(())
    }
}

/// `evaluate` returns the value of an expression that is neither a string literal nor a comment. The time is linear in the sizes of the
/// text and the result.
pub fn expand(
    text: &str,
    budget: &Budget,
    evaluate: &dyn Fn(&str) -> Result<String, NoValue>,
) -> Result<String, ExpandError> {
    let (mut expanded, mut rest) = (String::new(), text);
    while let Some((before, after_open)) = rest.split_once("{{")
        && after_open.contains("}}")
    {
        let offset = text.len() - rest.len() + before.len();
        let position = || Position::after(text.get(..offset).unwrap_or_default());
        let (action, after) = split_action(after_open).ok_or_else(|| ExpandError::Unknown(position()))?;
        // `{{-` and `-}}` remove the whitespace beside them.
        budget.append(&mut expanded, if action.starts_with('-') { before.trim_end() } else { before })?;
        rest = if action.ends_with('-') { after.trim_start() } else { after };
        let expression = action.trim_matches('-').trim();
        let is_comment = expression.starts_with("/*") && expression.ends_with("*/");
        if is_comment {
            continue;
        }
        let value = match string_literal(expression) {
            Some(literal) => literal,
            None => evaluate(expression).map_err(|reason| match reason {
                NoValue::Unknown => ExpandError::Unknown(position()),
                NoValue::NoFile => ExpandError::NoFile(position()),
            })?,
        };
        budget.append(&mut expanded, &value)?;
    }
    budget.append(&mut expanded, rest)?;
    Ok(expanded)
}

/// Splits at the `}}` that closes an action. `text` begins after the `{{`. `None` if a quote or comment is not closed.
fn split_action(text: &str) -> Option<(&str, &str)> {
    let is_comment = text.trim_start_matches('-').trim_start().starts_with("/*");
    let closing = if is_comment { closing_of_comment(text) } else { closing_outside_quotes(text) };
    let (action, rest) = text.split_at_checked(closing?)?;
    Some((action, rest.strip_prefix("}}")?))
}

fn closing_of_comment(text: &str) -> Option<usize> {
    let end = text.find("*/")?;
    Some(end + text.get(end..)?.find("}}")?)
}

fn closing_outside_quotes(text: &str) -> Option<usize> {
    let mut open_quote = None;
    let mut bytes = text.bytes().enumerate().peekable();
    while let Some((at, byte)) = bytes.next() {
        match (open_quote, byte) {
            (None, b'}') if bytes.peek().is_some_and(|(_, next)| *next == b'}') => return Some(at),
            (None, b'"' | b'`') => open_quote = Some(byte),
            (Some(b'"'), b'\\') => {
                // Skip the escaped byte.
                bytes.next();
            }
            (Some(quote), _) if byte == quote => open_quote = None,
            _ => {}
        }
    }
    None
}

/// The value of `"text"`, which may have escapes, or of a raw string in backticks.
pub fn string_literal(text: &str) -> Option<String> {
    let text = text.trim();
    match text.strip_prefix('`') {
        Some(raw) => raw.strip_suffix('`').filter(|raw| !raw.contains('`')).map(String::from),
        None if text.starts_with('"') => serde_json::from_str(text).ok(),
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(text: &str) -> Result<String, ExpandError> {
        expand(text, &Budget::default(), &|name| {
            (name == ".Slot").then(|| "2".into()).ok_or(NoValue::Unknown)
        })
    }

    #[test]
    fn values_literals_and_comments_are_replaced() {
        for (text, expected) in [
            ("{{ .Slot }}-{{.Slot}}", "2-2"),
            ("a \n{{- .Slot }} b {{ .Slot -}}\n c", "a2 b 2c"),
            ("no placeholder {{", "no placeholder {{"),
            (r#"{{"{{"}} .Name {{"}}"}}"#, "{{ .Name }}"),
            ("{{`{{ .Name }}`}}{{.Slot}}", "{{ .Name }}2"),
            ("{{ `a\\\n\"b` }}", "a\\\n\"b"),
            (r#"{{ "\"}}\"\n" }}"#, "\"}}\"\n"),
            (r#"a {{- "-" -}} b"#, "a-b"),
            ("a{{/* it's \" }} */}}b", "ab"),
        ] {
            assert_eq!(expanded(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn unknown_expression_is_reported_by_its_position() {
        for (text, line, column) in
            [("{{.Name}}", 1, 1), ("a\nä {{\"a}} b", 2, 3), ("{{.Slot}}{{`a` `b`}}", 1, 10)]
        {
            assert_eq!(expanded(text), Err(ExpandError::Unknown(Position { line, column })), "{text}");
        }
    }

    /// If it were accepted, each of many such placeholders would be searched to the end of the text.
    #[test]
    fn unclosed_quote_ends_the_expansion() {
        let result = expand(r#"{{a\"}}{{a\"}}"#, &Budget::default(), &|_| Ok(String::new()));
        assert_eq!(result, Err(ExpandError::Unknown(Position { line: 1, column: 1 })));
    }
}
