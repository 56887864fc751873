//! Keeps the dial-back requests that nodes fetch themselves, because no node has a session without a quorum.

use parking_lot::Mutex;
use swarm_model::NodeId;
use swarm_proto::v1;

/// Has at most `MAX_DIALING` requests for each node.
#[derive(Default)]
pub struct PostedDialBacks(Mutex<Vec<(NodeId, v1::DialBack)>>);

/// Withdraws the request when it is dropped.
pub(super) struct Posting<'a> {
    posted: &'a PostedDialBacks,
    request: &'a v1::DialBack,
}

impl PostedDialBacks {
    pub(super) fn post<'a>(&'a self, node: NodeId, request: &'a v1::DialBack) -> Posting<'a> {
        self.0.lock().push((node, request.clone()));
        Posting { posted: self, request }
    }

    /// The requests stay posted, so that a node that fails to connect tries again.
    pub fn for_node(&self, node: NodeId) -> Vec<v1::DialBack> {
        self.0.lock().iter().filter(|(to, _)| *to == node).map(|(_, request)| request.clone()).collect()
    }
}

impl Drop for Posting<'_> {
    fn drop(&mut self) {
        self.posted.0.lock().retain(|(_, request)| request.ticket != self.request.ticket);
    }
}

#[cfg(test)]
#[test]
fn request_is_listed_only_for_its_node_until_it_is_withdrawn() {
    let nodes = [1, 2].map(|number| NodeId::from_random([number; 16]));
    let posted = PostedDialBacks::default();
    let request = v1::DialBack::default();
    let posting = posted.post(nodes[0], &request);
    assert_eq!(nodes.map(|node| posted.for_node(node).len()), [1, 0]);
    drop(posting);
    assert!(posted.for_node(nodes[0]).is_empty());
}
