//! Supports the common part of Go's templates for `--format`: `{{.A.B}}`, `{{json .A}}` and `{{index .Map "key"}}`.

use super::plain;
use serde_json::Value;
use std::fmt;
use swarm_model::escape_json;

/// Fields that are maps with arbitrary keys, such as labels. A missing key in them is not an error.
const MAPS: [&str; 6] = ["Labels", "Attributes", "Options", "AuxiliaryAddresses", "Containers", "Sysctls"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Template {
    parts: Vec<Part>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Field(Vec<String>),
    Json(Vec<String>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TemplateError {
    Unclosed,
    Unsupported { action: String },
    NoSuchField { field: String, known: Vec<String> },
    NoFieldsInside { field: String },
}

impl fmt::Display for TemplateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unclosed => f.write_str("invalid template: `{{` has no matching `}}`"),
            Self::Unsupported { action } => write!(
                f,
                "invalid template: unsupported action `{{{{{action}}}}}`; expected `{{{{.Field}}}}`, `{{{{json .Field}}}}` or \
                 `{{{{index .Field \"key\"}}}}`"
            ),
            Self::NoSuchField { field, known } => {
                write!(f, "invalid template: unknown field `{field}`; expected one of {}", known.join(", "))
            }
            Self::NoFieldsInside { field } => {
                write!(f, "invalid template: cannot access `{field}` because its parent is not an object")
            }
        }
    }
}

impl std::error::Error for TemplateError {}

impl Template {
    pub fn parse(text: &str) -> Result<Self, TemplateError> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("{{") {
            let (action, next) = after.split_once("}}").ok_or(TemplateError::Unclosed)?;
            parts.push(Part::Text(unescape(before)));
            let action = action.trim();
            parts.push(
                parse_action(action)
                    .ok_or_else(|| TemplateError::Unsupported { action: action.to_owned() })?,
            );
            rest = next;
        }
        parts.push(Part::Text(unescape(rest)));
        Ok(Self { parts })
    }

    /// Fails if the template names a field that `example` does not have.
    pub fn check(&self, example: &Value) -> Result<(), TemplateError> {
        self.parts.iter().try_for_each(|part| match part {
            Part::Text(_) => Ok(()),
            Part::Field(path) | Part::Json(path) => check_path(path, example),
        })
    }

    /// The text for one object. `json` is its JSON form, with the fields in their defined order.
    pub fn fill(&self, value: &Value, json: &str) -> String {
        let part = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Field(path) => plain::line(&go_text(find(path, value))),
            Part::Json(path) if path.is_empty() => json.to_owned(),
            Part::Json(path) => escape_json(&find(path, value).to_string()),
        };
        self.parts.iter().map(part).collect()
    }

    /// The header line: `{{.ManagerStatus}}` becomes `MANAGER STATUS`.
    pub fn headers(&self) -> String {
        let part = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Field(path) | Part::Json(path) => path.last().map(|name| spaced(name)).unwrap_or_default(),
        };
        self.parts.iter().map(part).collect()
    }
}

/// Reads the text between `{{` and `}}`. `None` if the action is not supported.
fn parse_action(action: &str) -> Option<Part> {
    if let Some(arguments) = action.strip_prefix("index ") {
        let (path, quoted_key) = arguments.trim().split_once(char::is_whitespace)?;
        let key = quoted_key.trim().strip_prefix('"')?.strip_suffix('"')?;
        let mut path = parse_path(path)?;
        path.push(key.to_owned());
        return Some(Part::Field(path));
    }
    let words: Vec<&str> = action.split_whitespace().collect();
    match words.as_slice() {
        [path] => parse_path(path).map(Part::Field),
        ["json", path] => parse_path(path).map(Part::Json),
        _ => None,
    }
}

/// Reads a path: `.` is the whole object, `.A.B` a field of a field.
fn parse_path(text: &str) -> Option<Vec<String>> {
    if text == "." {
        return Some(Vec::new());
    }
    let names: Vec<String> = text.strip_prefix('.')?.split('.').map(str::to_owned).collect();
    if names.iter().any(String::is_empty) { None } else { Some(names) }
}

fn check_path(path: &[String], example: &Value) -> Result<(), TemplateError> {
    let mut current = example;
    for (depth, name) in path.iter().enumerate() {
        let so_far = || format!(".{}", path.iter().take(depth + 1).cloned().collect::<Vec<_>>().join("."));
        let Value::Object(fields) = current else {
            return Err(TemplateError::NoFieldsInside { field: so_far() });
        };
        current = match fields.get(name) {
            Some(value) => value,
            None => {
                let known = fields.keys().map(|key| format!(".{key}")).collect();
                return Err(TemplateError::NoSuchField { field: so_far(), known });
            }
        };
        // The rest of the path is a key of the map, which the example need not have.
        if MAPS.contains(&name.as_str()) {
            return Ok(());
        }
    }
    Ok(())
}

