//! Checks that a node has a session with a manager, and a certificate that can be renewed.
//!
//! A missing session is reported after [`SESSION_MS`]; switching to another manager takes less. It is reported sooner if an
//! examination (`swarmctl doctor`) has waited for a session and none came. The finding clears with the next session.
//!
//! The daemon reports a problem with its certificate only after three failed renewals in a row.

use crate::commands::{leave_cluster, rejoin, remove_node};
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

pub(crate) const CERTIFICATE_TOO_OLD: &str = "certificate-too-old";
/// How long a node must be without a session before that is reported.
const SESSION_MS: u64 = 10_000;

/// The node has no session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoSession<'a> {
    pub lasts_ms: u64,
    /// An examination has waited for a session, and none came.
    pub is_confirmed: bool,
    /// Why, as a sentence.
    pub reason: &'a str,
    /// A manager has refused the node. The reason then says what to do.
    pub is_refused: bool,
}

/// `renewal_error`: why the node cannot renew its certificate, as it tells its managers. Empty if it can.
pub fn check_membership(
    node: &NodeRef,
    no_session: Option<&NoSession<'_>>,
    renewal_error: &str,
) -> Vec<Finding> {
    let mut found = Vec::new();
    if let Some(missing) = no_session
        && (missing.is_confirmed || missing.lasts_ms >= SESSION_MS)
    {
        found.push(without_session(node, missing));
    }
    found.extend(renewal_failure(node, renewal_error));
    found
}

fn without_session(node: &NodeRef, missing: &NoSession<'_>) -> Finding {
    let host = &node.hostname;
    Finding {
        what: format!("{host} has no session with a manager: {}.", missing.reason.trim_end_matches('.')),
        breaks: format!(
            "No new containers on {host} can attach to cluster networks. Running containers are not affected."
        ),
        fix: match missing.is_refused {
            true => "Follow the instructions in the manager's error message.".into(),
            false => format!(
                "Start the managers, and allow TCP port 2377 on them from {host}. If their addresses have changed, run on {host}, with the \
                 address of one of them: `{}`",
                rejoin()
            ),
        },
        ..Finding::on(node, "no-session", Severity::Broken)
    }
}

/// The finding for a node that cannot renew its certificate. `sentence` is the reason that it reports; empty: no finding.
pub(crate) fn renewal_failure(node: &NodeRef, sentence: &str) -> Option<Finding> {
    let host = &node.hostname;
    (!sentence.is_empty()).then(|| Finding {
        what: format!("{host} reports: {}.", sentence.trim_end_matches('.')),
        breaks: format!("When its certificate expires, {host} loses its session with the managers."),
        fix: format!("Fix the error that {host} reports. It then renews its certificate automatically."),
        ..Finding::on(node, "certificate", Severity::Risk)
    })
}

/// A manager has refused to renew the node's certificate, because its grace period is over. The node cannot report that itself.
pub fn certificate_too_old(node: &NodeRef) -> Finding {
    let host = &node.hostname;
    Finding {
        what: format!("{host} is running, but its certificate expired too long ago to be renewed."),
        breaks: format!(
            "The managers reject {host}, so no new containers there can attach to cluster networks."
        ),
        // The fix names the node by its ID, because the host's new node will have the same name.
        fix: format!(
            "Run `{}` on {host}, which stops its sandboxes, and join it to the cluster again. Then remove the old node on a manager: `{}`",
            leave_cluster(),
            remove_node(&node.id.to_string())
        ),
        ..Finding::on(node, CERTIFICATE_TOO_OLD, Severity::Broken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::NodeId;

    #[test]
    fn only_a_lasting_loss_of_the_session_is_reported() {
        let node = NodeRef { id: NodeId::from_random([1; 16]), hostname: "h1".to_string() };
        let missing = |lasts_ms| NoSession {
            lasts_ms,
            is_confirmed: false,
            reason: "nobody answers",
            is_refused: false,
        };
        assert_eq!(check_membership(&node, None, ""), []);
        assert_eq!(check_membership(&node, Some(&missing(SESSION_MS - 1)), ""), []);
        let examined = NoSession { is_confirmed: true, ..missing(1) };
        assert_eq!(
            check_membership(&node, Some(&examined), "").len(),
            1,
            "doctor need not wait for ten seconds"
        );
        let found =
            check_membership(&node, Some(&missing(SESSION_MS)), "its certificate cannot be renewed: no.");
        let what: Vec<&str> = found.iter().map(|finding| finding.what.as_str()).collect();
        let expected = [
            "h1 has no session with a manager: nobody answers.",
            "h1 reports: its certificate cannot be renewed: no.",
        ];
        assert_eq!(what, expected);
    }
}
