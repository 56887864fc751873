//! The retired addresses of one network: see [`swarm_model::RetiredAddress`].
//!
//! An address is retired when its task has to stop, and expires `RETIRED_MS` after the task's endpoint was released. Until then it is
//! allocated only if the network has no other free address.

use crate::limits::MAX_RETIRED_ADDRESSES;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};
use serde::{Deserialize, Serialize};
use swarm_model::DnsName;

/// The expiry of an address whose endpoint still exists.
pub const UNTIL_RELEASED: u64 = u64::MAX;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retirement {
    pub ip: Ipv4Addr,
    pub service: DnsName,
    /// By the state's own clock, or [`UNTIL_RELEASED`].
    pub until_ms: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Vec<Retirement>", from = "Vec<Retirement>")]
pub struct RetiredAddresses {
    by_ip: BTreeMap<Ipv4Addr, Retirement>,
    by_expiry: BTreeSet<(u64, Ipv4Addr)>,
}

impl RetiredAddresses {
    /// Adds an address or changes its expiry. If there are too many, removes and returns the one that expires first.
    pub fn insert(&mut self, retirement: Retirement) -> Option<Ipv4Addr> {
        self.remove(retirement.ip);
        self.by_expiry.insert((retirement.until_ms, retirement.ip));
        self.by_ip.insert(retirement.ip, retirement);
        if self.by_ip.len() <= MAX_RETIRED_ADDRESSES {
            return None;
        }
        let (_, surplus) = self.by_expiry().next()?;
        self.remove(surplus);
        Some(surplus)
    }

    pub fn remove(&mut self, ip: Ipv4Addr) {
        if let Some(retirement) = self.by_ip.remove(&ip) {
            self.by_expiry.remove(&(retirement.until_ms, ip));
        }
    }

    pub fn get(&self, ip: Ipv4Addr) -> Option<&Retirement> {
        self.by_ip.get(&ip)
    }

    pub fn contains(&self, ip: IpAddr) -> bool {
        matches!(ip, IpAddr::V4(ip) if self.by_ip.contains_key(&ip))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Retirement> {
        self.by_ip.values()
    }

    /// Pairs of expiry time and address, the earliest first.
    pub fn by_expiry(&self) -> impl Iterator<Item = (u64, Ipv4Addr)> + '_ {
        self.by_expiry.iter().copied()
    }

    pub fn is_empty(&self) -> bool {
        self.by_ip.is_empty()
    }
}

impl From<RetiredAddresses> for Vec<Retirement> {
    fn from(retired: RetiredAddresses) -> Self {
        retired.by_ip.into_values().collect()
    }
}

impl From<Vec<Retirement>> for RetiredAddresses {
    fn from(rows: Vec<Retirement>) -> Self {
        let by_ip: BTreeMap<_, _> = rows.into_iter().map(|row| (row.ip, row)).collect();
        Self { by_expiry: by_ip.values().map(|row| (row.until_ms, row.ip)).collect(), by_ip }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_that_expires_first_makes_room() {
        let mut retired = RetiredAddresses::default();
        let mut insert = |number: usize, until_ms| {
            let ip = Ipv4Addr::from_bits(number as u32);
            retired.insert(Retirement { ip, service: "web".parse().unwrap(), until_ms })
        };
        assert!((0..MAX_RETIRED_ADDRESSES).all(|number| insert(number, UNTIL_RELEASED).is_none()));
        assert_eq!(insert(7, 1_000), None);
        assert_eq!(insert(MAX_RETIRED_ADDRESSES, 2_000), Some(Ipv4Addr::from_bits(7)));
        assert_eq!(retired.iter().count(), MAX_RETIRED_ADDRESSES);
    }
}
