//! Replaces `${NAME}` and its forms by the values of variables.

use std::collections::BTreeSet;

/// Finds the value of a variable.
pub type Lookup<'l> = &'l dyn Fn(&str) -> Option<String>;

/// How deeply the defaults of variables may be nested.
const MAX_NESTING: usize = 32;
/// This limit and the next apply to all of a stack's files together, and separately to each env file.
const MAX_SUBSTITUTED_BYTES: usize = 16 << 20;
const MAX_SUBSTITUTIONS: usize = 1_000_000;

/// Replaces variables in texts. Its errors quote no part of a text, which may be a password with a dollar sign in it.
#[derive(Default)]
pub struct Expander {
    /// The names of variables that have no value and no default. They count as empty.
    pub unset: BTreeSet<String>,
    /// The names of variables that have no value, where the text says what applies instead.
    pub defaulted: BTreeSet<String>,
    /// The names and values of the variables that were inserted, in order.
    pub inserted: Vec<(String, String)>,
    substitutions: usize,
    substituted_bytes: usize,
}

impl Expander {
    pub fn expand(&mut self, text: &str, lookup: Lookup<'_>) -> Result<String, String> {
        self.expand_nested(text, lookup, 0)
    }

    /// True once a limit on all texts together is exceeded. Every further variable is an error.
    pub fn is_exhausted(&self) -> bool {
        self.substitutions > MAX_SUBSTITUTIONS || self.substituted_bytes > MAX_SUBSTITUTED_BYTES
    }

    /// Returns the value of a variable, and counts it toward the limits.
    pub fn look_up(&mut self, name: &str, lookup: Lookup<'_>) -> Result<Option<String>, String> {
        let value = if self.is_exhausted() { None } else { lookup(name) };
        self.substitutions += 1;
        self.substituted_bytes += value.as_ref().map_or(0, String::len);
        if self.substituted_bytes > MAX_SUBSTITUTED_BYTES {
            return Err(format!("variables expand to more than the limit of {MAX_SUBSTITUTED_BYTES} bytes"));
        }
        if self.substitutions > MAX_SUBSTITUTIONS {
            return Err(format!("variable substitutions exceed the limit of {MAX_SUBSTITUTIONS}"));
        }
        Ok(value)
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
                let end = closing_brace(after)
                    .ok_or("`${` has no closing brace; write `$$` for a literal dollar sign")?;
                let (inside, next) = after.split_at_checked(end).unwrap_or((after, ""));
                expanded.push_str(&self.value(inside, lookup, depth)?);
                rest = next.strip_prefix('}').unwrap_or_default();
            } else if name_length(after) == 0 {
                expanded.push('$');
                rest = after;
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
            return Err(
                "`${` is not followed by a variable name; write `$$` for a literal dollar sign".into()
            );
        }
        // With a colon, an empty variable counts as not set.
        let (has_colon, form) = match form.strip_prefix(':') {
            Some(form) => (true, form),
            None => (false, form),
        };
        let found = self.look_up(name, lookup)?;
        if found.is_none() && !form.is_empty() {
            self.defaulted.insert(name.to_owned());
        }
        let found = match found {
            Some(value) if has_colon && value.is_empty() => None,
            found => found,
        };
        let mut characters = form.chars();
        let operator = characters.next();
        let argument = characters.as_str();
        match (operator, found) {
            (None, None) if !has_colon => {
                self.unset.insert(name.to_owned());
                Ok(String::new())
            }
            (None, Some(value)) if !has_colon => Ok(self.insert(name, value)),
            (Some('-' | '?'), Some(value)) => Ok(self.insert(name, value)),
            (Some('-'), None) | (Some('+'), Some(_)) => self.expand_nested(argument, lookup, depth + 1),
            (Some('+'), None) => Ok(String::new()),
            (Some('?'), None) if argument.is_empty() => Err(format!("required variable \"{name}\" is not set")),
            (Some('?'), None) => Err(format!("required variable \"{name}\" is not set: {argument}")),
            _ => Err("invalid interpolation format; use `${NAME}`, `${NAME:-default}`, `${NAME:?message}` or `${NAME:+other}`".into()),
        }
    }

    fn insert(&mut self, name: &str, value: String) -> String {
        self.inserted.push((name.to_owned(), value.clone()));
        value
    }
}

/// The position of the closing brace for a text that follows `${`. A default may have braces of its own, as JSON does. If they are not
/// balanced, the last brace closes the variable, as in Compose.
fn closing_brace(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'{' => depth += 1,
            b'}' if depth == 0 => return Some(at),
            b'}' => depth -= 1,
            _ => {}
        }
    }
    text.rfind('}')
}

fn name_length(text: &str) -> usize {
    let is_name = |(at, byte): &(usize, u8)| {
        byte.is_ascii_alphabetic() || *byte == b'_' || (*at > 0 && byte.is_ascii_digit())
    };
    text.bytes().enumerate().take_while(is_name).count()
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
            ("^/old$ $(date) $1 100$", "^/old$ $(date) $1 100$"),
            (r#"${TAG:-{"k":{}}} ${NO:-{"k":{}}}"#, r#"1.5 {"k":{}}"#),
            ("${NO:-{{.Task.Slot}}}", "{{.Task.Slot}}"),
            ("${NO:-a{b}", "a{b"),
        ] {
            let mut expander = Expander::default();
            assert_eq!(expander.expand(text, &lookup).as_deref(), Ok(expected), "{text}");
            assert!(expander.unset.is_empty(), "{text}: {:?}", expander.unset);
        }
        let mut expander = Expander::default();
        assert_eq!(expander.expand("a${NO}b", &lookup).as_deref(), Ok("ab"));
        assert_eq!(Vec::from_iter(expander.unset), ["NO"]);
        for (text, said) in [
            ("${NO:?give a tag}", "required variable \"NO\" is not set: give a tag"),
            ("${EMPTY:?}", "required variable \"EMPTY\" is not set"),
            ("${1}", "write `$$` for a literal dollar sign"),
            ("${TAG", "no closing brace"),
            ("${TAG/x/y}", "invalid interpolation format"),
        ] {
            let error = Expander::default().expand(text, &lookup).unwrap_err();
            assert!(error.contains(said), "{text}: {error}");
        }
    }
}