fn find<'a>(path: &[String], value: &'a Value) -> &'a Value {
    let mut current = value;
    for (depth, name) in path.iter().enumerate() {
        let Some(found) = current.get(name) else { return &Value::Null };
        current = found;
        // The keys of these maps may have dots, as in `.Labels.com.example.tier`, so the rest of the path is one key.
        let rest = path.get(depth + 1..).unwrap_or_default();
        if MAPS.contains(&name.as_str()) && !rest.is_empty() {
            return current.get(rest.join(".")).unwrap_or(&Value::Null);
        }
    }
    current
}

/// A value as Go prints it: text without quotes, lists as `[a b]`, objects as `map[k:v]`. A missing value gives an empty text.
fn go_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(values) => format!("[{}]", values.iter().map(go_text).collect::<Vec<_>>().join(" ")),
        Value::Object(fields) => {
            let entries: Vec<_> =
                fields.iter().map(|(key, value)| format!("{key}:{}", go_text(value))).collect();
            format!("map[{}]", entries.join(" "))
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

/// Replaces `\t` and `\n` by a tab and a line break, because shells pass them on unchanged.
fn unescape(text: &str) -> String {
    text.replace("\\t", "\t").replace("\\n", "\n")
}

/// `ManagerStatus` → `MANAGER STATUS`, `NodeID` → `NODE ID`.
fn spaced(name: &str) -> String {
    let mut text = String::new();
    let mut follows_lowercase = false;
    for c in name.chars() {
        if c.is_uppercase() && follows_lowercase {
            text.push(' ');
        }
        follows_lowercase = c.is_lowercase();
        text.extend(c.to_uppercase());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn fill(template: &str) -> Result<String, TemplateError> {
        let value = json!({"ID": "a1", "Self": true, "N": 3, "Spec": {"Labels": {"a.b": "c", "data center": "b 7"}, "List": ["x", "y"]},
            "Nothing": null});
        let template = Template::parse(template)?;
        template.check(&value)?;
        Ok(template.fill(&value, "{whole}"))
    }

    #[test]
    fn fields_are_filled_in_as_go_writes_them() {
        assert_eq!(fill("{{.ID}}\\t{{ .Self }} {{.N}}").unwrap(), "a1\ttrue 3");
        assert_eq!(fill("{{.Spec.List}} {{.Spec.Labels}}").unwrap(), "[x y] map[a.b:c data center:b 7]");
        assert_eq!(fill("{{json .}} {{json .Spec.List}} {{json .ID}}").unwrap(), r#"{whole} ["x","y"] "a1""#);
        assert_eq!(fill(r#"{{index .Spec.Labels "a.b"}}{{.Spec.Labels.a.b}}"#).unwrap(), "cc");
        assert_eq!(fill(r#"{{ index .Spec.Labels "data center" }}"#).unwrap(), "b 7");
        assert_eq!(fill("[{{.Spec.Labels.nope}}{{.Nothing}}]").unwrap(), "[]");
    }

    /// A value must not add lines or columns, and JSON must decode to the stored value.
    #[test]
    fn control_characters_in_values_are_escaped() {
        let labels = json!({"Labels": {"a": "b\nforged\tx\u{9b}2J\u{202e}"}});
        let fill = |text: &str| Template::parse(text).unwrap().fill(&labels, "");
        let shown = r"b\nforged\tx\u{9b}2J\u{202e}";
        assert_eq!(fill(r#"{{index .Labels "a"}}"#), shown);
        assert_eq!(fill("{{.Labels}}"), format!("map[a:{shown}]"));
        let json = fill("{{json .Labels}}");
        assert!(!json.contains(['\u{9b}', '\u{202e}']), "{json:?}");
        assert_eq!(serde_json::from_str::<Value>(&json).unwrap(), labels["Labels"]);
    }

    #[test]
    fn unknown_fields_are_errors() {
        let error = fill("{{.Id}}").unwrap_err().to_string();
        assert_eq!(
            error,
            "invalid template: unknown field `.Id`; expected one of .ID, .N, .Nothing, .Self, .Spec"
        );
        assert!(fill("{{.ID.Name}}").unwrap_err().to_string().contains(".ID.Name"));
        for bad in [
            "{{.ID",
            "{{range .}}",
            "{{}}",
            "{{ID}}",
            "{{.A..B}}",
            "{{json}}",
            "{{index .Spec x}}",
            "{{.ID | lower}}",
        ] {
            assert!(Template::parse(bad).is_err(), "{bad} was accepted");
        }
    }

    #[test]
    fn headers_are_spaced_words() {
        assert_eq!(Template::parse("{{.ID}}\\t{{.ManagerStatus}}").unwrap().headers(), "ID\tMANAGER STATUS");
        assert_eq!(Template::parse("{{.Spec.NodeID}}").unwrap().headers(), "NODE ID");
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_or_refused_without_panic(text in "[{}. a-zA-Z\"\\\\é]{0,24}") {
            if let Ok(template) = Template::parse(&text) {
                let _ = template.check(&json!({}));
                let _ = template.fill(&json!({}), "");
            }
        }
    }
}
