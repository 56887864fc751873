//! Versions of the CNI specification and their differences.

use super::error::{CniError, Code};
use serde_json::{Value, json};

/// The versions that this plugin supports. In earlier versions, the result has another format.
const SUPPORTED: [(&str, Version); 5] = [
    ("0.3.0", Version(0, 3)),
    ("0.3.1", Version(0, 3)),
    ("0.4.0", Version(0, 4)),
    ("1.0.0", Version(1, 0)),
    ("1.1.0", Version(1, 1)),
];

/// Major and minor version. Patch versions have the same messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u8, u8);

impl Default for Version {
    fn default() -> Self {
        Self(1, 0)
    }
}

impl Version {
    pub fn of(given: &str) -> Result<Self, CniError> {
        let known = SUPPORTED.iter().find(|(text, _)| *text == given).map(|(_, version)| *version);
        known.ok_or_else(|| {
            let all: Vec<&str> = SUPPORTED.iter().map(|(text, _)| *text).collect();
            let given = if given.is_empty() { "missing" } else { given };
            CniError::new(
                Code::Version,
                format!("cniVersion is {given}, but this plugin supports only {}", all.join(", ")),
            )
        })
    }

    /// The version as it is written in results.
    pub fn text(self) -> &'static str {
        // The latest of the versions with the same messages.
        let same = SUPPORTED.iter().rev().find(|(_, version)| *version == self);
        same.map_or("1.0.0", |(text, _)| *text)
    }

    /// # Errors
    /// The version does not have this command yet.
    pub fn allows(self, command: &str) -> Result<(), CniError> {
        let since = match command {
            "CHECK" => Self(0, 4),
            "GC" | "STATUS" => Self(1, 1),
            _ => return Ok(()),
        };
        if self >= since {
            return Ok(());
        }
        Err(CniError::new(
            Code::Version,
            format!("cniVersion is {}, but {command} requires {} or later", self.text(), since.text()),
        ))
    }

    /// Before 1.0, results name the IP version of each address.
    pub fn has_family_of_ips(self) -> bool {
        self < Self(1, 0)
    }

    pub fn has_mtu(self) -> bool {
        self >= Self(1, 1)
    }
}

/// The result of VERSION.
pub fn supported() -> Value {
    let all: Vec<&str> = SUPPORTED.iter().map(|(text, _)| *text).collect();
    json!({ "cniVersion": "1.1.0", "supportedVersions": all })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn supported_versions_are_parsed_and_others_rejected() {
        for text in ["0.3.1", "0.4.0", "1.0.0", "1.1.0"] {
            assert_eq!(Version::of(text).unwrap().text(), text);
        }
        for wrong in ["", "0.1.0", "0.2.0", "2.0.0", "x"] {
            assert!(Version::of(wrong).is_err(), "{wrong}");
        }
        assert!(Version(0, 3).allows("CHECK").is_err() && Version(0, 4).allows("CHECK").is_ok());
        assert!(Version(1, 0).allows("GC").is_err() && Version(1, 1).allows("STATUS").is_ok());
        assert!(Version(0, 3).allows("ADD").is_ok());
    }
}
