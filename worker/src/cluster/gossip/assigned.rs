//! Follows what the managers assign to gossip: members and keys.

use crate::cluster::assignment::Assignments;
use crate::concurrency::background::BackgroundTasks;
use std::net::SocketAddr;
use std::sync::Arc;
use swarm_gossip::Number;
use swarm_model as model;
use tokio::sync::watch;

#[derive(Clone, PartialEq, Default)]
pub(super) struct GossipAssignment {
    pub keys: Vec<model::GossipKey>,
    pub roster: Vec<(Number, SocketAddr)>,
    /// True if connections to published ports or to virtual IPs may lead to this node.
    pub is_relied_on: bool,
}

impl GossipAssignment {
    fn read(node: model::NodeId, assignments: &Assignments) -> Self {
        let member = |m: &model::Member| Some((Number::of(&m.node)?, m.addr));
        assignments.read(|assigned| Self {
            keys: assigned.settings.gossip_keys.clone(),
            roster: assigned.members.values().filter_map(member).collect(),
            is_relied_on: assigned.balanced_endpoints().any(|endpoint| endpoint.node == node),
        })
    }
}

/// Follows the assignment. Without a manager the last one stays in use.
pub(super) fn follow(
    node: model::NodeId,
    assignments: Arc<Assignments>,
    tasks: &BackgroundTasks,
) -> watch::Receiver<GossipAssignment> {
    let mut revisions = assignments.watch();
    let (sender, receiver) = watch::channel(GossipAssignment::read(node, &assignments));
    let stop = tasks.stop.clone();
    tasks.spawn(async move {
        loop {
            tokio::select! {
                changed = revisions.changed() => if changed.is_err() { return },
                () = stop.cancelled() => return,
            }
            revisions.mark_unchanged();
            let latest = GossipAssignment::read(node, &assignments);
            sender.send_if_modified(|current| {
                let changed = *current != latest;
                *current = latest;
                changed
            });
        }
    });
    receiver
}
