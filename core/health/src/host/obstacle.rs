//! Reports obstacles that keep packets of sandboxes from leaving the host or coming in: other programs'
//! firewalls, and interfaces that do not forward.
//!
//! The check fires after swarmd has tried to add its own rules, and only while sandboxes need egress. It clears when
//! the rules and settings let the packets pass.

use crate::commands::{forward_from, let_sandboxes_pass};
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use core::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// A chain of a table that swarmd does not know drops packets.
    UnknownChain { table: String, chain: String },
    /// Packets that arrive on this interface are not forwarded, although the host forwards.
    NotForwarding { interface: String },
    /// The table drops packets, and no rule can be written for an interface with this name.
    UnusableName { table: String, interface: String },
    /// The table drops packets, and swarmd could not add a rule.
    RuleRefused { table: String, error: String },
    /// The rules could not be read.
    Unreadable { error: String },
}

impl Obstacle {
    /// Says how to let packets of sandboxes pass a table that takes no rules from others.
    fn remedy(table: &str) -> String {
        match table.ends_with("firewalld") {
            true => "add the interface swarm_gwbridge to firewalld's trusted zone, in both the runtime and the permanent configuration".into(),
            false => format!("let {table} accept packets that come in or go out through swarm_gwbridge"),
        }
    }

    pub(super) fn finding(&self, node: &NodeRef) -> Finding {
        let host = &node.hostname;
        let breaks = format!(
            "Sandboxes on {host} cannot reach external networks, and ports published there may be unreachable."
        );
        let dropping = |table: &str, part: &str| Finding {
            object: format!("{table} {part}"),
            breaks: breaks.clone(),
            ..Finding::on(node, "firewall-drops", Severity::Broken)
        };
        match self {
            Self::UnknownChain { table, chain } => Finding {
                what: format!(
                    "The chain {chain} of the nftables table \"{table}\" on {host} drops sandbox traffic."
                ),
                fix: format!(
                    "Allow sandbox traffic and its replies in that chain: `{}`. Also add the rules to the file that loads the table",
                    let_sandboxes_pass(table, chain)
                ),
                ..dropping(table, chain)
            },
            Self::NotForwarding { interface } => Finding {
                object: interface.clone(),
                what: format!("Forwarding is off for the interface {interface} of {host}."),
                breaks: format!(
                    "Sandboxes on {host} get no replies through {interface}, and published ports cannot be reached there."
                ),
                fix: forward_from(interface),
                ..Finding::on(node, "forwarding-off", Severity::Broken)
            },
            Self::UnusableName { table, interface } => Finding {
                what: format!(
                    "The firewall rules of {table} on {host} drop sandbox traffic through the interface {interface:?}, and no rule can be written \
                     for that name."
                ),
                fix: format!("Rename the interface {interface:?}."),
                ..dropping(table, interface)
            },
            Self::RuleRefused { table, error } => Finding {
                what: format!(
                    "The firewall rules of {table} on {host} drop sandbox traffic, and swarmd could not add a rule: {error}."
                ),
                fix: format!("On {host}, {}.", Self::remedy(table)),
                // The chain with swarmd's rules in this table.
                ..dropping(table, "SWARMD")
            },
            Self::Unreadable { error } => Finding {
                what: format!("swarmd cannot read the firewall rules of {host}: {error}."),
                breaks: format!(
                    "Other programs' firewall rules may block outbound traffic from sandboxes on {host}."
                ),
                fix: "Fix the reported error. swarmd retries automatically.".into(),
                ..Finding::on(node, "firewall-unreadable", Severity::Risk)
            },
        }
    }
}

/// The sentence that `info` shows.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownChain { table, chain } => write!(
                f,
                "chain {chain} of the nftables table \"{table}\" drops outbound sandbox traffic; let it accept packets that come in or go out \
                 through swarm_gwbridge"
            ),
            Self::NotForwarding { interface } => write!(
                f,
                "forwarding is off for the interface {interface}, so sandboxes get no replies through it, and published ports cannot be reached \
                 there. Enable it with `{}`, and check /etc/sysctl.d and the network manager's settings for what disabled it",
                forward_from(interface)
            ),
            Self::UnusableName { table, interface } => write!(
                f,
                "the rules of {table} block outbound sandbox traffic through the interface {interface:?}, and no rule can be written for that \
                 name; rename the interface"
            ),
            Self::RuleRefused { table, error } => {
                write!(
                    f,
                    "the rules of {table} block outbound sandbox traffic, and swarmd could not add a rule ({error}); {}",
                    Self::remedy(table)
                )
            }
            Self::Unreadable { error } => {
                write!(
                    f,
                    "cannot tell whether other programs' firewall rules allow outbound sandbox traffic: {error}"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;
    use alloc::string::ToString;

    #[test]
    fn interface_that_does_not_forward_is_named_with_its_setting() {
        let fix =
            |interface: &str| Obstacle::NotForwarding { interface: interface.into() }.finding(&node()).fix;
        assert_eq!(fix("eth0"), "sysctl -w net.ipv4.conf.eth0.forwarding=1");
        assert_eq!(fix("eth0.5"), "sysctl -w net/ipv4/conf/eth0.5/forwarding=1");
    }

    #[test]
    fn refused_rule_comes_with_what_lets_the_packets_pass() {
        let refused = |table: &str| Obstacle::RuleRefused { table: table.into(), error: "no".into() };
        assert!(refused("inet firewalld").finding(&node()).fix.contains("trusted zone"));
        assert!(refused("ip filter").to_string().contains("(no); let ip filter accept"));
    }
}
