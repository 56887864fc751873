//! The host name of an HTTP route.

use crate::plain::shorten;
use alloc::string::String;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

const MAX_NAME_BYTES: usize = 253;
const MAX_LABEL_BYTES: usize = 63;

/// `shop.example.com`, or the wildcard `*.example.com`. It is lowercase and has no trailing dot.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SiteName(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid host name {given:?}: {reason}")]
pub struct SiteNameError {
    given: String,
    reason: &'static str,
}

impl SiteName {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// `example.com` for `*.example.com`; `None` for a name that is no wildcard.
    pub fn wildcard_domain(&self) -> Option<&str> {
        self.0.strip_prefix("*.")
    }

    pub fn is_wildcard(&self) -> bool {
        self.wildcard_domain().is_some()
    }

    /// Takes a lowercase name. As in certificates, a wildcard stands for exactly one label.
    pub fn matches(&self, name: &str) -> bool {
        let parent = name.split_once('.').filter(|(first, _)| !first.is_empty()).map(|(_, rest)| rest);
        self.0 == name || (parent.is_some() && self.wildcard_domain() == parent)
    }

    /// For a deployer's grant. A wildcard grants all names below its domain, at any depth.
    pub fn grants(&self, other: &Self) -> bool {
        let Some(dot_and_domain) = self.0.strip_prefix('*') else { return self == other };
        other.0.ends_with(dot_and_domain)
    }
}

impl FromStr for SiteName {
    type Err = SiteNameError;

    fn from_str(given: &str) -> Result<Self, SiteNameError> {
        let name = given.strip_suffix('.').unwrap_or(given);
        match find_fault(name) {
            Some(reason) => Err(SiteNameError { given: shorten(given), reason }),
            None => Ok(Self(name.to_ascii_lowercase())),
        }
    }
}

fn find_fault(name: &str) -> Option<&'static str> {
    let domain = name.strip_prefix("*.").unwrap_or(name);
    let last_label = domain.rsplit('.').next().unwrap_or(domain);
    if name.is_empty() {
        Some("it is empty")
    } else if name.len() > MAX_NAME_BYTES {
        Some("it is longer than 253 characters")
    } else if !name.is_ascii() {
        Some("write an international name in its xn-- form")
    } else if name.contains([':', '/']) {
        Some("give the name alone, without a scheme, port or path")
    } else if domain.contains('*') {
        Some("a wildcard must be the whole first label, as in *.example.com")
    } else if !domain.split('.').all(is_label) {
        Some("each label must have 1 to 63 letters, digits or inner hyphens")
    } else if last_label.bytes().all(|byte| byte.is_ascii_digit()) {
        Some("a route needs a name; publish a port to serve an IP address")
    } else {
        None
    }
}

fn is_label(label: &str) -> bool {
    (1..=MAX_LABEL_BYTES).contains(&label.len())
        && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        && !label.starts_with('-')
        && !label.ends_with('-')
}

impl fmt::Display for SiteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> SiteName {
        text.parse().unwrap()
    }

    #[test]
    fn capitals_and_trailing_dot_are_normalized() {
        assert_eq!(name("Shop.Example.COM.").as_str(), "shop.example.com");
    }

    #[test]
    fn names_that_no_client_can_ask_for_are_rejected() {
        let invalid = ["", ".", "*", "a..b", "-a.b", "a_b.c", "a.*.b", "a*.b", "a.b:80", "10.0.0.1", "bü.de"];
        for text in invalid {
            assert!(text.parse::<SiteName>().is_err(), "{text}");
        }
    }

    #[test]
    fn wildcard_matches_one_label_but_grants_any_depth() {
        let wildcard = name("*.a.test");
        let names = ["x.a.test", "x.y.a.test", "*.y.a.test", "a.test", "xa.test"];
        assert_eq!(names.map(|other| wildcard.matches(other)), [true, false, false, false, false]);
        assert_eq!(names.map(|other| wildcard.grants(&name(other))), [true, true, true, false, false]);
        assert!(!name("a.test").grants(&wildcard));
    }
}
