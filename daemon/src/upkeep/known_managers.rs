//! Decides which manager addresses this host stores, so that it can find a manager again after it was away.

use std::collections::BTreeMap;
use std::net::SocketAddr;

/// How long an address is kept after a manager last listed it. Managers may move or be rebuilt while this host is away, and it
/// must still find one of them.
const FORGET_AFTER_MS: u64 = 60 * 60 * 1_000;
/// The time of a listing is updated at most this often, so that an unchanged list is rarely written to disk.
const UPDATE_EVERY_MS: u64 = 10 * 60 * 1_000;
/// The maximum number of addresses that are stored. Those listed most recently are kept.
const MAX_ADDRESSES: usize = 16;

/// Addresses of managers, and when a manager last listed each.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownManagers {
    /// In the order in which they are tried.
    pub addresses: Vec<SocketAddr>,
    /// Milliseconds since the epoch.
    pub listed_ms: BTreeMap<SocketAddr, u64>,
}

impl KnownManagers {
    /// Returns the addresses to keep after a manager has sent its list.
    ///
    /// Call it only while there is a session. Time without a session must not count against an address, because no manager
    /// could have listed it then. The time of an address that was never listed starts now.
    pub fn updated(&self, listed: &[SocketAddr], now_ms: u64) -> Self {
        let mut next = Self::default();
        for &addr in listed.iter().chain(&self.addresses) {
            if next.addresses.len() == MAX_ADDRESSES {
                break;
            }
            let is_listed = listed.contains(&addr);
            let last_listed_ms = self.listed_ms.get(&addr).copied().unwrap_or(now_ms);
            let age_ms = now_ms.saturating_sub(last_listed_ms);
            let is_expired = !is_listed && age_ms >= FORGET_AFTER_MS;
            if is_expired || next.addresses.contains(&addr) {
                continue;
            }
            let needs_refresh = is_listed && age_ms >= UPDATE_EVERY_MS;
            next.addresses.push(addr);
            next.listed_ms.insert(addr, if needs_refresh { now_ms } else { last_listed_ms });
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(n: u8) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, n], 2377))
    }

    fn never_listed(addresses: Vec<SocketAddr>) -> KnownManagers {
        KnownManagers { addresses, listed_ms: BTreeMap::new() }
    }

    #[test]
    fn address_that_is_no_longer_listed_is_forgotten() {
        let begun = never_listed(vec![at(1), at(2)]).updated(&[at(1)], 1_000);
        assert_eq!(begun.addresses, [at(1), at(2)]);
        let later = begun.updated(&[at(3)], 1_000 + FORGET_AFTER_MS - 1);
        assert_eq!(later.addresses, [at(3), at(1), at(2)]);
        let gone = later.updated(&[at(3)], 1_000 + FORGET_AFTER_MS);
        assert_eq!(gone.addresses, [at(3)]);
        assert_eq!(gone.listed_ms.len(), 1);
    }

    #[test]
    fn unchanged_list_is_kept_and_rarely_written() {
        let mut kept = KnownManagers::default().updated(&[at(1)], 0);
        let mut writes = 0;
        for minute in 0..(3 * 24 * 60) {
            let next = kept.updated(&[at(1)], minute * 60_000);
            writes += u32::from(next != kept);
            kept = next;
        }
        assert_eq!(kept.addresses, [at(1)]);
        assert!(writes <= 3 * 24 * 6, "{writes} writes");
        // A clock that was set back removes nothing.
        assert_eq!(kept.updated(&[at(2)], 5).addresses, [at(2), at(1)]);
    }

    #[test]
    fn number_of_addresses_is_limited() {
        let many: Vec<SocketAddr> = (0..200).map(at).collect();
        let kept = never_listed(many).updated(&[at(250)], 0);
        assert_eq!((kept.addresses.len(), kept.addresses[0]), (MAX_ADDRESSES, at(250)));
    }
}
