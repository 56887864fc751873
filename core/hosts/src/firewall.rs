//! Decides to which nodes a host's firewall is opened.
//!
//! The commands mark their rules, and see no others. They only ever add and delete rules that accept the cluster's ports, so they cannot
//! block ssh.

use crate::host::Host;
use crate::outline::{Outline, listed};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirewallChange {
    pub program: String,
    pub open: Vec<IpAddr>,
    pub close: Vec<IpAddr>,
}

impl FirewallChange {
    /// After the change, exactly these nodes have rules. `None` if the host has no firewall.
    pub fn admitting(nodes: &BTreeSet<IpAddr>, host: &Host) -> Option<Self> {
        let firewall = host.facts.firewall.as_ref()?;
        Some(Self {
            program: firewall.program.clone(),
            open: nodes.difference(&firewall.peers).copied().filter(|ip| !host.has_address(*ip)).collect(),
            close: firewall.peers.difference(nodes).copied().collect(),
        })
    }

    /// Updates the host's facts after the change was made.
    pub fn record(&self, host: &mut Host) {
        if let Some(firewall) = &mut host.facts.firewall {
            firewall.peers.retain(|peer| !self.close.contains(peer));
            firewall.peers.extend(&self.open);
        }
    }

    pub fn steps(&self) -> impl Iterator<Item = String> {
        let changes =
            [("open", &self.open), ("close", &self.close)].into_iter().filter(|(_, peers)| !peers.is_empty());
        changes.map(|(verb, peers)| {
            format!("{verb} the cluster's ports to {} ({})", listed(peers), self.program)
        })
    }
}

impl Outline {
    pub(crate) fn add_firewall(&mut self, nodes: &BTreeSet<IpAddr>, host: &Host) {
        for step in FirewallChange::admitting(nodes, host).iter().flat_map(FirewallChange::steps) {
            self.add(host.name(), step);
        }
    }
}
