//! DNS names, and the labels (`key=value`) of objects, with their limits.

use crate::plain::shorten;
use crate::{TextError, check_pairs};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Deserializer, Serialize, de};

/// The maximum number of labels of one object.
pub const MAX_LABELS: usize = 64;
/// The maximum total size of the keys and values of one object's labels.
pub const MAX_LABEL_BYTES: usize = 4096;
const MAX_DNS_LABEL: usize = 63;

/// True for a DNS label (RFC 1123 §2.1): 1 to 63 letters, digits or `-`, beginning and ending with a letter or digit. `_` is
/// allowed inside too, because Docker's names have it.
pub fn is_dns_label(text: &str) -> bool {
    let bytes = text.as_bytes();
    let inner = |c: &u8| c.is_ascii_alphanumeric() || *c == b'-' || *c == b'_';
    let edge = |c: Option<&u8>| c.is_some_and(u8::is_ascii_alphanumeric);
    bytes.len() <= MAX_DNS_LABEL && edge(bytes.first()) && edge(bytes.last()) && bytes.iter().all(inner)
}

/// The maximum length of a DNS name in text form, in bytes.
pub const MAX_DNS_NAME: usize = 253;

/// True for DNS labels with dots between them, as in a host name.
pub fn is_dns_name(text: &str) -> bool {
    text.len() <= MAX_DNS_NAME && text.split('.').all(is_dns_label)
}

/// The name of a network or an endpoint (one DNS label), or an [`Alias`]. Kept as typed, compared without regard to case.
#[derive(Clone, Serialize)]
#[serde(transparent)]
pub struct DnsName(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{given:?} is not a valid name: use 1 to {MAX_DNS_LABEL} letters, digits, '-' or '_', beginning and \
     ending with a letter or digit"
)]
pub struct NameError {
    pub given: String,
}

impl DnsName {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Only an alias can have dots.
    pub fn has_dots(&self) -> bool {
        self.0.contains('.')
    }

    /// The name in lower case, for comparisons and lookups.
    pub fn key(&self) -> String {
        self.0.to_ascii_lowercase()
    }

    /// Splits `web.lab1` into `web` and `lab1`: the endpoint `web` on the network `lab1`, if there is one.
    pub fn split_network(&self) -> Option<(Self, Self)> {
        let (name, network) = self.0.rsplit_once('.')?;
        Some((Self(name.to_string()), Self(network.to_string())))
    }
}

impl FromStr for DnsName {
    type Err = NameError;
    fn from_str(given: &str) -> Result<Self, NameError> {
        if is_dns_label(given) {
            Ok(Self(given.to_string()))
        } else {
            Err(NameError { given: given.chars().take(80).collect() })
        }
    }
}

/// A further name of an endpoint: one DNS label, or several with dots between them, as container names have them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alias(pub DnsName);

impl FromStr for Alias {
    type Err = NameError;
    fn from_str(given: &str) -> Result<Self, NameError> {
        if is_dns_name(given) {
            Ok(Self(DnsName(given.to_string())))
        } else {
            Err(NameError { given: given.chars().take(80).collect() })
        }
    }
}

impl fmt::Display for Alias {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for DnsName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
impl fmt::Debug for DnsName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}
impl PartialEq for DnsName {
    fn eq(&self, other: &Self) -> bool {
        self.0.eq_ignore_ascii_case(&other.0)
    }
}
impl Eq for DnsName {}
impl PartialOrd for DnsName {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for DnsName {
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        fn lower(name: &DnsName) -> impl Iterator<Item = u8> + '_ {
            name.0.bytes().map(|byte| byte.to_ascii_lowercase())
        }
        lower(self).cmp(lower(other))
    }
}
impl<'de> Deserialize<'de> for DnsName {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let read: Result<Alias, NameError> = String::deserialize(d)?.parse();
        read.map(|alias| alias.0).map_err(|e| de::Error::custom(e.to_string()))
    }
}

/// Labels of one object, by key.
pub type Labels = BTreeMap<String, String>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelsError {
    #[error("{count} labels are too many: at most {MAX_LABELS} per object")]
    TooMany { count: usize },
    #[error("labels of {bytes} bytes are too long: at most {MAX_LABEL_BYTES} bytes per object")]
    TooLong { bytes: usize },
    #[error("a label's key must not be empty: write KEY=VALUE")]
    EmptyKey,
    #[error(transparent)]
    Text(TextError),
}

/// Checks labels that are about to be set.
pub fn check_labels(labels: &Labels) -> Result<(), LabelsError> {
    check_label_limits(labels)?;
    check_pairs("label", labels).map_err(LabelsError::Text)
}

/// Checks the number and size of labels, and that no key is empty. Use this for stored labels, because earlier releases accepted
/// any text.
pub fn check_label_limits(labels: &Labels) -> Result<(), LabelsError> {
    let bytes: usize = labels.iter().map(|(k, v)| k.len() + v.len()).sum();
    if labels.len() > MAX_LABELS {
        Err(LabelsError::TooMany { count: labels.len() })
    } else if bytes > MAX_LABEL_BYTES {
        Err(LabelsError::TooLong { bytes })
    } else if labels.keys().any(String::is_empty) {
        Err(LabelsError::EmptyKey)
    } else {
        Ok(())
    }
}

pub fn check_host_name(name: &str) -> Result<(), TextError> {
    match is_dns_name(name) {
        true => Ok(()),
        false => Err(TextError::NotAHostName { given: shorten(name) }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_compared_without_case() {
        let all = ["a", "A", "a-b", "A-B", "ab", "aB", "b", "B", "a1", "A1", "Z", "z"];
        let names: alloc::vec::Vec<DnsName> = all.iter().map(|text| text.parse().unwrap()).collect();
        for one in &names {
            for other in &names {
                assert_eq!(one.cmp(other), one.key().cmp(&other.key()), "{one} {other}");
                assert_eq!(one == other, one.cmp(other).is_eq(), "{one} {other}");
            }
        }
    }
}
