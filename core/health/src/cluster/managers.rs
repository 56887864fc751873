//! The findings about Raft itself: managers that are too far apart, and a change of managers that is half done.

use super::ManagerFacts;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;

/// The longest round trip between two managers that is supported.
const MAX_ROUND_TRIP_MS: u64 = 400;
/// A measurement includes the time that both managers take.
const TOLERANCE_MS: u64 = 40;

const MOVE_MANAGERS: &str = "Look for an overloaded link or an indirect route, or replace the distant managers with nearer nodes. \
                             Workers may be farther away.";

#[derive(Debug, Clone)]
pub struct ManagerRoundTrip {
    pub from: NodeRef,
    pub to: NodeRef,
    pub ms: u64,
}

impl ManagerFacts {
    fn too_far(&self) -> Option<&ManagerRoundTrip> {
        self.longest_round_trip.as_ref().filter(|trip| trip.ms > MAX_ROUND_TRIP_MS + TOLERANCE_MS)
    }

    pub(super) fn high_latency(&self) -> Option<Finding> {
        let trip = self.too_far()?;
        Some(Finding {
            what: describe(trip),
            breaks: "Changes are slow and may time out, and the managers may lose their leader.".into(),
            fix: MOVE_MANAGERS.into(),
            ..Finding::new("manager-latency", Severity::Risk)
        })
    }

    /// The fix for a missing quorum, if the latency explains it.
    pub(super) fn latency_fix(&self) -> Option<String> {
        self.too_far().map(|trip| format!("{} {MOVE_MANAGERS}", describe(trip)))
    }
}

fn describe(ManagerRoundTrip { from, to, ms }: &ManagerRoundTrip) -> String {
    format!(
        "The round trip between managers {} and {} takes {ms} ms, and the limit is {MAX_ROUND_TRIP_MS} ms.",
        from.hostname, to.hostname
    )
}

/// Only a leader of an older release leaves such a change half done.
pub(super) fn half_done_change(tolerated_losses: &str) -> Finding {
    Finding {
        what: "A promotion or demotion of a manager was interrupted.".into(),
        breaks: format!("Each change needs a majority of both the old and the new managers. {tolerated_losses}"),
        fix: "Upgrade swarmd on the leader, or restart it so that an upgraded manager leads. That completes the change.".into(),
        ..Finding::new("manager-change-interrupted", Severity::Risk)
    }
}
