//! Finds the nodes whose endpoints do not respond to this node's router, so that the paths to them are checked at once.
//!
//! Regular probes need longer to find one broken path the larger the cluster is. Traffic finds it in the same time in any cluster. The
//! router notes the targets of recent connection attempts, and those that have responded. The difference is only a reason to probe: an
//! overloaded task responds to nothing either.

use super::Table;
use crate::GATEWAY_IFNAME;
use crate::table::{Hook, Object, Stage};
use alloc::collections::BTreeSet;
use alloc::format;
use core::net::Ipv4Addr;
use swarm_model::{Endpoint, NodeAssignment, NodeId};

/// The set of the targets to which the router or the proxy has sent a SYN.
pub const SET_CALLED: &str = "called";
/// The set of the targets that have accepted or refused a connection.
pub const SET_RESPONDED: &str = "responded";
/// How often the sets must be read.
pub const STALL_CHECK_MS: u64 = 1_000;
/// An element outlasts the pause between two readings.
const ELEMENT_MS: u64 = STALL_CHECK_MS * 3 / 2;

/// Runs before the source of a response is translated back.
const RESPONSES: Hook = Hook::filter(Stage::Prerouting, 0);
const CALLS: Hook = Hook::filter(Stage::Postrouting, 0);

/// Adds the sets to the router's table, and the rules that fill them.
pub(super) fn record_calls(table: Table) -> Table {
    let set = |name| Object::RecentAddresses { name, timeout_ms: ELEMENT_MS };
    let call = format!(
        "tcp flags & (syn | ack) == syn oifname != \"{GATEWAY_IFNAME}\" update @{SET_CALLED} {{ ip daddr }}"
    );
    let response = format!(
        "tcp flags & (syn | rst) != 0 iifname != \"{GATEWAY_IFNAME}\" update @{SET_RESPONDED} {{ ip saddr }}"
    );
    let table = table.object(set(SET_CALLED)).object(set(SET_RESPONDED));
    table.hooked("calls", CALLS, [call]).hooked("responses", RESPONSES, [response])
}

/// The nodes of the endpoints that have these addresses on `ingress`.
pub fn nodes_of_targets(assigned: &NodeAssignment, targets: &BTreeSet<Ipv4Addr>) -> BTreeSet<NodeId> {
    let is_target = |endpoint: &&Endpoint| {
        endpoint.ipv4().is_some_and(|ip| targets.contains(&ip))
            && assigned.networks.get(&endpoint.network).is_some_and(|network| network.predefined)
    };
    assigned.endpoints.values().filter(is_target).map(|endpoint| endpoint.node).collect()
}
