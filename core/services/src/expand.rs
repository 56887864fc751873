//! Replaces `{{…}}` in a text, as Go's templates do. Supports values, string literals, comments and trim markers, but no `if`, `range` or
//! pipelines.

use alloc::string::{String, ToString};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{{{{{given}}}}} is not known: use .Service.ID, .Service.Name, .Node.ID, .Node.Hostname, .Node.Platform.OS, \
     .Node.Platform.Architecture, .Task.ID, .Task.Name, .Task.Slot, index .Service.Labels \"NAME\", or {{{{\"{{{{\"}}}} for \
     literal braces"
)]
pub struct ExpandError {
    pub given: String,
}

/// `evaluate` returns the value of an expression that is neither a string literal nor a comment.
pub fn expand(text: &str, evaluate: &dyn Fn(&str) -> Option<String>) -> Result<String, ExpandError> {
    let mut expanded = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, begun)) = rest.split_once("{{") {
        let Some((action, after)) = split_action(begun) else { break };
        // `{{-` and `-}}` remove the white space beside them.
        expanded.push_str(if action.starts_with('-') { before.trim_end() } else { before });
        rest = if action.ends_with('-') { after.trim_start() } else { after };
        let expression = action.trim_matches('-').trim();
        if !(expression.starts_with("/*") && expression.ends_with("*/")) {
            let value = string_literal(expression).or_else(|| evaluate(expression));
            expanded.push_str(&value.ok_or_else(|| ExpandError { given: expression.to_string() })?);
        }
    }
    expanded.push_str(rest);
    Ok(expanded)
}

/// Splits at the `}}` that closes an action. `text` begins after the `{{`.
fn split_action(text: &str) -> Option<(&str, &str)> {
    let is_comment = text.trim_start_matches('-').trim_start().starts_with("/*");
    let closing = if is_comment { closing_of_comment(text) } else { closing_outside_quotes(text) };
    // If a quote or comment is not closed, the action ends at the first braces and is reported as unknown.
    let (action, rest) = text.split_at_checked(closing.or_else(|| text.find("}}"))?)?;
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
            (Some(b'"'), b'\\') => drop(bytes.next()),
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
        None => serde_json::from_str(text).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(text: &str) -> Result<String, ExpandError> {
        expand(text, &|name| (name == ".Slot").then(|| "2".into()))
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
    fn unknown_expression_is_named() {
        for (text, given) in [("{{.Name}}", ".Name"), (r#"{{"a}} b"#, r#""a"#), ("{{`a` `b`}}", "`a` `b`")] {
            assert_eq!(expanded(text).unwrap_err().given, given);
        }
    }
}
