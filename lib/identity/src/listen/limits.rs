//! The limits of a listener, and a counter of connections that enforces them.

use super::receive_limiter::ReceiveRate;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// A limit in total and for one address. An IPv6 address counts as its /64, because one host can use all
/// addresses of a /64.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cap {
    pub total: usize,
    pub per_address: usize,
}

/// The limits of a listener. A new connection above a limit is closed at once and the older ones stay open,
/// unless a field says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Unfinished handshakes. Above the limit a new one replaces an old one, see `PendingConnections`.
    pub handshakes: Cap,
    /// Connections of unauthenticated clients: callers without a certificate.
    pub unauthenticated: Cap,
    /// Connections of members. Many nodes may share one address.
    pub members: Cap,
    /// Connections of one node, so that a stolen key cannot use up the limit of all members.
    pub per_node: usize,
    /// The longest time that each of these may take: a handshake, the wait for the first bytes of HTTP/2
    /// after it, and the arrival of an unauthenticated client's whole request.
    pub handshake_deadline: Duration,
    /// Longest duration of an unauthenticated client's connection. Asking to be admitted takes only a moment.
    pub unauthenticated_lifetime: Duration,
    /// How many bytes an unauthenticated client can send over one connection.
    pub unauthenticated_rate: ReceiveRate,
}

impl Default for Limits {
    /// Enough for the documented 10,000 nodes, and for 64 hosts behind one address that start at the same
    /// time.
    fn default() -> Self {
        Self {
            handshakes: Cap { total: 512, per_address: 64 },
            unauthenticated: Cap { total: 512, per_address: 64 },
            members: Cap { total: 32_768, per_address: 4_096 },
            per_node: 64,
            handshake_deadline: Duration::from_secs(5),
            unauthenticated_lifetime: Duration::from_secs(60),
            unauthenticated_rate: ReceiveRate { burst: 64 * 1_024, per_second: 4 * 1_024 },
        }
    }
}

/// Counts connections and rejects those above the limit.
pub(super) struct ConnectionLimiter {
    cap: Cap,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// One counted connection. It is counted until this value is dropped.
pub(super) struct ConnectionPermit {
    limiter: Arc<ConnectionLimiter>,
    address: IpAddr,
}

impl ConnectionLimiter {
    pub(super) fn new(cap: Cap) -> Arc<Self> {
        Arc::new(Self { cap, counts: Mutex::default() })
    }

    /// `None` if a limit is reached.
    pub(super) fn enter(self: &Arc<Self>, ip: IpAddr) -> Option<ConnectionPermit> {
        let address = counted_address(ip);
        let mut counts = self.counts.lock();
        if counts.total >= self.cap.total {
            return None;
        }
        let from_address = counts.by_address.get(&address).copied().unwrap_or(0);
        if from_address >= self.cap.per_address {
            return None;
        }
        counts.by_address.insert(address, from_address + 1);
        counts.total += 1;
        Some(ConnectionPermit { limiter: self.clone(), address })
    }

    pub(super) fn count(&self) -> usize {
        self.counts.lock().total
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.limiter.counts.lock();
        counts.total = counts.total.saturating_sub(1);
        // Addresses without connections use no memory.
        match counts.by_address.get_mut(&self.address) {
            Some(from_address) if *from_address > 1 => *from_address -= 1,
            _ => {
                counts.by_address.remove(&self.address);
            }
        }
    }
}

/// The key under which a client's connections are counted: its IPv4 address, or the /64 of its IPv6 address.
pub fn counted_address(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(v6) => IpAddr::V6((u128::from(v6) >> 64 << 64).into()),
        v4 => v4,
    }
}

#[cfg(test)]
#[path = "limits_tests.rs"]
mod tests;
