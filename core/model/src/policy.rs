//! Network policies: the list of who may connect to a service or container, as its labels give it.

use crate::node::text_enum;
use crate::typed::number;
use crate::{DnsName, HostPort, LabelError, Labels, Protocol, ServicePort, UnknownValue};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

pub const ALLOW_FROM_LABEL: &str = "swarm.allow-from";
pub const POLICY_MODE_LABEL: &str = "swarm.allow-from.mode";
/// Each endpoint stores the rules of its policy.
pub const MAX_POLICY_RULES: usize = 64;
const RULE_FORMS: &str = "NAME, stack=NAME or service=NAME, optionally followed by :PORT or :PORT/udp";

/// The default allows nobody.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub rules: Vec<PolicyRule>,
    /// Connections that no rule allows are only counted.
    pub is_audit: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyRule {
    pub callers: Callers,
    /// `None` stands for all ports and protocols.
    pub port: Option<HostPort>,
}

/// Whom a rule allows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Callers {
    /// `web`: a service of the receiver's stack. For a receiver without a stack, the same as [`Self::Service`].
    Sibling(DnsName),
    /// `stack=shop`
    Stack(DnsName),
    /// `service=shop_web`: a service, container or sandbox by its full name.
    Service(DnsName),
}

text_enum! {
    /// The values of [`POLICY_MODE_LABEL`].
    PolicyMode { Enforce = "enforce", Audit = "audit" } expected "enforce or audit"
}

impl Policy {
    /// `None` if the labels have no policy.
    pub fn of(labels: &Labels) -> Result<Option<Self>, LabelError> {
        let mode_error = |reason: String| LabelError { label: POLICY_MODE_LABEL, reason };
        let mode = labels.get(POLICY_MODE_LABEL).map(|mode| mode.parse::<PolicyMode>());
        let mode = mode.transpose().map_err(|e| mode_error(e.to_string()))?;
        match labels.get(ALLOW_FROM_LABEL) {
            Some(list) => Self::parse(list, mode == Some(PolicyMode::Audit)).map(Some),
            None if mode.is_some() => Err(mode_error(format!("it needs the label \"{ALLOW_FROM_LABEL}\""))),
            None => Ok(None),
        }
    }

    /// Commas and line breaks separate the rules.
    pub fn parse(list: &str, is_audit: bool) -> Result<Self, LabelError> {
        let error = |reason: String| LabelError { label: ALLOW_FROM_LABEL, reason };
        let mut rules = Vec::new();
        for text in list.split([',', '\n']).map(str::trim).filter(|text| !text.is_empty()) {
            let rule = text.parse().map_err(error)?;
            if !rules.contains(&rule) {
                rules.push(rule);
            }
            if rules.len() > MAX_POLICY_RULES {
                return Err(error(format!("it has more than {MAX_POLICY_RULES} rules")));
            }
        }
        Ok(Self { rules, is_audit })
    }

    /// The value of [`ALLOW_FROM_LABEL`].
    pub fn list(&self) -> String {
        self.rules.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    }
}

impl PolicyRule {
    /// The target port that the rule probably means, if it names a published port that is not a target too.
    pub fn intended_target(&self, ports: &[ServicePort]) -> Option<u16> {
        let named = self.port?;
        let candidates = || ports.iter().filter(|port| port.protocol == named.protocol);
        let published = candidates().find(|port| port.published == Some(named.port))?;
        candidates().all(|port| port.target != named.port).then_some(published.target)
    }
}

impl FromStr for PolicyRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |expected: &str| {
            format!("invalid rule \"{:.80}\": expected {expected}", text.escape_debug().to_string())
        };
        let (callers, port) = match text.split_once(':') {
            Some(("stack" | "service", name)) if name.starts_with(char::is_alphabetic) => {
                return Err(invalid(RULE_FORMS));
            }
            Some((callers, port)) => (callers, Some(port.parse().map_err(invalid)?)),
            None => (text, None),
        };
        let name = |name: &str| name.trim().parse::<DnsName>().map_err(|_| invalid(RULE_FORMS));
        let callers = match callers.split_once('=').map(|(kind, value)| (kind.trim(), value)) {
            None if number::<u16>(callers).is_some() => {
                return Err(invalid("a name before each port, as in web:80, web:443"));
            }
            None => Callers::Sibling(name(callers)?),
            Some(("stack", value)) => Callers::Stack(name(value)?),
            Some(("service", value)) => Callers::Service(name(value)?),
            Some(_) => return Err(invalid(RULE_FORMS)),
        };
        Ok(Self { callers, port })
    }
}

impl fmt::Display for PolicyRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.callers {
            Callers::Sibling(name) => write!(f, "{name}")?,
            Callers::Stack(name) => write!(f, "stack={name}")?,
            Callers::Service(name) => write!(f, "service={name}")?,
        }
        match self.port {
            Some(HostPort { protocol: Protocol::Tcp, port }) => write!(f, ":{port}"),
            Some(port) => write!(f, ":{port}"),
            None => Ok(()),
        }
    }
}

/// Reads `80`, `80/tcp` or `53/udp`. The error says what was expected.
impl FromStr for HostPort {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        Ok(Self {
            port: number(port).filter(|port| *port > 0).ok_or("one port from 1 to 65535")?,
            protocol: protocol.parse().map_err(|_| "tcp or udp as the protocol")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_is_read_with_any_spacing_and_printed_in_one_form() {
        for (given, printed) in [
            ("web:5432, stack=monitoring:9187", "web:5432, stack=monitoring:9187"),
            (
                " web : 80/tcp ,,service = edge_proxy,\r\ndns:53/udp\n",
                "web:80, service=edge_proxy, dns:53/udp",
            ),
            ("web, web", "web"),
            ("", ""),
        ] {
            let policy = Policy::parse(given, false).unwrap();
            assert_eq!(policy.list(), printed);
            assert_eq!(Policy::parse(printed, false), Ok(policy));
        }
    }

    #[test]
    fn only_a_published_port_that_is_no_target_is_a_mistake() {
        let ports = [(8080, 80), (80, 81), (443, 443)].map(|(published, target)| ServicePort {
            protocol: Protocol::Tcp,
            target,
            published: Some(published),
            mode: crate::PublishMode::Ingress,
            ip: None,
        });
        let intended = |rule: &str| rule.parse::<PolicyRule>().unwrap().intended_target(&ports);
        assert_eq!(intended("web:8080"), Some(80));
        assert_eq!(["web", "web:80", "web:443", "web:9", "web:8080/udp"].map(intended), [None; 5]);
    }

    #[test]
    fn invalid_rule_is_quoted_with_the_expected_form() {
        let too_many = (1..=65).map(|port| format!("web:{port},")).collect::<String>();
        for (given, expected) in [
            ("web:0", "\"web:0\": expected one port"),
            ("web:80-90", "one port"),
            ("web:80/sctp", "tcp or udp"),
            ("web:80,443", "a name before each port"),
            ("web api", "stack=NAME"),
            ("*", "stack=NAME"),
            ("10.0.0.0/8", "stack=NAME"),
            ("network=proxy", "stack=NAME"),
            (":80", "stack=NAME"),
            ("stack:shop", "stack=NAME"),
            (too_many.as_str(), "more than 64 rules"),
        ] {
            let error = Policy::parse(given, false).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
