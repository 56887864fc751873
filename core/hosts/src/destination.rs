//! Reads where `ssh` logs in. No part can be taken for an option, or for shell syntax in a `ProxyCommand`.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;
use core::net::Ipv6Addr;
use core::num::NonZeroU16;
use core::str::FromStr;
use serde::{Deserialize, Serialize};
use swarm_model::check_host_name;

/// `[USER@]HOST[:PORT]`. The user's ssh configuration decides what is left out.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct SshDestination {
    pub user: Option<String>,
    /// A name, an address or an alias.
    pub host: String,
    pub port: Option<NonZeroU16>,
}

impl SshDestination {
    pub fn url(&self) -> String {
        format!("ssh://{self}")
    }

    /// Whether a user who types `reference` means this destination.
    pub fn is_called(&self, reference: &str) -> bool {
        let is_same = |typed: Self| {
            typed.host.eq_ignore_ascii_case(&self.host) && (typed.port.is_none() || typed.port == self.port)
        };
        reference.parse().is_ok_and(is_same)
    }
}

impl FromStr for SshDestination {
    type Err = String;

    fn from_str(given: &str) -> Result<Self, String> {
        parse(given.trim()).ok_or_else(|| "expected [USER@]HOST[:PORT], as for ssh".into())
    }
}

fn parse(text: &str) -> Option<SshDestination> {
    let text = match text.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("ssh") => rest.trim_end_matches('/'),
        _ => text,
    };
    let (user, address) = text.rsplit_once('@').map_or((None, text), |(user, rest)| (Some(user), rest));
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if ipv6(address).is_none() => (host, Some(port.parse().ok()?)),
        _ => (address, None),
    };
    let host = ipv6(host).or(is_plain(host).then_some(host))?.into();
    user.is_none_or(is_plain).then(|| SshDestination { user: user.map(Into::into), host, port })
}

fn ipv6(text: &str) -> Option<&str> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    bare.parse::<Ipv6Addr>().is_ok().then_some(bare)
}

fn is_plain(word: &str) -> bool {
    let is_allowed = |c: char| c.is_alphanumeric() || matches!(c, '.' | '_' | '-' | '+' | '@');
    !word.is_empty() && !word.starts_with('-') && word.chars().all(is_allowed)
}

impl fmt::Display for SshDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        match self.host.contains(':') {
            true => write!(f, "[{}]", self.host)?,
            false => f.write_str(&self.host)?,
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl TryFrom<String> for SshDestination {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<SshDestination> for String {
    fn from(destination: SshDestination) -> Self {
        destination.to_string()
    }
}

/// `[NAME=]DESTINATION`, as given to `host init` and `host add`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedDestination {
    /// For the node, instead of the system's hostname.
    pub name: Option<String>,
    pub destination: SshDestination,
}

impl FromStr for NamedDestination {
    type Err = String;

    fn from_str(given: &str) -> Result<Self, String> {
        let Some((name, destination)) = given.trim().split_once('=') else {
            return Ok(Self { name: None, destination: given.parse()? });
        };
        check_host_name(name).map_err(|error| error.to_string())?;
        Ok(Self { name: Some(name.into()), destination: destination.parse()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destination_keeps_only_what_was_given() {
        for (given, shown) in [
            ("alias", "alias"),
            ("SSH://root@a:2222/", "root@a:2222"),
            ("ann@corp.example@10.0.0.1\r\n", "ann@corp.example@10.0.0.1"),
            ("root@fd00::1", "root@[fd00::1]"),
            ("[fd00::1]:22", "[fd00::1]:22"),
        ] {
            let destination: SshDestination = given.parse().unwrap();
            assert_eq!(destination.to_string(), shown);
            assert_eq!(shown.parse(), Ok(destination));
        }
    }

    #[test]
    fn options_and_shell_syntax_are_rejected() {
        for bad in [
            "",
            "-v",
            "-l@a",
            "a b",
            "a;b",
            "$(a)",
            "root@",
            "@a",
            "a:0",
            "u:secret@a",
            "tcp://a",
            "ssh://a/x",
            "a'=b",
        ] {
            assert!(bad.parse::<NamedDestination>().is_err(), "{bad:?} was accepted");
        }
    }
}
