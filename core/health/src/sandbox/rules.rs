//! Reports DNS servers that swarmd cannot start, and nftables rules for sandboxes that it cannot load.
//!
//! A finding appears when an attempt fails, and clears when a later attempt succeeds. `host/kernel.rs` reports the rules of networks and of
//! published ports.

use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use core::fmt;
use core::net::Ipv4Addr;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RulePurpose {
    /// The process that serves DNS and published IPv6 ports.
    Standby,
    /// The sockets at this address, and the redirect of port 53 to them.
    DnsServer(Ipv4Addr),
    /// Sends a container's queries to swarmd instead of the engine.
    DnsTakeover,
    /// Sends a Podman container's queries to swarmd instead of aardvark-dns.
    PodmanDns,
    /// The filtered socket on a virtual machine's tap.
    TapServer,
    VirtualIps,
    Router,
    /// Leads the replies of published ports back to the routers.
    ReturnPath,
    Timeouts,
    SourcePorts,
}

/// Completes "swarmd cannot".
impl fmt::Display for RulePurpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DnsServer(ip) => write!(f, "serve DNS at {ip}"),
            Self::Standby => f.write_str("run swarmd-standby"),
            Self::DnsTakeover => f.write_str("take over DNS from the engine"),
            Self::PodmanDns => f.write_str("take over DNS from Podman"),
            Self::ReturnPath => f.write_str("route replies to the clients of published ports"),
            Self::TapServer => f.write_str("serve DHCP and DNS"),
            Self::VirtualIps => f.write_str("load the rules for virtual IPs"),
            Self::Router => f.write_str("load the rules for the routing mesh"),
            Self::Timeouts => f.write_str("set conntrack timeouts"),
            Self::SourcePorts => f.write_str("load the rules for outbound source ports"),
        }
    }
}

/// The namespace that lacks the rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuleOwner<'a> {
    Host,
    Sandbox(&'a str),
    /// A container of the Docker engine.
    Container(&'a str),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleFailure {
    pub purpose: RulePurpose,
    /// The error of the last attempt.
    pub reason: String,
}

impl RuleFailure {
    pub fn finding(&self, node: &NodeRef, owner: RuleOwner<'_>) -> Finding {
        let (Self { purpose, reason }, host) = (self, &node.hostname);
        let (place, object) = match owner {
            RuleOwner::Host => (format!("on {host}"), format!("{purpose}")),
            RuleOwner::Sandbox(name) | RuleOwner::Container(name) => {
                (format!("in \"{name}\" on {host}"), format!("{name}: {purpose}"))
            }
        };
        let (code, severity) = match purpose {
            RulePurpose::Standby
            | RulePurpose::DnsServer(_)
            | RulePurpose::DnsTakeover
            | RulePurpose::PodmanDns
            | RulePurpose::TapServer => ("dns-not-served", Severity::Broken),
            RulePurpose::VirtualIps | RulePurpose::Router | RulePurpose::ReturnPath => {
                ("rules-not-loaded", Severity::Broken)
            }
            RulePurpose::Timeouts | RulePurpose::SourcePorts => ("rules-not-loaded", Severity::Risk),
        };
        let first_step = match purpose {
            RulePurpose::Timeouts => {
                "Use a kernel with CONFIG_NF_CONNTRACK_TIMEOUT, or fix the reported error"
            }
            _ => "Fix the reported error",
        };
        Finding {
            object,
            what: format!("swarmd cannot {purpose} {place}: {reason}."),
            breaks: impact(*purpose, owner, &place),
            fix: format!("{first_step}. swarmd retries at least every 30 seconds."),
            ..Finding::on(node, code, severity)
        }
    }
}

fn impact(purpose: RulePurpose, owner: RuleOwner<'_>, place: &str) -> String {
    match (purpose, owner) {
        (RulePurpose::DnsServer(_), RuleOwner::Container(_)) | (RulePurpose::DnsTakeover, _) => format!(
            "Cluster names do not resolve {place}, and the engine may send them to external DNS servers."
        ),
        (RulePurpose::Standby, _) => {
            format!("DNS queries of containers and IPv6 connections to published ports may fail {place}.")
        }
        (RulePurpose::DnsServer(ip), _) => format!("DNS queries to {ip} fail {place}."),
        (RulePurpose::PodmanDns, _) => {
            format!(
                "Cluster names may not resolve {place}, and Podman may send them to external DNS servers."
            )
        }
        (RulePurpose::TapServer, _) => format!("DHCP and DNS requests fail {place}."),
        (RulePurpose::VirtualIps, _) => {
            format!("Connections to virtual IPs fail or go to stopped tasks {place}.")
        }
        (RulePurpose::ReturnPath, _) => format!(
            "The addresses of clients are hidden {place}. With the label swarm.keep-client-ip, connections through other nodes fail."
        ),
        (RulePurpose::Router, _) => {
            "Connections to this node's published ports may not reach tasks on other nodes.".into()
        }
        (RulePurpose::Timeouts, _) => {
            format!(
                "Idle UDP flows and half-closed TCP connections {place} may break after 30 to 120 seconds."
            )
        }
        (RulePurpose::SourcePorts, _) => {
            "A sandbox may send from a port that is in use on the host, and receive that port's packets."
                .into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;
    use swarm_model::NAME_SERVER;

    fn finding(purpose: RulePurpose, owner: RuleOwner<'_>) -> Finding {
        RuleFailure { purpose, reason: "EPERM".into() }.finding(&node(), owner)
    }

    #[test]
    fn missing_dns_server_names_the_leak_only_in_a_container() {
        let found = finding(RulePurpose::DnsServer(NAME_SERVER), RuleOwner::Container("web"));
        assert!(found.what.contains("\"web\"") && found.what.contains("EPERM"), "{found:?}");
        assert!(found.breaks.contains("external DNS servers"), "{found:?}");
        let found = finding(RulePurpose::DnsServer(NAME_SERVER), RuleOwner::Sandbox("web"));
        assert!(!found.breaks.contains("external"), "{found:?}");
    }

    #[test]
    fn failures_differ_by_sandbox_and_by_purpose() {
        let found = finding(RulePurpose::VirtualIps, RuleOwner::Sandbox("web"));
        assert!(!found.is_same_as(&finding(RulePurpose::VirtualIps, RuleOwner::Sandbox("db"))));
        assert!(!found.is_same_as(&finding(RulePurpose::Timeouts, RuleOwner::Sandbox("web"))));
    }
}
