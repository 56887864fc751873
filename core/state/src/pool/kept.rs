//! Virtual IPs of aliases that have no endpoint at the moment.
//!
//! Programs may look up such a name once and use its address forever. So an alias keeps its address while its network exists. Only when the
//! network has no other free address, the one that has been unused for longest is taken back.

use crate::limits::{MAX_KEPT_ADDRESSES, REST_MS};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use serde::{Deserialize, Serialize};
use swarm_model::DnsName;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptAddress {
    pub alias: DnsName,
    pub ip: Ipv4Addr,
    /// When the alias lost its last endpoint, by the state's own clock.
    pub since_ms: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Vec<KeptAddress>", from = "Vec<KeptAddress>")]
pub struct KeptAddresses {
    by_ip: BTreeMap<Ipv4Addr, KeptAddress>,
    by_alias: BTreeMap<DnsName, Ipv4Addr>,
    order: BTreeSet<(u64, Ipv4Addr)>,
}

impl KeptAddresses {
    /// Keeps the address of an alias. If there are too many, the one unused for longest is given up.
    pub fn insert(&mut self, kept: KeptAddress) {
        self.remove(kept.ip.into());
        if let Some(earlier) = self.address_of(&kept.alias) {
            self.remove(earlier.into());
        }
        self.by_alias.insert(kept.alias.clone(), kept.ip);
        self.order.insert((kept.since_ms, kept.ip));
        self.by_ip.insert(kept.ip, kept);
        if self.by_ip.len() > MAX_KEPT_ADDRESSES
            && let Some((_, oldest)) = self.order.first().copied()
        {
            self.remove(oldest.into());
        }
    }

    pub fn remove(&mut self, ip: IpAddr) {
        let IpAddr::V4(ip) = ip else { return };
        if let Some(kept) = self.by_ip.remove(&ip) {
            self.by_alias.remove(&kept.alias);
            self.order.remove(&(kept.since_ms, ip));
        }
    }

    pub fn address_of(&self, alias: &DnsName) -> Option<Ipv4Addr> {
        self.by_alias.get(alias).copied()
    }

    pub fn contains(&self, ip: IpAddr) -> bool {
        matches!(ip, IpAddr::V4(ip) if self.by_ip.contains_key(&ip))
    }

    pub fn iter(&self) -> impl Iterator<Item = &KeptAddress> {
        self.by_ip.values()
    }

    /// The addresses that can be taken back, the one unused for longest first.
    pub fn unused(&self, now_ms: u64) -> impl Iterator<Item = Ipv4Addr> + '_ {
        let rested = move |since_ms: u64| since_ms.saturating_add(REST_MS) <= now_ms;
        self.order.iter().take_while(move |(since_ms, _)| rested(*since_ms)).map(|(_, ip)| *ip)
    }

    /// The addresses that cannot be taken back yet, each with the time from which it can be.
    pub fn resting(&self, now_ms: u64) -> impl Iterator<Item = (Ipv4Addr, u64)> + '_ {
        let all = self.order.iter().map(|(since_ms, ip)| (*ip, since_ms.saturating_add(REST_MS)));
        all.filter(move |(_, until_ms)| *until_ms > now_ms)
    }

    pub fn is_empty(&self) -> bool {
        self.by_ip.is_empty()
    }

    pub fn is_consistent(&self) -> bool {
        let listed = |kept: &KeptAddress| {
            self.address_of(&kept.alias) == Some(kept.ip) && self.order.contains(&(kept.since_ms, kept.ip))
        };
        self.iter().all(listed)
            && (self.by_alias.len(), self.order.len()) == (self.by_ip.len(), self.by_ip.len())
    }
}

impl From<KeptAddresses> for Vec<KeptAddress> {
    fn from(kept: KeptAddresses) -> Self {
        kept.by_ip.into_values().collect()
    }
}

impl From<Vec<KeptAddress>> for KeptAddresses {
    fn from(rows: Vec<KeptAddress>) -> Self {
        Self {
            by_alias: rows.iter().map(|kept| (kept.alias.clone(), kept.ip)).collect(),
            order: rows.iter().map(|kept| (kept.since_ms, kept.ip)).collect(),
            by_ip: rows.into_iter().map(|kept| (kept.ip, kept)).collect(),
        }
    }
}
