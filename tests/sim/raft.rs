//! The membership of Raft: voters, learners and the leader. It replaces openraft's membership in the simulation. The
//! log is in `log`.

use std::collections::{BTreeMap, BTreeSet};
use swarm_raft::{Member, Role, Status};

#[derive(Default, Clone, PartialEq, Eq)]
pub struct Membership {
    pub term: u64,
    pub leader: Option<u64>,
    pub voters: BTreeMap<u64, Member>,
    pub learners: BTreeMap<u64, Member>,
}

impl Membership {
    /// True if a majority of the voters is among these members.
    pub fn has_quorum(&self, reachable: &BTreeSet<u64>) -> bool {
        self.voters.keys().filter(|id| reachable.contains(id)).count() > self.voters.len() / 2
    }

    pub fn set_leader(&mut self, id: u64) {
        self.term += 1;
        self.leader = Some(id);
    }

    /// Changes the membership if majorities of the old and of the new voters are reachable. Returns whether it did.
    pub fn change(&mut self, reachable: &BTreeSet<u64>, change: impl FnOnce(&mut Self)) -> bool {
        let mut next = self.clone();
        change(&mut next);
        let has_both_quorums = self.has_quorum(reachable) && next.has_quorum(reachable);
        if has_both_quorums {
            *self = next;
        }
        has_both_quorums
    }

    pub fn remove(&mut self, id: u64) {
        self.voters.remove(&id);
        self.learners.remove(&id);
    }

    pub fn members(&self) -> impl Iterator<Item = (&u64, &Member)> {
        self.voters.iter().chain(&self.learners)
    }

    pub fn contains(&self, id: u64) -> bool {
        self.voters.contains_key(&id) || self.learners.contains_key(&id)
    }

    /// The status that the leader `id` reports after it has applied this many entries.
    pub fn status(&self, id: u64, reachable: BTreeSet<u64>, applied: u64) -> Status {
        Status {
            id,
            term: self.term,
            leader: self.voters.get(&id).map(|member| (id, member.clone())),
            role: Role::Leader,
            applied,
            last_index: applied,
            last_term: self.term,
            voters: self.voters.clone(),
            voter_sets: self.voters.keys().copied().collect(),
            learners: self.learners.clone(),
            just_heard: reachable.clone(),
            heard: reachable,
            stopped: None,
        }
    }
}
