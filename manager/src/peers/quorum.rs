//! Counts managers: how many vote, how many respond, and how many more may be lost.

use swarm_model::{NodeId, majority};
use swarm_proto::v1;
use swarm_raft::{Role, Status};

/// The managers as one of them sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    pub voters: u32,
    pub reachable: u32,
    pub leader: Option<NodeId>,
    pub term: u64,
    /// The last applied index. 0 if the manager was just restarted and does not know yet how far it was.
    pub applied: u64,
}

impl Quorum {
    /// How many more of the reachable managers may be lost without losing the quorum.
    pub fn survives(&self) -> u32 {
        self.reachable.saturating_sub(majority(self.voters))
    }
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

/// Whether this manager is the leader and hears from a majority.
pub fn leads_with_majority(status: &Status) -> bool {
    let heard = status.voters.keys().filter(|id| status.heard.contains(id)).count();
    status.role == Role::Leader && heard > status.voters.len() / 2
}

impl From<&Quorum> for v1::Quorum {
    fn from(quorum: &Quorum) -> Self {
        Self {
            managers: quorum.voters,
            reachable: quorum.reachable,
            survives: quorum.survives(),
            leader: quorum.leader.map(|node| node.to_string()).unwrap_or_default(),
            term: quorum.term,
            applied: quorum.applied,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survives(voters: u32, reachable: u32) -> u32 {
        Quorum { voters, reachable, leader: None, term: 1, applied: 1 }.survives()
    }

    #[test]
    fn quorum_survives_the_loss_of_a_minority() {
        assert_eq!([survives(1, 1), survives(2, 2), survives(3, 3), survives(5, 5)], [0, 0, 1, 2]);
        assert_eq!([survives(3, 2), survives(3, 1), survives(5, 4)], [0, 0, 1]);
    }

    #[test]
    fn voter_that_the_quorum_needs_may_not_be_lost() {
        assert!(!may_lose_one(1, 0));
        assert!(may_lose_one(2, 1));
        assert!(may_lose_one(3, 2));
        assert!(!may_lose_one(3, 1));
        assert!(!may_lose_one(4, 1));
    }
}
