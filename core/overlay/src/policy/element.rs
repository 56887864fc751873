//! The elements of the sets and maps that enforce policies.

use super::table::{MAP_CALLER_PORTS, MAP_CALLERS, SET_ENFORCED, SET_PROTECTED};
use crate::PortName;
use crate::fnv::Fnv;
use alloc::string::ToString;
use core::fmt;
use swarm_model::{HostPort, MacAddr, PolicyRule};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicyElement {
    /// The port's endpoint has a policy.
    Protected(PortName),
    /// The policy of the port's endpoint is not in audit mode.
    Enforced(PortName),
    /// The endpoint with this MAC may connect to it: to one TCP or UDP port, or with any protocol.
    Caller { receiver: PortName, mac: MacAddr, port: Option<HostPort>, rule: RuleId },
}

/// Identifies a rule in the kernel's counters. It is a hash of the rule's text, so that it survives changes of the other rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RuleId(pub u32);

impl RuleId {
    /// Counts the connections that no rule allows.
    pub const NO_RULE: Self = Self(0);

    pub fn of(rule: &PolicyRule) -> Self {
        let mut hash = Fnv::new();
        hash.add(rule.to_string().as_bytes());
        Self(hash.value().max(1))
    }
}

impl PolicyElement {
    pub(crate) fn set(&self) -> &'static str {
        match self {
            Self::Protected(_) => SET_PROTECTED,
            Self::Enforced(_) => SET_ENFORCED,
            Self::Caller { port: None, .. } => MAP_CALLERS,
            Self::Caller { port: Some(_), .. } => MAP_CALLER_PORTS,
        }
    }
}

/// As `nft` writes the element.
impl fmt::Display for PolicyElement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Protected(port) | Self::Enforced(port) => write!(f, "\"{port}\""),
            Self::Caller { receiver, mac, port, rule } => {
                write!(f, "\"{receiver}\" . {mac}")?;
                if let Some(HostPort { protocol, port }) = port {
                    write!(f, " . {} . {port}", protocol.number())?;
                }
                write!(f, " : {:#010x}", rule.0)
            }
        }
    }
}
