//! The error for a label whose value swarmd cannot apply.

use alloc::string::String;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("label \"{label}\": {reason}")]
pub struct LabelError {
    pub label: &'static str,
    pub reason: String,
}
