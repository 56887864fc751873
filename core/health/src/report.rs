//! Checks the findings that a node reports, before a manager shows them.

use crate::{Finding, NodeRef};
use alloc::string::String;
use alloc::vec::Vec;

/// The maximum number of findings kept for each node.
const MAX_OF_ONE_NODE: usize = 160;
/// Enough for the commands of three firewalls.
const MAX_CHARACTERS: usize = 1_000;
const LONGEST_CODE: usize = 40;

/// Returns the findings of a node in a form that is safe to show: they are about this node only, their codes can be
/// used as labels of metrics, and their number and length are limited.
pub fn accept_report(reporter: &NodeRef, findings: Vec<Finding>) -> Vec<Finding> {
    let known = findings.into_iter().filter(|finding| is_code(&finding.code)).take(MAX_OF_ONE_NODE);
    let accept = |mut finding: Finding| {
        finding.node = Some(reporter.clone());
        for text in [&mut finding.object, &mut finding.what, &mut finding.breaks, &mut finding.fix] {
            shorten(text);
        }
        finding.other.iter_mut().for_each(|other| shorten(&mut other.hostname));
        finding
    };
    known.map(accept).collect()
}

fn is_code(text: &str) -> bool {
    let in_code = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=LONGEST_CODE).contains(&text.len()) && text.bytes().all(in_code)
}

fn shorten(text: &mut String) {
    if let Some((end, _)) = text.char_indices().nth(MAX_CHARACTERS) {
        text.truncate(end);
        text.push('…');
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;
    use alloc::string::ToString;
    use alloc::{format, vec};
    use swarm_model::NodeId;

    fn node(number: u8) -> NodeRef {
        NodeRef { id: NodeId::from_random([number; 16]), hostname: format!("h{number}") }
    }

    fn finding(code: &str) -> Finding {
        Finding { since_ms: 1, ..Finding::new(code, Severity::Risk) }
    }

    #[test]
    fn node_reports_only_about_itself() {
        let forged = Finding { node: Some(node(2)), ..finding("clock") };
        for finding in accept_report(&node(1), vec![forged, finding("clock")]) {
            assert_eq!(finding.node, Some(node(1)));
        }
    }

    #[test]
    fn odd_codes_are_dropped_and_long_reports_cut() {
        let bad = ["", "Clock", "a\"b", &"x".repeat(LONGEST_CODE + 1)].map(finding);
        assert_eq!(accept_report(&node(1), bad.into()), []);
        let long = Finding { what: "é".repeat(MAX_CHARACTERS + 1), ..finding("clock") };
        let accepted = accept_report(&node(1), vec![long; MAX_OF_ONE_NODE + 1]);
        assert_eq!(accepted.len(), MAX_OF_ONE_NODE);
        assert_eq!(accepted[0].what, "é".repeat(MAX_CHARACTERS) + &'…'.to_string());
    }
}
