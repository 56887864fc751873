//! Reports resolvers of the host that do not answer.
//!
//! Only sandboxes with external access need these resolvers. They are queried during an examination, or after a
//! lookup of a sandbox got no answer. Any answer counts, also an error, because it shows that the server works. The
//! check fires when two queries got no answer, and clears with the first answer. Nothing is reported if no resolver
//! has answered since the daemon started and no sandbox has queried one: such a host needs no resolver.

use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolver {
    /// As in the host's `resolv.conf`.
    pub address: String,
    pub answers: bool,
}

/// `resolvers`: those that were asked; empty if none was.
pub(super) fn check(node: &NodeRef, resolvers: &[Resolver]) -> Option<Finding> {
    let host = &node.hostname;
    let silent: Vec<&str> = resolvers
        .iter()
        .filter(|resolver| !resolver.answers)
        .map(|resolver| resolver.address.as_str())
        .collect();
    let first = silent.first()?;
    let fix =
        format!("Start the DNS server at {first}, or configure another one in /etc/resolv.conf on {host}.");
    let finding = |severity| Finding { fix, ..Finding::on(node, "resolver-silent", severity) };
    let servers = silent.join(" and ");
    Some(match (silent.len() == resolvers.len(), silent.len()) {
        (true, 1) => Finding {
            what: format!("The resolver of {host}, {servers}, is not responding."),
            breaks: format!("Sandboxes on {host} cannot resolve external names."),
            ..finding(Severity::Broken)
        },
        (true, _) => Finding {
            what: format!("None of the resolvers of {host} is responding: {servers}."),
            breaks: format!("Sandboxes on {host} cannot resolve external names."),
            ..finding(Severity::Broken)
        },
        (false, _) => Finding {
            what: format!("A resolver of {host} is not responding: {servers}."),
            breaks: format!(
                "Lookups of external names from sandboxes on {host} may be slow, because they must fall back to another resolver."
            ),
            ..finding(Severity::Risk)
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    fn resolvers(all: &[(&str, bool)]) -> Vec<Resolver> {
        all.iter()
            .map(|(address, answers)| Resolver { address: (*address).into(), answers: *answers })
            .collect()
    }

    #[test]
    fn silent_resolvers_are_named() {
        let found = check(&node(), &resolvers(&[("192.0.2.1", false), ("192.0.2.2", false)])).unwrap();
        assert_eq!(found.severity, Severity::Broken);
        assert!(found.what.ends_with("192.0.2.1 and 192.0.2.2."), "{}", found.what);
        let found = check(&node(), &resolvers(&[("192.0.2.1", true), ("192.0.2.2", false)])).unwrap();
        assert_eq!(found.severity, Severity::Risk, "names are still found");
        assert!(found.fix.contains("192.0.2.2"), "{}", found.fix);
    }

    #[test]
    fn resolvers_that_answer_or_were_not_asked_are_not_reported() {
        assert_eq!(check(&node(), &resolvers(&[("192.0.2.1", true)])), None);
        assert_eq!(check(&node(), &[]), None);
    }
}
