//! Decides which connections are reset because their target's host is lost. Their clients would otherwise retransmit for a quarter of
//! an hour, or wait for a response forever.
//!
//! A node's status cannot decide this: containers keep working while their daemon is down or cut off from the managers (I17). So
//! it only selects the targets to probe. A target is lost if its kernel answers no probe on the path that its connections take.

use super::service::{Hop, Mesh};
use super::{Flow, Standing};
use crate::rules::table_removal;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use swarm_model::{AvoidedNodes, Protocol, SandboxId};

/// The packet mark of probes. They go to the target itself, even if its address is retired.
pub const TARGET_PROBE_MARK: u32 = 0x7377_7072;
/// The name of the table that resets connections, inside a sandbox or the router.
const RESETS_TABLE: &str = "swarmd-resets";
/// The rules stop matching after this time, so a daemon that stops leaves no effect behind.
const RESET_SECONDS: u32 = 60;

impl Mesh {
    /// The targets on `avoided` nodes, by the sandbox or router that redirects connections to them. No empty sets.
    pub fn avoided_targets(&self, avoided: &AvoidedNodes) -> BTreeMap<SandboxId, BTreeSet<Ipv4Addr>> {
        let if_avoided = |standing: &Standing, ip: Ipv4Addr| standing.avoidance(avoided).map(|_| ip);
        let mut targets: BTreeMap<SandboxId, BTreeSet<Ipv4Addr>> = BTreeMap::new();
        for (sandbox, services) in &self.balanced {
            let all = services.iter().flat_map(|service| &service.endpoints);
            targets.insert(*sandbox, all.filter_map(|(standing, ip)| if_avoided(standing, *ip)).collect());
        }
        if let Some((router, _)) = self.router {
            let all = self.services.values().flat_map(|service| &service.ingress);
            let remote = all.filter_map(|(standing, hop)| match hop {
                Hop::Local(_) => None,
                Hop::Ingress(to) => if_avoided(standing, *to.ip()),
            });
            targets.insert(router, remote.collect());
        }
        targets.retain(|_, ips| !ips.is_empty());
        targets
    }
}

impl Flow {
    /// True for an answered TCP connection that was redirected to one of these targets.
    pub fn is_connection_to(&self, targets: &BTreeSet<Ipv4Addr>) -> bool {
        let is_redirected = self.answered_by != self.to;
        let is_open = self.protocol == Protocol::Tcp && self.is_answered;
        is_open && is_redirected && targets.contains(self.answered_by.ip())
    }
}

/// The text for `nft -f` that answers each further segment of these connections with a reset. Without connections, it removes the rules.
pub fn reset_rules(connections: &[Flow]) -> String {
    let removal = table_removal("ip", RESETS_TABLE);
    if connections.is_empty() {
        return removal;
    }
    // Both chains run after the destination is translated, and before the source is.
    let element = |Flow { from, answered_by: to, .. }: &Flow| {
        format!("{} . {} . {} . {}", from.ip(), from.port(), to.ip(), to.port())
    };
    let elements = connections.iter().map(element).collect::<Vec<_>>().join(", ");
    let key = "ipv4_addr . inet_service . ipv4_addr . inet_service";
    let rule =
        "ct state established ip saddr . tcp sport . ip daddr . tcp dport @connections reject with tcp reset";
    format!(
        "{removal}table ip {RESETS_TABLE} {{
  set connections {{ type {key}; timeout {RESET_SECONDS}s; elements = {{ {elements} }}; }}
  chain own {{ type filter hook output priority -1; {rule}; }}
  chain forwarded {{ type filter hook forward priority -1; {rule}; }}
}}
"
    )
}
