//! Writes values as human-editable YAML. Any text reads back as the same text, as a key and as a value.

use serde_json::Value as Json;
use swarm_model::is_control_character;

/// These come first, in this order. The others follow by name.
const FIRST: [&str; 3] = ["version", "services", "image"];
/// YAML would read these words as booleans or null without quotes.
const WORDS: [&str; 10] = ["true", "false", "yes", "no", "on", "off", "null", "y", "n", "~"];
/// YAML limits a key that has no `?` before it to 1024 characters.
const MAX_IMPLICIT_KEY_BYTES: usize = 1000;

/// What contains a value. The top level counts as a mapping.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Parent {
    Mapping,
    List,
}

pub fn write(value: &Json) -> String {
    lines(value, Parent::Mapping).into_iter().map(|line| line + "\n").collect()
}

fn lines(value: &Json, parent: Parent) -> Vec<String> {
    match value {
        Json::Object(fields) if !fields.is_empty() => {
            let mut fields: Vec<(&String, &Json)> = fields.iter().collect();
            fields.sort_by_key(|(key, _)| FIRST.iter().position(|first| first == key).unwrap_or(FIRST.len()));
            fields.into_iter().flat_map(|(key, value)| field(key, value, parent)).collect()
        }
        Json::Array(items) if !items.is_empty() => items.iter().flat_map(item).collect(),
        other => [scalar(other)].into(),
    }
}

/// `parent`: what contains this field's mapping. Users never choose the keys of a mapping in a list, so `mode` is not a label there.
fn field(key: &str, value: &Json, parent: Parent) -> Vec<String> {
    // Variables are not replaced in keys, so a `$` stays single.
    let mut head = text(key);
    let mut output = Vec::new();
    if head.len() > MAX_IMPLICIT_KEY_BYTES {
        // An explicit key has a line of its own, and the next line starts with the colon.
        output.push(format!("? {head}"));
        head.clear();
    }
    let is_block = match value {
        Json::Object(fields) => !fields.is_empty(),
        Json::Array(items) => !items.is_empty(),
        _ => false,
    };
    if parent == Parent::List
        && key == "mode"
        && let Some(mode) = value.as_str()
        && is_octal(mode)
    {
        // Docker's client needs the mode of a secret as an octal number, which JSON can only hold as text.
        output.push(format!("{head}: {mode}"));
    } else if is_block {
        output.push(format!("{head}:"));
        output.extend(lines(value, Parent::Mapping).into_iter().map(|line| format!("  {line}")));
    } else {
        output.push(format!("{head}: {}", scalar(value)));
    }
    output
}

fn is_octal(text: &str) -> bool {
    text.starts_with('0') && text.bytes().all(|byte| matches!(byte, b'0'..=b'7'))
}

fn item(value: &Json) -> Vec<String> {
    let numbered = lines(value, Parent::List).into_iter().enumerate();
    numbered.map(|(at, line)| format!("{}{line}", if at == 0 { "- " } else { "  " })).collect()
}

fn scalar(value: &Json) -> String {
    match value {
        // A single `$` would begin a variable.
        Json::String(value) => text(&value.replace('$', "$$")),
        other => other.to_string(),
    }
}

/// Quotes everything but words and paths that no YAML parser takes for anything else.
fn text(value: &str) -> String {
    let is_plain = value.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && value.chars().all(|character| character.is_ascii_alphanumeric() || "-_./".contains(character))
        && !WORDS.contains(&value.to_ascii_lowercase().as_str());
    if is_plain {
        return value.to_string();
    }
    // YAML understands the quotes of JSON, but forbids more characters, or takes them for line breaks.
    let escape = |character: char| {
        let is_forbidden =
            is_control_character(character) || matches!(character, '\u{feff}' | '\u{fffe}' | '\u{ffff}');
        if is_forbidden { format!("\\u{:04x}", u32::from(character)) } else { character.to_string() }
    };
    Json::from(value).to_string().chars().map(escape).collect()
}
