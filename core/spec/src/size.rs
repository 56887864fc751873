//! Bounds a JSON document before it is parsed. A parsed value takes up to a few hundred times the bytes of its text, so the length of
//! the text alone does not bound the memory.

use alloc::format;
use alloc::string::String;
use serde::Deserialize;
use swarm_model::MAX_SERVICE_BYTES;

/// The maximum number of values in a document. A value takes at least two bytes, so a service of the largest size has no more.
const MAX_JSON_VALUES: usize = MAX_SERVICE_BYTES / 2;
/// Objects take the most memory. The smallest valid mount takes 16 bytes, so a service has fewer.
const MAX_JSON_OBJECTS: usize = 20_000;
/// The maximum length of a name.
const MAX_NAME_CHARS: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TooManyValues {
    #[error("it has more than {MAX_JSON_VALUES} JSON values, which is the limit")]
    Values,
    #[error("it has more than {MAX_JSON_OBJECTS} JSON objects, which is the limit")]
    Objects,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the spec of service {name:?} is too large: {reason}")]
pub struct SpecTooLarge {
    name: String,
    reason: String,
}

/// Rejects a service spec that is far beyond the limit. The exact size is known only after parsing, because clients send spaces, escapes
/// and `null`s that are not stored.
pub fn check_spec_size(document: &[u8]) -> Result<(), SpecTooLarge> {
    let too_large = |reason: String| SpecTooLarge { name: name_in(document), reason };
    let bytes = document.len();
    if bytes > 2 * MAX_SERVICE_BYTES {
        return Err(too_large(format!("it has {bytes} bytes, and the limit is {MAX_SERVICE_BYTES}")));
    }
    check_value_count(document).map_err(|error| too_large(format!("{error}")))
}

/// The name that a document gives to its object; empty if there is none. Skips everything else without storing it.
pub fn name_in(document: &[u8]) -> String {
    #[derive(Deserialize)]
    struct Named {
        #[serde(rename = "Name", alias = "name")]
        name: String,
    }
    let named = serde_json::from_slice::<Named>(document);
    named.map(|named| named.name.chars().take(MAX_NAME_CHARS).collect()).unwrap_or_default()
}

/// Counts the values without parsing them. The text need not be valid JSON.
pub fn check_value_count(json: &[u8]) -> Result<(), TooManyValues> {
    let (mut values, mut objects) = (1, 0);
    let mut in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' if in_string => {
                // Skip the escaped byte.
                bytes.next();
            }
            _ if in_string => {}
            // Each value in an array or object follows one of these.
            b',' | b'[' => values += 1,
            b'{' => {
                values += 1;
                objects += 1;
            }
            _ => {}
        }
    }
    if objects > MAX_JSON_OBJECTS {
        return Err(TooManyValues::Objects);
    }
    if values > MAX_JSON_VALUES {
        return Err(TooManyValues::Values);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_spec_is_rejected_with_its_name_and_the_limit() {
        let spec = |value: String| format!(r#"{{"Labels":{value},"Name":"web"}}"#);
        let error = |value| format!("{}", check_spec_size(spec(value).as_bytes()).unwrap_err());
        assert_eq!(
            error(" ".repeat(600_000) + "0"),
            "the spec of service \"web\" is too large: it has 600025 bytes, and the limit is 262144"
        );
        assert_eq!(
            error(format!("[{}0]", "{},".repeat(MAX_JSON_OBJECTS))),
            "the spec of service \"web\" is too large: it has more than 20000 JSON objects, which is the limit"
        );
    }

    #[test]
    fn values_are_counted_and_the_contents_of_strings_are_not() {
        let array = |item: &str, count: usize| format!("[{}0]", item.repeat(count - 1));
        assert_eq!(check_value_count(array("0,", MAX_JSON_VALUES - 1).as_bytes()), Ok(()));
        assert_eq!(check_value_count(array("0,", MAX_JSON_VALUES).as_bytes()), Err(TooManyValues::Values));
        assert_eq!(
            check_value_count(array(r#""\\","#, MAX_JSON_VALUES).as_bytes()),
            Err(TooManyValues::Values)
        );
        assert_eq!(check_value_count(array(r#""[\",{","#, MAX_JSON_VALUES - 1).as_bytes()), Ok(()));
    }
}
