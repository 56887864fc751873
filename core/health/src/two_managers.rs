//! Reports a cluster with two managers.

use crate::cluster::QUORUM_LOST;
use crate::commands::{promote_nodes, show_manager_token};
use crate::{ClusterFinding, Finding, Severity};
use alloc::format;

/// `to_promote`: the workers that the warning of `node ls` proposes. `others`: the other findings, because nothing can be promoted
/// without a quorum.
pub fn two_managers(voters: usize, to_promote: &[&str], others: &[ClusterFinding]) -> Option<Finding> {
    if voters != 2 || others.iter().any(|other| other.finding.code == QUORUM_LOST) {
        return None;
    }
    let fix = match to_promote {
        [] => {
            format!("Join a third manager. `{}` prints the command for the new host.", show_manager_token())
        }
        workers => format!("Add a manager: `{}`", promote_nodes(workers)),
    };
    Some(Finding {
        what: "The cluster has 2 managers, which tolerate no failure.".into(),
        breaks:
            "If either manager fails, the quorum is lost: nothing can be changed, and no task is rescheduled."
                .into(),
        fix,
        ..Finding::new("two-managers", Severity::Risk)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_managers_with_a_quorum_are_a_finding() {
        assert!(two_managers(2, &["h3"], &[]).unwrap().fix.ends_with("`swarmctl node promote h3`"));
        assert!(two_managers(2, &[], &[]).unwrap().fix.contains("join-token manager"));
        assert_eq!([1, 3].map(|voters| two_managers(voters, &["h4"], &[])), [None, None]);
        let lost = ClusterFinding::from(Finding::new(QUORUM_LOST, Severity::Broken));
        assert_eq!(two_managers(2, &["h3"], &[lost]), None);
    }
}
