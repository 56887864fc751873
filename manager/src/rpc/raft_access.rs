//! Decides who may send Raft messages: the nodes that the records call managers, each for its own Raft ID.
//!
//! This manager's records may be so old that they do not show a new leader as a manager. So a manager's certificate
//! alone is enough while this manager hears from no other leader. A node that was demoted or removed can therefore
//! disturb only managers that have no leader.

use crate::access::{CallOrigin, Caller, Denied, Method, authorize};
use crate::replica::StateReplica;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_identity::ConnectedPeer;
use swarm_model::{NodeId, Role};
use swarm_raft::{Member, RaftNode, RaftServer, RaftService, SenderCheck};
use tonic::service::interceptor::{InterceptedService, Interceptor};
use tonic::{Extensions, Request, Status};

/// Rejects Raft calls that do not come from a manager of this cluster.
#[derive(Clone)]
pub struct RaftAccess {
    replica: Arc<StateReplica>,
    raft: RaftNode,
    leader_contact: Arc<Mutex<LeaderContact>>,
}

/// The leader that last sent a message to this manager, and when.
#[derive(Debug, Default)]
struct LeaderContact(Option<(NodeId, Instant)>);

impl LeaderContact {
    /// Whether another node than `caller` is the leader and sent a message recently.
    fn is_other_leader_alive(&self, caller: NodeId, now: Instant, leader_timeout: Duration) -> bool {
        self.0.is_some_and(|(leader, at)| {
            leader != caller && now.saturating_duration_since(at) < leader_timeout
        })
    }
}

impl Interceptor for RaftAccess {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let caller = CallOrigin::of(&request)?.connection;
        self.check_caller(&caller).map(|()| request).map_err(Status::from)
    }
}

impl RaftAccess {
    pub fn new(replica: Arc<StateReplica>, raft: RaftNode) -> Self {
        Self { replica, raft, leader_contact: Arc::default() }
    }

    pub fn protect(
        self,
        service: RaftServer<RaftService>,
    ) -> InterceptedService<RaftServer<RaftService>, Self> {
        InterceptedService::new(service, self)
    }

    fn check_caller(&self, caller: &Caller) -> Result<(), Denied> {
        // All Raft methods have the same permissions, so only `Append` is checked.
        let authorised = self.replica.read(|state| authorize(caller.clone(), Method::Append, (), state));
        match authorised {
            Ok(_) => Ok(()),
            Err(denied) if self.may_records_be_old(caller, &denied) => Ok(()),
            Err(denied) => Err(denied),
        }
    }

    /// Whether this manager's records may be too old to reject this caller: the current leader may still be a worker in
    /// them. They are not too old if this manager leads with a majority, or if another leader keeps this manager up to
    /// date.
    fn may_records_be_old(&self, caller: &Caller, denied: &Denied) -> bool {
        let Caller::Node(identity) = caller else { return false };
        if identity.role == Role::Worker || matches!(denied, Denied::OtherCluster { .. }) {
            return false;
        }
        let is_up_to_date =
            self.raft.status().leads_with_majority() || self.hears_other_leader_than(identity.node);
        !is_up_to_date
    }

    fn hears_other_leader_than(&self, node: NodeId) -> bool {
        let leader_timeout = Duration::from_millis(self.raft.timing().election_min_ms);
        self.leader_contact.lock().is_other_leader_alive(node, Instant::now(), leader_timeout)
    }

    /// Returns the check that Raft repeats while a stream lasts: the sender must be a manager, and its certificate must
    /// belong to the Raft ID it sends for. An unknown ID is accepted from any manager, because this manager may be just joining.
    pub fn check_sender(&self) -> SenderCheck {
        let access = self.clone();
        Arc::new(move |extensions: &Extensions, id: u64, member: Option<&Member>| {
            let peer = extensions.get::<ConnectedPeer>().and_then(|connected| connected.peer.as_ref());
            let Some(peer) = peer else {
                return Err("Raft messages require a manager certificate".to_owned());
            };
            if let Some(member) = member.filter(|member| member.node != peer.node.to_string()) {
                return Err(format!("Raft member {id} is node {}, not {}", member.node, peer.node));
            }
            access.check_caller(&Caller::Node(peer.into())).map_err(|denied| denied.to_string())?;
            access.note_leader_contact(peer.node);
            Ok(())
        })
    }

    fn note_leader_contact(&self, node: NodeId) {
        let leader = self.raft.status().leader.and_then(|(_, member)| member.node.parse().ok());
        if leader == Some(node) {
            self.leader_contact.lock().0 = Some((node, Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_heard_from_recently_keeps_others_out() {
        let (leader, other) = (NodeId::from_random([1; 16]), NodeId::from_random([2; 16]));
        let (now, leader_timeout) = (Instant::now(), Duration::from_millis(250));
        let contact = LeaderContact(Some((leader, now)));
        assert!(contact.is_other_leader_alive(other, now + Duration::from_millis(249), leader_timeout));
        assert!(
            !contact.is_other_leader_alive(other, now + leader_timeout, leader_timeout),
            "the leader may be lost"
        );
        assert!(!contact.is_other_leader_alive(leader, now, leader_timeout));
        assert!(!LeaderContact::default().is_other_leader_alive(other, now, leader_timeout));
    }
}
