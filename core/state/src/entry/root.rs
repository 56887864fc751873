//! The command that replaces the root CA.

use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};

/// A new root CA. It replaces the old one once every node has a certificate of it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateRoot {
    /// PEM: the root that signed `cross_cert`. Rejected unless it is still the cluster's root.
    pub replaces: String,
    /// PEM.
    pub root_ca_cert: String,
    /// PEM (PKCS#8). Secret.
    pub root_ca_key: String,
    /// PEM: the new root's key, signed by the old root.
    pub cross_cert: String,
    #[serde(default)]
    pub cert_expiry_ms: Option<u64>,
    /// The new value of the setting. Rejected unless it is higher than the present one, so that a repeated request with the
    /// same number does not replace the root again.
    #[serde(default)]
    pub force_rotate: Option<u64>,
}

impl fmt::Debug for RotateRoot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RotateRoot").field("cert_expiry_ms", &self.cert_expiry_ms).finish_non_exhaustive()
    }
}
