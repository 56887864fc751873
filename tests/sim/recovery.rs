//! Recovers the cluster with one manager, and stops the managers from before the recovery when they return.

use crate::managers::manager_addr;
use crate::world::World;
use swarm_model::{ManagerInfo, MemberState, Role};
use swarm_raft::Member;
use swarm_state::{AdmitNode, Command, ReplaceManagers};

impl World {
    /// A manager from before the recovery returns. As soon as it reaches a quorum, it learns of the later epoch and
    /// erases its Raft data.
    pub fn stop_superseded_manager(&mut self, own: usize) -> Result<(), String> {
        if self.has_quorum() { self.erase(own) } else { Ok(()) }
    }

    /// All managers but one are lost, and the cluster continues with the remaining one.
    pub fn recover_with_one_manager(&mut self) -> Result<(), String> {
        let able: Vec<usize> = self
            .reachable_members()
            .into_iter()
            .filter_map(|id| self.replica_with_id(id))
            .filter(|at| self.is_complete_voter(*at))
            .collect();
        let Some(survivor) = self.rng.pick(&able).copied() else { return Ok(()) };
        let node = self.replicas[survivor].node;
        let lost: Vec<usize> =
            (0..self.replicas.len()).filter(|at| *at != survivor && !self.replicas[*at].erased).collect();
        for at in lost {
            self.crash_host(&self.replicas[at].node.clone());
            self.replicas[at].superseded = true;
        }
        let raft_id = self.fresh_raft_id();
        (self.replicas[survivor].raft_id, self.replicas[survivor].had_vote) = (raft_id, true);
        self.membership.voters =
            [(raft_id, Member { node: node.to_string(), addr: manager_addr(raft_id) })].into();
        self.membership.learners.clear();
        self.membership.set_leader(raft_id);
        let manager = ManagerInfo { raft_id, addr: manager_addr(raft_id), member: MemberState::Voter };
        let Some(record) = self.log.truth.node(&node) else { return Ok(()) };
        let survivor = AdmitNode {
            node,
            hostname: record.hostname.clone(),
            role: Role::Manager,
            availability: record.availability,
            labels: record.labels.clone(),
            addr: record.addr,
            data_path_addr: record.data_path_addr,
            version: record.version.clone(),
            features: record.features,
        };
        // Each recovery takes a new Raft id, so the number is unique.
        let random = raft_id as u32;
        let replace = ReplaceManagers { survivor, manager, random, fork: None };
        let request = self.fresh_request();
        self.propose(request, Command::ReplaceManagers(Box::new(replace))).map(drop)
    }

    fn is_complete_voter(&self, at: usize) -> bool {
        self.replicas[at].state.revision() == self.log.end()
            && self.membership.voters.contains_key(&self.replicas[at].raft_id)
    }
}
