//! Helpers to read and modify the JSON bodies of clients and engines.

use crate::error::ApiError;
use serde::Deserialize;
use serde_json::Value;

/// Treats `null` fields as missing, because clients send `null` for everything that they do not set.
pub fn parse<T: for<'de> Deserialize<'de>>(body: &[u8]) -> Result<T, ApiError> {
    let invalid = |e: serde_json::Error| ApiError::bad_request(format!("invalid request body: {e}"));
    let mut value: Value = serde_json::from_slice(body).map_err(invalid)?;
    remove_nulls(&mut value);
    serde_json::from_value(value).map_err(invalid)
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

/// The value at this path, as in `/Actor/ID`; `null` if there is none.
pub fn at<'a>(value: &'a Value, path: &str) -> &'a Value {
    value.pointer(path).unwrap_or(&Value::Null)
}

/// Sets a field. Does nothing if `object` is not a JSON object.
pub fn set(object: &mut Value, key: &str, value: impl Into<Value>) {
    if let Some(fields) = object.as_object_mut() {
        fields.insert(key.to_owned(), value.into());
    }
}
