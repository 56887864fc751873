//! Remembers whether the names of sites resolve to this cluster. Such a check is a request from outside, so it is repeated rarely.

use super::{EdgeReport, SiteFacts};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::SiteName;

/// How long a name that works is not checked again.
const RECHECK_MS: u64 = 5 * 60_000;

#[derive(Debug, Clone, Default)]
pub struct NameCheck {
    pub at_ms: u64,
    pub addresses: Vec<IpAddr>,
    /// One sentence for each address that does not lead to this cluster.
    pub faults: Vec<String>,
}

/// The last check of each name.
#[derive(Debug, Clone, Default)]
pub struct NameChecks {
    by_name: BTreeMap<SiteName, NameCheck>,
    /// As counted at the last update. A server behind a CDN may block its ports permanently.
    blocked_ports: usize,
}

impl NameChecks {
    /// The names to check now, those that have waited longest first. A check would fail while no edge node serves.
    pub fn due(&self, facts: &SiteFacts) -> Vec<SiteName> {
        if !facts.edges.iter().any(|edge| edge.report == EdgeReport::Serves) {
            return Vec::new();
        }
        // The names decide whether a closed port matters.
        let has_closed_port = facts.edges.iter().any(|edge| !edge.closed_ports.is_empty())
            || facts.count_blocked_ports() > self.blocked_ports;
        let is_current = |check: &NameCheck| {
            !has_closed_port && check.faults.is_empty() && facts.now_ms.abs_diff(check.at_ms) < RECHECK_MS
        };
        let names = facts.resolvable_hosts().map(|(name, _)| name);
        let mut due: Vec<SiteName> =
            names.filter(|name| !self.by_name.get(*name).is_some_and(is_current)).cloned().collect();
        due.sort_by_key(|name| self.by_name.get(name).map(|check| check.at_ms));
        due
    }

    /// Records new checks, forgets the names that `facts` lacks, and gives the others their last result.
    pub fn update(&mut self, new: BTreeMap<SiteName, NameCheck>, facts: &mut SiteFacts) {
        self.by_name.extend(new);
        self.by_name.retain(|name, _| facts.hosts.contains_key(name));
        self.blocked_ports = facts.count_blocked_ports();
        facts.add_name_checks(&self.by_name);
    }
}

impl SiteFacts {
    pub fn add_name_checks(&mut self, checks: &BTreeMap<SiteName, NameCheck>) {
        for (name, host) in &mut self.hosts {
            let Some(check) = checks.get(name) else { continue };
            host.name_faults = Some(check.faults.clone());
            host.addresses.clone_from(&check.addresses);
        }
    }

    /// Names the checks that have no result, as in `the DNS records of 2 sites`.
    pub(super) fn unchecked_names(&self) -> Option<String> {
        let mut unchecked = self.resolvable_hosts().filter(|(_, host)| host.name_faults.is_none());
        let (first, _) = unchecked.next()?;
        Some(match unchecked.count() {
            0 => alloc::format!("the DNS records of {first}"),
            more => alloc::format!("the DNS records of {} sites", more + 1),
        })
    }

    /// The working names that have at most one address of each IP version, with the first one.
    pub fn single_addresses(&self) -> Vec<(String, IpAddr)> {
        let mut single = Vec::new();
        for (name, host) in &self.hosts {
            let ipv4 = host.addresses.iter().filter(|addr| addr.is_ipv4()).count();
            let works = host.name_faults.as_ref().is_some_and(Vec::is_empty);
            if works && ipv4 <= 1 && host.addresses.len() - ipv4 <= 1 {
                single.extend(host.addresses.first().map(|addr| (name.as_str().into(), *addr)));
            }
        }
        single
    }
}
