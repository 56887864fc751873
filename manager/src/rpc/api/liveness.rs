//! Shows whether a node is alive, from gossip on this manager's host and from the node's session. The result is
//! only displayed.
//!
//! A manager reports what it can tell itself: what its own host's gossip says, and whether the node has a session with
//! it, or with another manager that responds. Everything else is shown as unknown.

use crate::peers::ManagerReachability;
use crate::rpc::ManagerContext;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Node, NodeId, NodeState};
use swarm_proto::v1::{self, SessionStanding};
use swarm_state::State;
use swarm_state::losses::Presence;

/// The state of one node in this host's gossip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GossipReport {
    pub state: v1::Hearing,
    /// Round-trip time of the last answered probe.
    pub round_trip: Option<Duration>,
}

/// Reads what gossip on this host says. Nothing is known about nodes that are missing in the result.
pub type GossipView = Arc<dyn Fn() -> BTreeMap<NodeId, GossipReport> + Send + Sync>;

/// The function that reads gossip, once the host's worker has set it.
#[derive(Default)]
pub struct LocalGossip(RwLock<Option<GossipView>>);

impl LocalGossip {
    pub fn set_view(&self, view: GossipView) {
        *self.0.write() = Some(view);
    }

    /// The other nodes that gossip considers alive.
    pub fn alive(&self) -> BTreeSet<NodeId> {
        let is_alive = |(_, report): &(NodeId, GossipReport)| report.state == v1::Hearing::Alive;
        self.reports().into_iter().filter(is_alive).map(|(node, _)| node).collect()
    }

    /// True if gossip suspects the node, or considers it dead.
    pub fn doubts(&self, node: NodeId) -> bool {
        let report = self.reports().remove(&node);
        report.is_some_and(|report| matches!(report.state, v1::Hearing::Suspect | v1::Hearing::Down))
    }

    /// How long the last responses of other nodes took.
    pub fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        self.reports().into_iter().filter_map(|(node, report)| Some((node, report.round_trip?))).collect()
    }

    fn reports(&self) -> BTreeMap<NodeId, GossipReport> {
        let view = self.0.read().clone();
        view.map(|read| read()).unwrap_or_default()
    }
}

/// The data for one response, read once for all nodes.
pub struct LivenessView<'a> {
    me: NodeId,
    gossip_reports: BTreeMap<NodeId, GossipReport>,
    reachable: &'a ManagerReachability,
}

impl<'a> LivenessView<'a> {
    pub fn new(ctx: &ManagerContext, reachable: &'a ManagerReachability) -> Self {
        Self { me: ctx.me().node, gossip_reports: ctx.local_gossip.reports(), reachable }
    }

    pub fn of(&self, ctx: &ManagerContext, state: &State, node: &Node) -> v1::Liveness {
        let report = self.gossip_reports.get(&node.id);
        let round_trip = report.and_then(|report| report.round_trip);
        let gossip = if node.id == self.me {
            v1::Hearing::Itself
        } else {
            report.map_or(v1::Hearing::Unspecified, |report| report.state)
        };
        let manager = state.session(&node.id).map(|session| session.manager);
        let holder = match manager {
            None => SessionHolder::Nobody,
            Some(manager) if manager == self.me => {
                SessionHolder::Here { open: ctx.replica.sessions().holds(node.id) }
            }
            Some(manager) => SessionHolder::There { answers: self.manager_answers(state, manager) },
        };
        let session = session_status(node.status.state, holder);
        let held_by = if session == SessionStanding::Held { manager } else { None };
        v1::Liveness {
            gossip: gossip.into(),
            // 0 stands for no response, so a measured time is reported as at least one microsecond.
            round_trip_us: round_trip.map_or(0, |t| u64::try_from(t.as_micros()).unwrap_or(u64::MAX).max(1)),
            session: session.into(),
            session_manager: held_by.map(|manager| manager.to_string()).unwrap_or_default(),
        }
    }

    fn manager_answers(&self, state: &State, manager: NodeId) -> bool {
        let raft_id = state.node(&manager).and_then(|node| Some(node.manager.as_ref()?.raft_id));
        raft_id.is_some_and(|id| {
            !matches!(self.reachable.presence(id), Presence::NoAnswer | Presence::CutOff | Presence::TooFar)
        })
    }
}

/// Which manager has the node's session, according to the record.
#[derive(Debug, Clone, Copy)]
enum SessionHolder {
    Nobody,
    /// This manager. It knows whether the session is open.
    Here {
        open: bool,
    },
    /// Another manager. As long as that manager responds, it reports when it loses the node.
    There {
        answers: bool,
    },
}

fn session_status(state: NodeState, holder: SessionHolder) -> SessionStanding {
    match (holder, state) {
        (SessionHolder::Here { open: true }, _) => SessionStanding::Held,
        (SessionHolder::Nobody | SessionHolder::Here { open: false }, _) => SessionStanding::None,
        (SessionHolder::There { answers: true }, NodeState::Ready) => SessionStanding::Held,
        (SessionHolder::There { .. }, NodeState::Down | NodeState::Disconnected) => SessionStanding::None,
        // The record may be out of date, and this manager cannot tell.
        (SessionHolder::There { .. }, _) => SessionStanding::Unspecified,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_sessions_are_shown_as_unspecified() {
        use SessionStanding::{Held, None, Unspecified};
        let (here, there) = (|open| SessionHolder::Here { open }, |answers| SessionHolder::There { answers });
        for (state, holder, expected) in [
            (NodeState::Ready, here(true), Held),
            (NodeState::Ready, here(false), None),
            (NodeState::Unknown, here(true), Held),
            (NodeState::Ready, there(true), Held),
            (NodeState::Ready, there(false), Unspecified),
            (NodeState::Unknown, there(true), Unspecified),
            (NodeState::Down, there(true), None),
            (NodeState::Down, SessionHolder::Nobody, None),
        ] {
            assert_eq!(session_status(state, holder), expected, "{state:?} {holder:?}");
        }
    }
}
