//! Decides whether a policy allows a connection.

use crate::{Callers, DnsName, Endpoint, HostPort, NetworkLabels, Policy, PolicyRule};
use alloc::format;

/// The attributes of a caller or a receiver that rules match.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    /// The full name of its service, or else its own name.
    pub service: DnsName,
    pub stack: Option<DnsName>,
}

/// A set of endpoints that a rule can name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    Service(DnsName),
    Stack(DnsName),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict<'p> {
    Allowed(&'p PolicyRule),
    /// No rule matches, but the policy only counts.
    Audited,
    Denied,
}

impl Identity {
    pub fn new(name: &DnsName, labels: Option<&NetworkLabels>) -> Self {
        Self {
            service: labels.and_then(|labels| labels.service.as_ref()).unwrap_or(name).clone(),
            stack: labels.and_then(|labels| labels.stack.as_ref()?.parse().ok()),
        }
    }

    pub fn of(endpoint: &Endpoint) -> Self {
        Self::new(&endpoint.name, endpoint.labels.as_deref())
    }

    pub fn groups(&self) -> impl Iterator<Item = Group> + use<> {
        self.stack.clone().map(Group::Stack).into_iter().chain([Group::Service(self.service.clone())])
    }

    /// The group that contains everyone whom this receiver's rule names. `None` if the name would be too long for any service.
    pub fn named_group(&self, callers: &Callers) -> Option<Group> {
        match (callers, &self.stack) {
            (Callers::Stack(name), _) => Some(Group::Stack(name.clone())),
            (Callers::Sibling(name), Some(stack)) => {
                format!("{stack}_{name}").parse().ok().map(Group::Service)
            }
            (Callers::Sibling(name) | Callers::Service(name), _) => Some(Group::Service(name.clone())),
        }
    }

    /// True if this receiver's rule names the caller.
    pub fn names(&self, callers: &Callers, caller: &Self) -> bool {
        // Service `a_b` of stack `shop` has the same full name as service `b` of stack `shop_a`.
        let needs_same_stack = matches!(callers, Callers::Sibling(_)) && self.stack.is_some();
        if needs_same_stack && caller.stack != self.stack {
            return false;
        }
        match self.named_group(callers) {
            Some(Group::Service(name)) => caller.service == name,
            Some(Group::Stack(name)) => caller.stack == Some(name),
            None => false,
        }
    }
}

/// `port` is `None` for a protocol other than TCP and UDP. A rule with a port takes precedence, and then the earlier rule.
pub fn decide<'p>(
    policy: &'p Policy,
    receiver: &Identity,
    caller: &Identity,
    port: Option<HostPort>,
) -> Verdict<'p> {
    let first_for =
        |port| policy.rules.iter().find(|rule| rule.port == port && receiver.names(&rule.callers, caller));
    match first_for(port).or_else(|| first_for(None)) {
        Some(rule) => Verdict::Allowed(rule),
        None if policy.is_audit => Verdict::Audited,
        None => Verdict::Denied,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn identity(service: &str, stack: &str) -> Identity {
        Identity { service: service.parse().unwrap(), stack: stack.parse().ok() }
    }

    #[test]
    fn most_specific_matching_rule_allows_the_connection() {
        let policy = Policy::parse("stack=shop:9187, a_b, a_b:5432, service=proxy:53/udp", false).unwrap();
        for (service, stack, port, expected) in [
            ("shop_a_b", "shop", "5432", Some("a_b:5432")),
            ("shop_a_b", "shop", "80/udp", Some("a_b")),
            ("shop_a_b", "shop_a", "5432", None),
            ("shop_a_b", "", "5432", None),
            ("a_b", "", "5432", None),
            ("shop_cron", "shop", "9187", Some("stack=shop:9187")),
            ("shop_cron", "shop", "9187/udp", None),
            ("proxy", "", "53/udp", Some("service=proxy:53/udp")),
            ("proxy", "", "53", None),
        ] {
            let caller = identity(service, stack);
            let rule = match decide(&policy, &identity("shop_db", "shop"), &caller, port.parse().ok()) {
                Verdict::Allowed(rule) => Some(rule.to_string()),
                Verdict::Audited | Verdict::Denied => None,
            };
            assert_eq!(rule.as_deref(), expected, "{caller:?} to {port}");
        }
    }

    #[test]
    fn short_name_is_a_full_name_outside_of_stacks() {
        let policy = Policy::parse("web", true).unwrap();
        let verdict = |caller| decide(&policy, &identity("db", ""), &identity(caller, ""), None);
        assert_eq!([verdict("web"), verdict("db")], [Verdict::Allowed(&policy.rules[0]), Verdict::Audited]);
    }
}
