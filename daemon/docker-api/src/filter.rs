//! Reads the filters of lists, and finds objects by their IDs and names.

use crate::error::ApiError;
use crate::wording::invalid_version;
use hyper::StatusCode;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use std::collections::BTreeMap;

/// The parameters of a query, decoded.
#[derive(Debug, Default)]
pub struct Query(BTreeMap<String, String>);

impl Query {
    pub fn parse(query: Option<&str>) -> Self {
        let decode =
            |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
        let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        Self(
            pairs
                .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
                .map(|(k, v)| (decode(k), decode(v)))
                .collect(),
        )
    }

    pub fn get(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    /// As in Docker, every value is true except those listed here.
    pub fn is_set(&self, key: &str) -> bool {
        !matches!(self.get(key).trim().to_ascii_lowercase().as_str(), "" | "0" | "no" | "false" | "none")
    }

    /// The version at which the client read the object that it now changes. `object` is a noun, such as `service`.
    pub fn version(&self, object: &str) -> Result<u64, ApiError> {
        let given = self.get("version");
        given.parse().map_err(|error| invalid_version(object, given, &error))
    }
}

/// The values for each key. An object must match at least one value of each key. For `label` it must match all values.
#[derive(Debug, Default, PartialEq)]
pub struct Filters(BTreeMap<String, Vec<String>>);

impl Filters {
    /// Rejects a key that is not `known`.
    pub fn parse(text: &str, known: &[&str]) -> Result<Self, ApiError> {
        let filters = Self::parse_any(text)?;
        if let Some(key) = filters.0.keys().find(|key| !known.contains(&key.as_str())) {
            return Err(ApiError::bad_request(format!("Invalid filter '{key}'")));
        }
        Ok(filters)
    }

    /// Accepts every key, and both forms: `{"name":{"web":true}}` and `{"name":["web"]}`.
    pub fn parse_any(text: &str) -> Result<Self, ApiError> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let unreadable = || ApiError::bad_request(format!("invalid filter JSON: {text}"));
        let given: BTreeMap<String, Value> = serde_json::from_str(text).map_err(|_| unreadable())?;
        let mut filters = BTreeMap::new();
        for (key, values) in given {
            let values = match values {
                Value::Object(set) => set.into_iter().map(|(value, _)| value).collect(),
                Value::Array(list) => {
                    let texts = list.iter().map(|value| value.as_str().map(str::to_owned));
                    texts.collect::<Option<Vec<String>>>().ok_or_else(unreadable)?
                }
                _ => return Err(unreadable()),
            };
            filters.insert(key, values);
        }
        Ok(Self(filters))
    }

    pub fn values(&self, key: &str) -> &[String] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    /// True if there is no such filter, or one of its values matches.
    pub fn allows(&self, key: &str, matches: impl Fn(&str) -> bool) -> bool {
        let values = self.values(key);
        values.is_empty() || values.iter().any(|value| matches(value))
    }

    /// `labels` is a JSON object.
    pub fn allows_labels(&self, key: &str, labels: &Value) -> bool {
        self.values(key).iter().all(|wanted| match wanted.split_once('=') {
            Some((name, value)) => labels.get(name).and_then(Value::as_str) == Some(value),
            None => labels.get(wanted).is_some(),
        })
    }
}

/// Finds an object by its full ID, its name, or an ID prefix.
pub fn resolve<'a, T>(
    all: &'a [T],
    what: &str,
    reference: &str,
    id_and_name: impl Fn(&T) -> (&str, &str),
) -> Result<&'a T, ApiError> {
    let (mut by_id, mut by_name, mut by_prefix) = (Vec::new(), Vec::new(), Vec::new());
    for object in all {
        let (id, name) = id_and_name(object);
        if id == reference {
            by_id.push(object);
        }
        if name == reference {
            by_name.push(object);
        }
        if id.starts_with(reference) {
            by_prefix.push(object);
        }
    }
    for found in [by_id, by_name, by_prefix] {
        match found.as_slice() {
            [] => {}
            [object] => return Ok(object),
            several => {
                let message = format!("{what} {reference} is ambiguous ({} matches found)", several.len());
                return Err(ApiError::new(StatusCode::BAD_REQUEST, message));
            }
        }
    }
    Err(ApiError::not_found(what, reference))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn both_forms_of_filters_are_read() {
        for text in [r#"{"name":{"web":true,"db":true}}"#, r#"{"name":["db","web"]}"#] {
            let filters = Filters::parse(text, &["name"]).unwrap();
            assert!(filters.allows("name", |value| value == "web") && filters.allows("id", |_| false));
            assert!(!filters.allows("name", |value| value == "other"));
        }
        assert_eq!(
            Filters::parse(r#"{"x":["y"]}"#, &["name"]).unwrap_err().to_string(),
            "Invalid filter 'x'"
        );
        for text in ["{", "[]", r#"{"name":1}"#, r#"{"name":[1]}"#] {
            assert_eq!(Filters::parse(text, &["name"]).unwrap_err().status, 400, "{text}");
        }
    }

    #[test]
    fn all_labels_must_match() {
        let labels = json!({ "a": "b", "c": "" });
        let allows = |text: &str| Filters::parse(text, &["label"]).unwrap().allows_labels("label", &labels);
        assert!(allows(r#"{"label":["a=b","c"]}"#));
        assert!(!allows(r#"{"label":["a=b","d"]}"#));
        assert!(!allows(r#"{"label":["a=x"]}"#));
    }

    #[test]
    fn lookup_prefers_id_then_name_then_id_prefix() {
        let all = [("abc1", "x"), ("abc2", "abc"), ("q", "abc1"), ("r", "q")];
        let found = |reference: &str| resolve(&all, "node", reference, |one| (one.0, one.1)).map(|one| one.0);
        assert_eq!(found("abc1"), Ok("abc1"));
        assert_eq!(found("abc"), Ok("abc2"));
        assert_eq!(found("q"), Ok("q"));
        assert_eq!(found("ab").unwrap_err().to_string(), "node ab is ambiguous (2 matches found)");
        assert_eq!(found("z").unwrap_err(), ApiError::not_found("node", "z"));
    }

    #[test]
    fn query_is_decoded() {
        let query = Query::parse(Some("force=1&filters=%7B%22a%22%3A+1%7D&x"));
        assert!(query.is_set("force") && !query.is_set("x") && !query.is_set("other"));
        assert_eq!(query.get("filters"), r#"{"a": 1}"#);
        assert_eq!(Query::parse(Some("version=7")).version("service"), Ok(7));
    }
}
