//! Secrets and configs, which are mounted as files into service containers.

use crate::node::text_enum;
use crate::{Revision, SecretOrConfigId, UnknownValue};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The longest name, as in Docker Swarm.
const MAX_NAME_BYTES: usize = 64;

text_enum! {
    /// Configs can be read by everybody who may see services. Secrets are only for containers.
    SecretOrConfigKind { Secret = "secret", Config = "config" } expected "secret or config"
}

impl SecretOrConfigKind {
    /// The contents must be shorter than this, as in Docker Swarm.
    pub fn size_limit(self) -> usize {
        match self {
            Self::Secret => 512_000,
            Self::Config => 1_024_000,
        }
    }

    /// Lets a client reject contents before it sends them. The error is the message for the user.
    pub fn check_size(self, name: &str, data: &[u8]) -> Result<(), String> {
        let limit = self.size_limit();
        if data.len() >= limit {
            return Err(format!("{self} {name} is too large: it must be less than {limit} bytes"));
        }
        Ok(())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretOrConfig {
    pub id: SecretOrConfigId,
    pub kind: SecretOrConfigKind,
    /// Unique among secrets, or among configs.
    pub name: String,
    /// Docker's `SecretSpec` or `ConfigSpec` without `Data`, as JSON.
    pub document: Arc<str>,
    pub data: Arc<SecretOrConfigData>,
    /// True if the data has placeholders, which each node fills in for its tasks.
    #[serde(default)]
    pub is_template: bool,
    /// The revision at which the data changed last.
    pub version: Revision,
    /// The data of earlier versions, while services use them or can go back to them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier: BTreeMap<Revision, Arc<SecretOrConfigData>>,
    pub created_ms: u64,
    pub updated_ms: u64,
    /// The revision of the last change.
    pub revision: Revision,
    /// The stack that owns it. Since `DEPLOYER_LEVEL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<Arc<str>>,
}

impl SecretOrConfig {
    pub fn data_of(&self, version: Revision) -> Option<&Arc<SecretOrConfigData>> {
        if version == self.version { Some(&self.data) } else { self.earlier.get(&version) }
    }

    /// The size of the data, including earlier versions.
    pub fn bytes(&self) -> usize {
        self.data.0.len() + self.earlier.values().map(|data| data.0.len()).sum::<usize>()
    }
}

/// True for a valid name of a secret or config: 1 to 64 letters, digits, `-`, `_` and `.`, beginning and ending with a letter or digit.
pub fn is_secret_or_config_name(name: &str) -> bool {
    let is_inside = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let ends = [name.bytes().next(), name.bytes().next_back()];
    name.len() <= MAX_NAME_BYTES
        && name.bytes().all(is_inside)
        && ends.iter().all(|end| end.is_some_and(|byte| byte.is_ascii_alphanumeric()))
}

/// The contents of a secret or config. Wiped from memory when dropped.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretOrConfigData(pub Vec<u8>);

impl fmt::Debug for SecretOrConfigData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileData(…)")
    }
}

// Serde would encode the bytes as a list of numbers.
impl Serialize for SecretOrConfigData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for SecretOrConfigData {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Bytes;
        impl de::Visitor<'_> for Bytes {
            type Value = SecretOrConfigData;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<SecretOrConfigData, E> {
                Ok(SecretOrConfigData(bytes.to_vec()))
            }

            fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<SecretOrConfigData, E> {
                Ok(SecretOrConfigData(bytes))
            }
        }
        deserializer.deserialize_byte_buf(Bytes)
    }
}

/// How a secret or config is mounted into a service's containers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretOrConfigRef {
    pub kind: SecretOrConfigKind,
    pub file: SecretOrConfigId,
    /// The version of its data; 0 until the managers have chosen one.
    #[serde(default)]
    pub version: Revision,
    /// The absolute path in the container.
    pub target: String,
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    /// As in [`SecretOrConfig`].
    #[serde(default)]
    pub is_template: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_dockers_rule() {
        let longest = "x".repeat(MAX_NAME_BYTES);
        for name in ["a", "shop_tls.key-2", &longest] {
            assert!(is_secret_or_config_name(name), "{name}");
        }
        for name in ["", "-a", "a.", "a b", "ä", "a/b", &"x".repeat(MAX_NAME_BYTES + 1)] {
            assert!(!is_secret_or_config_name(name), "{name}");
        }
    }
}
