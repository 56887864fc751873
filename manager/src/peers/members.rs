//! Compares Raft's members with the record of nodes: which nodes count as managers, which of them stay managers, and
//! which could lead.

use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{ManagerPeer, Node, NodeId, NodeState, Role};
use swarm_raft::{Member, Status};
use swarm_state::State;

/// All managers, including Raft members that are not on record yet. A demoted manager erases its Raft log once it is
/// missing in this list.
pub fn all_managers(status: &Status, state: &State) -> Vec<ManagerPeer> {
    let mut managers = state.managers();
    for member in status.voters.values().chain(status.learners.values()) {
        if let Ok(node) = member.node.parse()
            && !managers.iter().any(|known| known.node == node)
        {
            managers.push(ManagerPeer { node, addr: member.addr });
        }
    }
    managers
}

/// The nodes of the voters with these Raft IDs.
pub fn voter_nodes(status: &Status, raft_ids: &BTreeSet<u64>) -> BTreeSet<NodeId> {
    raft_ids.iter().filter_map(|id| status.voters.get(id)?.node.parse().ok()).collect()
}

/// Whether the node with this ID is a manager and is not being demoted.
pub fn stays_manager(node: &str, state: &State) -> bool {
    let record = node.parse::<NodeId>().ok().and_then(|id| state.node(&id));
    record.is_some_and(|node| node.role == Role::Manager && node.status.state != NodeState::Disconnected)
}

/// The voter to transfer leadership to, out of those that respond. A voter that is leaving too is chosen only if all
/// are leaving, because it would transfer leadership again at once, perhaps back to this manager.
pub fn next_leader(status: &Status, state: &State) -> Option<u64> {
    let others = status.voters.iter().filter(|(id, _)| **id != status.id);
    let (staying, leaving): (Vec<(&u64, &Member)>, Vec<_>) =
        others.partition(|(_, member)| stays_manager(&member.node, state));
    let candidates = if staying.is_empty() { leaving } else { staying };
    let heard = candidates.into_iter().map(|(id, _)| *id).filter(|id| status.heard.contains(id));
    heard.min_by_key(|id| !status.just_heard.contains(id))
}

/// Lists the managers that do not know this level, as `h3 (level 6)`. `reported`: levels that managers reported
/// themselves.
pub fn managers_below_level(state: &State, reported: &BTreeMap<NodeId, u32>, needed: u32) -> String {
    let features = |node: &Node| reported.get(&node.id).copied().unwrap_or(node.features);
    let old = state.nodes().filter(|node| node.reads_log() && features(node) < needed);
    let named: Vec<String> =
        old.map(|node| format!("{} (level {})", node.hostname, features(node))).collect();
    named.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node_id, status, with_managers};

    #[test]
    fn raft_member_counts_as_manager_before_it_is_on_record() {
        let state = with_managers(&[1]);
        let status = status(&[1, 2]);
        let counted = all_managers(&status, &state).into_iter().map(|peer| peer.node);
        assert!(counted.eq([1, 2].map(node_id)));
    }
}
