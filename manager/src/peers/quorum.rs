//! Counts managers: how many vote, how many respond, and how many more may be lost.

use std::collections::BTreeSet;
use std::time::Duration;
use swarm_health::{NodeRef, is_too_far};
use swarm_model::{NodeId, majority};
use swarm_proto::v1;
use swarm_raft::{RaftNode, Status};
use swarm_state::State;

/// The managers as one of them sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    pub voters: u32,
    pub reachable: u32,
    /// How many more of the reachable managers may be lost without losing the quorum.
    pub survives: u32,
    pub leader: Option<NodeId>,
    pub term: u64,
    /// The last applied index. 0 if the manager was just restarted and does not know yet how far it was.
    pub applied: u64,
}

/// Whether the remaining voters have a quorum after one voter has been removed. `others_reachable`: the remaining
/// voters that respond.
fn may_lose_one(voters: u32, others_reachable: u32) -> bool {
    voters > 1 && others_reachable >= majority(voters - 1)
}

/// Whether the voters that respond have a quorum without the member `leaving`.
pub fn others_have_quorum(status: &Status, leaving: u64) -> bool {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let heard = status.voters.keys().filter(|id| **id != leaving && status.heard.contains(id)).count();
    may_lose_one(count(status.voters.len()), count(heard))
}

/// The round trips to the other managers that respond, by hostname.
pub fn round_trips(raft: &RaftNode, state: &State) -> Vec<(NodeRef, Duration)> {
    let voters = raft.status().voters;
    let node_of = |id: u64| state.node(&voters.get(&id)?.node.parse().ok()?);
    let current = raft.round_trips().into_iter().filter(|(_, trip)| trip.is_current);
    let mut trips: Vec<(NodeRef, Duration)> = current
        .filter_map(|(id, trip)| {
            node_of(id).map(|node| (NodeRef { id: node.id, hostname: node.hostname.clone() }, trip.time))
        })
        .collect();
    trips.sort_by(|(one, _), (other, _)| one.hostname.cmp(&other.hostname));
    trips
}

/// The Raft IDs of the members that run, but are farther away than managers may be.
pub fn too_far(raft: &RaftNode) -> BTreeSet<u64> {
    let trips = raft.round_trips().into_iter();
    trips.filter(|(_, trip)| trip.is_current && is_too_far(trip.time)).map(|(id, _)| id).collect()
}

/// The quorum for operators, with the round trips and the failover time that follows from them.
pub fn describe_quorum(quorum: &Quorum, raft: &RaftNode, state: &State) -> v1::Quorum {
    let to_proto = |(node, time): (NodeRef, Duration)| v1::ManagerRoundTrip {
        node: node.id.to_string(),
        hostname: node.hostname,
        time_us: u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1),
    };
    let failover_ms = u64::try_from(raft.timing().failover().as_millis()).unwrap_or(u64::MAX);
    v1::Quorum {
        round_trips: round_trips(raft, state).into_iter().map(to_proto).collect(),
        failover_ms: if quorum.survives > 0 { failover_ms } else { 0 },
        ..quorum.into()
    }
}

impl From<&Quorum> for v1::Quorum {
    fn from(quorum: &Quorum) -> Self {
        Self {
            managers: quorum.voters,
            reachable: quorum.reachable,
            survives: quorum.survives,
            leader: quorum.leader.map(|node| node.to_string()).unwrap_or_default(),
            term: quorum.term,
            applied: quorum.applied,
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_that_the_quorum_needs_may_not_be_lost() {
        assert!(!may_lose_one(1, 0));
        assert!(may_lose_one(2, 1));
        assert!(may_lose_one(3, 2));
        assert!(!may_lose_one(3, 1));
        assert!(!may_lose_one(4, 1));
    }
}
