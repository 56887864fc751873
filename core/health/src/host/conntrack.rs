//! Checks that the host's connection-tracking table has room.
//!
//! The check fires at 90 %, and clears below 75 %. From 99 % on, connections fail already.

use crate::commands::track_more_connections;
use crate::{Finding, NodeRef, Severity};
use alloc::format;

const FIRES_PERCENT: u64 = 90;
const CLEARS_PERCENT: u64 = 75;
const FULL_PERCENT: u64 = 99;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrackedConnections {
    pub entries: u64,
    pub limit: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct ConntrackCheck {
    is_reported: bool,
}

impl ConntrackCheck {
    /// `table`: `None` if the host tracks no connections.
    pub(super) fn check(&mut self, node: &NodeRef, table: Option<TrackedConnections>) -> Option<Finding> {
        let TrackedConnections { entries, limit } = table.filter(|table| table.limit > 0)?;
        let percent = entries.saturating_mul(100) / limit;
        let threshold = if self.is_reported { CLEARS_PERCENT } else { FIRES_PERCENT };
        self.is_reported = percent >= threshold;
        if !self.is_reported {
            return None;
        }
        let host = &node.hostname;
        let (severity, breaks) = match percent {
            FULL_PERCENT.. => (
                Severity::Broken,
                format!(
                    "New connections through {host} fail, both to published ports and from sandboxes to external networks."
                ),
            ),
            _ => (
                Severity::Risk,
                format!(
                    "Once it is full, new connections through {host} will fail, both to published ports and from sandboxes to external networks."
                ),
            ),
        };
        Some(Finding {
            what: format!(
                "The connection-tracking table of {host} is {percent}% full ({entries} of {limit} entries)."
            ),
            breaks,
            fix: track_more_connections(limit.saturating_mul(2)),
            ..Finding::on(node, "conntrack-full", severity)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    #[test]
    fn nearly_full_table_is_a_risk_until_it_has_room_again() {
        let mut check = ConntrackCheck::default();
        let mut severity = |entries| {
            check
                .check(&node(), Some(TrackedConnections { entries, limit: 1000 }))
                .map(|found| found.severity)
        };
        assert_eq!(severity(899), None);
        assert_eq!(severity(900), Some(Severity::Risk));
        assert_eq!(severity(990), Some(Severity::Broken));
        assert_eq!(severity(750), Some(Severity::Risk));
        assert_eq!(severity(749), None);
        assert_eq!(severity(899), None);
    }

    #[test]
    fn host_that_tracks_no_connections_is_healthy() {
        assert_eq!(ConntrackCheck::default().check(&node(), None), None);
        let unlimited = TrackedConnections { entries: 5, limit: 0 };
        assert_eq!(ConntrackCheck::default().check(&node(), Some(unlimited)), None);
    }
}
