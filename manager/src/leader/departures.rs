//! Finds Raft members to remove: managers that were demoted, and members that are no longer nodes of the cluster.

use crate::peers::{next_leader, others_have_quorum, stays_manager};
use swarm_model::NodeId;
use swarm_raft::Status;
use swarm_state::State;

/// The next step to remove a manager. After each step, the following one is recomputed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Departure {
    /// The manager to remove is this one, and it is the leader. So another manager must become leader first.
    HandOver {
        to: u64,
    },
    Remove {
        raft_id: u64,
    },
    /// The manager cannot be removed yet: the others would have no quorum without it, or it is the leader and no voter
    /// that responds could replace it.
    Blocked {
        raft_id: u64,
        host: String,
    },
}

pub fn next_departure(status: &Status, state: &State) -> Option<Departure> {
    // Without the cluster's state, every member would seem to be leaving.
    state.cluster()?;
    let is_leaving = |node: &str| !stays_manager(node, state);
    let learner = status.learners.iter().find(|(_, member)| is_leaving(&member.node));
    if let Some((raft_id, _)) = learner {
        return Some(Departure::Remove { raft_id: *raft_id });
    }
    let leaving = || status.voters.iter().filter(|(_, member)| is_leaving(&member.node));
    let blocked = |raft_id: u64, node: &str| Departure::Blocked { raft_id, host: host(node, state) };
    // A dead manager goes first, because one that runs may have to wait until the others have its images.
    let followers = leaving().filter(|(id, _)| **id != status.id);
    if let Some((&raft_id, follower)) = followers.min_by_key(|(id, _)| status.heard.contains(*id)) {
        if others_have_quorum(status, raft_id) {
            return Some(Departure::Remove { raft_id });
        }
        return Some(blocked(raft_id, &follower.node));
    }
    // The leader is removed last, because it cannot remove others after it has handed over.
    let (&raft_id, leader) = leaving().next()?;
    match next_leader(status, state) {
        Some(to) => Some(Departure::HandOver { to }),
        None => Some(blocked(raft_id, &leader.node)),
    }
}

fn host(node: &str, state: &State) -> String {
    let record = node.parse::<NodeId>().ok().and_then(|id| state.node(&id));
    record.map_or_else(|| node.to_owned(), |node| node.hostname.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node_id, status, with_managers};
    use std::collections::BTreeSet;
    use swarm_model::{NodeUpdate, Role};
    use swarm_state::{Command, UpdateNode};

    fn demote(state: &mut State, number: u8) {
        let update = NodeUpdate { role: Some(Role::Worker), ..NodeUpdate::default() };
        crate::testing::apply(
            state,
            Command::UpdateNode(UpdateNode { node: node_id(number), update, if_revision: None }),
        );
    }

    fn heard(ids: &[u64]) -> Status {
        Status { heard: ids.iter().copied().collect::<BTreeSet<_>>(), ..status(&[1, 2, 3]) }
    }

    #[test]
    fn managers_that_stay_are_not_removed() {
        assert_eq!(next_departure(&heard(&[1, 2, 3]), &with_managers(&[1, 2, 3])), None);
        assert_eq!(next_departure(&heard(&[1]), &State::default()), None);
    }

    #[test]
    fn demoted_leader_hands_over_before_it_is_removed() {
        let mut state = with_managers(&[1, 2, 3]);
        demote(&mut state, 2);
        assert_eq!(next_departure(&heard(&[1, 2, 3]), &state), Some(Departure::Remove { raft_id: 2 }));
        let mut state = with_managers(&[1, 2, 3]);
        demote(&mut state, 1);
        assert_eq!(next_departure(&heard(&[1, 3]), &state), Some(Departure::HandOver { to: 3 }));
        assert!(matches!(next_departure(&heard(&[1]), &state), Some(Departure::Blocked { raft_id: 1, .. })));
    }

    /// Regression: a manager that had just received leadership, and was leaving too, handed it back.
    #[test]
    fn leaving_leader_waits_for_a_manager_that_stays() {
        let mut state = with_managers(&[1, 2, 3]);
        demote(&mut state, 1);
        demote(&mut state, 2);
        assert_eq!(next_leader(&heard(&[1, 2]), &state), None);
        assert_eq!(next_leader(&heard(&[1, 2, 3]), &state), Some(3));
        // If all managers are leaving, any voter that responds may become leader.
        let two = Status { heard: BTreeSet::from([1, 2]), ..status(&[1, 2]) };
        assert_eq!(next_leader(&two, &state), Some(2));
    }

    #[test]
    fn successor_that_has_just_responded_is_preferred() {
        let status = Status { just_heard: BTreeSet::from([1, 3]), ..heard(&[1, 2, 3]) };
        assert_eq!(next_leader(&status, &with_managers(&[1, 2, 3])), Some(3));
    }

    #[test]
    fn removal_that_would_cost_the_quorum_is_blocked() {
        let mut state = with_managers(&[1, 2, 3]);
        demote(&mut state, 2);
        let expected = Departure::Blocked { raft_id: 2, host: "n2".to_owned() };
        assert_eq!(next_departure(&heard(&[1, 2]), &state), Some(expected));
    }

    #[test]
    fn dead_manager_is_removed_before_one_that_runs() {
        let status = Status { heard: BTreeSet::from([1, 2, 4, 5]), ..status(&[1, 2, 3, 4, 5]) };
        let state = with_managers(&[1, 4, 5]);
        assert_eq!(next_departure(&status, &state), Some(Departure::Remove { raft_id: 3 }));
    }

    #[test]
    fn raft_member_that_is_not_a_node_is_removed() {
        let state = with_managers(&[1, 2]);
        assert_eq!(next_departure(&heard(&[1, 2, 3]), &state), Some(Departure::Remove { raft_id: 3 }));
    }
}
