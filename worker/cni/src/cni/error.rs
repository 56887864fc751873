//! Errors in the format of CNI.

use super::version::Version;
use crate::daemon::DaemonError;
use serde_json::{Value, json};

/// Codes below 100 are defined by the specification, the others by this plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    Version = 1,
    NoContainer = 3,
    Environment = 4,
    Io = 5,
    Decode = 6,
    Config = 7,
    TryAgain = 11,
    /// For STATUS: an ADD would fail.
    Unavailable = 50,
    /// The daemon or the cluster rejected the request.
    Refused = 100,
    /// For CHECK: something differs from the result of ADD.
    Changed = 101,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CniError {
    pub code: Code,
    pub message: String,
}

impl CniError {
    pub fn new(code: Code, message: String) -> Self {
        Self { code, message }
    }

    pub fn to_json(&self, version: Version) -> Value {
        json!({ "cniVersion": version.text(), "code": self.code as u32, "msg": self.message })
    }
}

impl From<DaemonError> for CniError {
    fn from(error: DaemonError) -> Self {
        let code = match error {
            DaemonError::Unreachable(_) => Code::TryAgain,
            DaemonError::Invalid(_) => Code::Config,
            DaemonError::NoNamespace(_) => Code::NoContainer,
            DaemonError::Refused(_) => Code::Refused,
        };
        Self::new(code, error.to_string())
    }
}
