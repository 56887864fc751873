//! The findings about Raft itself: managers that are too far apart, and changes of managers that do not finish.

use super::{ManagerFacts, NodeFacts};
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use core::time::Duration;

/// The longest round trip between two managers that is supported.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(400);
/// A measurement includes the time that both managers take.
const TOLERANCE: Duration = Duration::from_millis(40);

const MOVE_MANAGERS: &str = "Look for an overloaded link or an indirect route, or replace the distant managers with nearer nodes. \
                             Workers may be farther away.";

#[derive(Debug, Clone)]
pub struct ManagerRoundTrip {
    pub from: NodeRef,
    pub to: NodeRef,
    pub time: Duration,
}

pub fn is_too_far(round_trip: Duration) -> bool {
    round_trip > MAX_ROUND_TRIP + TOLERANCE
}

impl ManagerFacts {
    fn too_far(&self) -> impl Iterator<Item = &ManagerRoundTrip> {
        self.round_trips.iter().filter(|trip| is_too_far(trip.time))
    }

    fn farthest(&self) -> Option<&ManagerRoundTrip> {
        self.too_far().max_by_key(|trip| trip.time)
    }

    /// Gossip may give up on a manager that is too far away, or has no path to this one.
    pub(super) fn is_running(&self, node: &NodeFacts) -> bool {
        node.is_alive
            || self.cut_off.contains(&node.node.id)
            || self.too_far().any(|trip| trip.to.id == node.node.id)
    }

    pub(super) fn high_latency(&self) -> Option<Finding> {
        let trip = self.farthest()?;
        Some(Finding {
            what: describe(trip),
            breaks: "Changes are slow and may time out, and the managers may lose their leader.".into(),
            fix: MOVE_MANAGERS.into(),
            ..Finding::new("manager-latency", Severity::Risk)
        })
    }

    /// The fix for managers that run but do not work together, if the latency explains that.
    pub(super) fn latency_fix(&self) -> Option<String> {
        self.farthest().map(|trip| format!("{} {MOVE_MANAGERS}", describe(trip)))
    }
}

fn describe(ManagerRoundTrip { from, to, time }: &ManagerRoundTrip) -> String {
    format!(
        "The round trip between managers {} and {} takes {} ms, and the limit is {} ms.",
        from.hostname,
        to.hostname,
        time.as_millis(),
        MAX_ROUND_TRIP.as_millis()
    )
}

/// Only a leader of an older release leaves such a change half done.
pub(super) fn half_done_change(tolerated_losses: &str) -> Finding {
    Finding {
        what: "A promotion or demotion of a manager was interrupted.".into(),
        breaks: format!("Each change needs a majority of both the old and the new managers. {tolerated_losses}"),
        fix: "Upgrade swarmd on the leader, or restart it so that an upgraded manager leads. That completes the change. The quorum may need the leader until it is back.".into(),
        ..Finding::new("manager-change-interrupted", Severity::Risk)
    }
}

pub(super) fn pending_promotion(node: &NodeRef) -> Finding {
    let host = &node.hostname;
    Finding {
        what: format!("{host} was promoted, but has no vote yet."),
        breaks: "It does not count toward the quorum.".into(),
        fix: format!(
            "Allow TCP port 2377 on {host} from the other managers. If that is open, wait: copying a large state over a slow link takes minutes."
        ),
        ..Finding::on(node, "promotion-pending", Severity::Risk)
    }
}
