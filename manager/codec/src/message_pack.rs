//! Encodes values as MessagePack, with the names of their fields, so that later releases can add fields.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The bytes are not valid, or the value cannot be encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what} cannot be {operation}: {reason}")]
pub struct CodecError {
    what: &'static str,
    operation: &'static str,
    reason: String,
}

/// For types that do not implement [`crate::Encoded`]. Use it only for small types, because the generic code is compiled
/// in the caller's crate. `what` names the value in errors.
///
/// # Errors
/// The value cannot be encoded.
pub fn encode<T: Serialize>(what: &'static str, value: &T) -> Result<Vec<u8>, CodecError> {
    let failed =
        |e: rmp_serde::encode::Error| CodecError { what, operation: "encoded", reason: e.to_string() };
    rmp_serde::to_vec_named(value).map_err(failed)
}

/// For types that do not implement [`crate::Encoded`]. Use it only for small types, because the generic code is compiled
/// in the caller's crate. `what` names the value in errors.
///
/// # Errors
/// The bytes are not a value of this type.
pub fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, CodecError> {
    let failed =
        |e: rmp_serde::decode::Error| CodecError { what, operation: "decoded", reason: e.to_string() };
    rmp_serde::from_slice(bytes).map_err(failed)
}
