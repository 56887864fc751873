//! What a user with the deployer role may use.

use crate::{DnsName, SiteName, is_dns_label};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;
use core::num::NonZeroU16;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

/// Networks, port ranges, volumes and hosts all count toward this limit.
const MAX_GRANTS: usize = 32;
const MAX_VOLUME_NAME_BYTES: usize = 255;

/// The stack is never changed after the user is created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    pub stack: String,
    /// Whether the user may run commands in the stack's containers, and connect to their ports.
    pub exec: bool,
    /// Networks outside the stack that its services may join.
    pub networks: BTreeSet<DnsName>,
    /// Ports that its services may publish, for both TCP and UDP.
    pub ports: BTreeSet<PortRange>,
    /// Volumes that its services may mount although the stack did not create them.
    pub volumes: BTreeSet<String>,
    /// Hosts for which its services may have HTTP routes: see [`SiteName::grants`]. Since `ROUTES_LEVEL`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub hosts: BTreeSet<SiteName>,
}

impl Grants {
    /// The error is the message for the user.
    pub fn check(&self) -> Result<(), String> {
        if !is_dns_label(&self.stack) {
            return Err(format!(
                "invalid stack name {:?}; use 1 to 63 letters, digits, '-' or '_'",
                self.stack
            ));
        }
        if self.networks.len() + self.ports.len() + self.volumes.len() + self.hosts.len() > MAX_GRANTS {
            return Err(format!(
                "a user can be granted at most {MAX_GRANTS} networks, port ranges, volumes and hosts"
            ));
        }
        match self.volumes.iter().find(|name| !is_plain_volume_name(name)) {
            Some(name) => Err(format!("invalid volume name {name:?}; use letters, digits, '.', '-' or '_'")),
            None => Ok(()),
        }
    }

    /// The result of revoking some grants and adding others. The error is the message for the user.
    pub fn changed(&self, added: &Self, revoked: &Self) -> Result<Self, String> {
        let next = Self {
            stack: self.stack.clone(),
            exec: added.exec || (self.exec && !revoked.exec),
            networks: changed_set("network", &self.networks, &added.networks, &revoked.networks)?,
            ports: changed_set("port", &self.ports, &added.ports, &revoked.ports)?,
            volumes: changed_set("volume", &self.volumes, &added.volumes, &revoked.volumes)?,
            hosts: changed_set("host", &self.hosts, &added.hosts, &revoked.hosts)?,
        };
        next.check().map(|()| next)
    }

    /// Takes the `stack` field of a record.
    pub fn owns(&self, stack: &Option<Arc<str>>) -> bool {
        stack.as_deref() == Some(self.stack.as_str())
    }
}

/// A grant that the user lacks cannot be revoked, because a wider one may still allow the same.
fn changed_set<T: Ord + Clone + fmt::Display>(
    kind: &str,
    granted: &BTreeSet<T>,
    added: &BTreeSet<T>,
    revoked: &BTreeSet<T>,
) -> Result<BTreeSet<T>, String> {
    match revoked.difference(granted).next() {
        Some(lacking) => {
            Err(format!("the user has no grant {kind}={lacking}; `swarmctl user ls` lists the grants"))
        }
        None => Ok(granted.difference(revoked).chain(added).cloned().collect()),
    }
}

/// True for a volume name without placeholders.
pub fn is_plain_volume_name(name: &str) -> bool {
    name.len() <= MAX_VOLUME_NAME_BYTES
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// `8080` or `8000-8099`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortRange {
    pub first: u16,
    pub last: u16,
}

impl PortRange {
    /// Published ports without a number get one of these, as in Docker Swarm.
    pub const CHOSEN: Self = Self { first: 30_000, last: 32_767 };

    pub fn covers(self, other: Self) -> bool {
        self.first <= other.first && other.last <= self.last
    }
}

impl FromStr for PortRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.parse::<NonZeroU16>(), last.parse::<NonZeroU16>()) {
            (Ok(first), Ok(last)) if first <= last => Ok(Self { first: first.get(), last: last.get() }),
            _ => Err("expected a port from 1 to 65535, or a range such as 8000-8099"),
        }
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, last } = self;
        if first == last { write!(f, "{first}") } else { write!(f, "{first}-{last}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn port_range_is_one_port_or_an_ascending_pair() {
        for text in ["80", "1-65535"] {
            assert_eq!(text.parse::<PortRange>().unwrap().to_string(), text);
        }
        for text in ["", "0", "80-", "81-80", "65536", "80/tcp", "80:80"] {
            assert!(text.parse::<PortRange>().is_err(), "{text}");
        }
    }
}
