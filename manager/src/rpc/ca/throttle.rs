//! Rate-limits failed joins with a token bucket for each address.
//!
//! A valid token is accepted from every address, even one that has failed too often. Many hosts may share an address,
//! and a host that guesses tokens must not keep out the others. So the limit does not prevent guessing; the 128 random
//! bits of a secret do. The limit saves work: beyond it, a request with an invalid token is rejected without a check
//! against current records, which would need the other managers.

use crate::rpc::ManagerContext;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};
use swarm_model::{TokenBucket, TokenRate};
use tonic::{Code, Status};

/// Failures that an address may have in a row. A person who mistypes a token stays below this.
const BURST: u64 = 20;
/// An address gets one attempt back in this time.
const REFILL: Duration = Duration::from_secs(3);
const RATE: TokenRate = TokenRate { burst: BURST, refill: 1, period: REFILL };
/// Maximum number of addresses that are remembered. A new one evicts the address whose last failure is the oldest.
const MAX_ADDRESSES: usize = 4096;

#[derive(Debug, Default)]
pub struct Throttle {
    failed: BTreeMap<IpAddr, TokenBucket<Instant>>,
}

/// Runs `check` on this manager's records, and again once they are current. A request that fails the first check needs
/// one of its address's attempts. It gets the attempt back unless the second check rejects the request too.
///
/// # Errors
/// The errors of `check`; too many failed attempts; the records could not be brought up to date.
pub async fn check_with_limit<T>(
    ctx: &ManagerContext,
    throttle: &Mutex<Throttle>,
    from: IpAddr,
    check: impl Fn() -> Result<T, Status>,
) -> Result<T, Status> {
    let failed_first_check = check().is_err();
    // Counted before waiting, so that a thousand parallel requests get no more attempts than sequential ones.
    if failed_first_check {
        let has_attempt = throttle.lock().take_attempt(from, Instant::now());
        if !has_attempt {
            return Err(Status::resource_exhausted(format!(
                "too many failed attempts to join from {from}; wait a few seconds and try again"
            )));
        }
    }
    let result = match ctx.linearizer.barrier().await {
        Ok(()) => check(),
        Err(error) => Err(Status::from(error)),
    };
    let is_rejected = result.as_ref().is_err_and(is_refusal);
    if failed_first_check {
        if !is_rejected {
            throttle.lock().return_attempt(from);
        }
    } else if is_rejected {
        // Only the current records reject this request, so it has not been counted yet.
        throttle.lock().count_failure(from, Instant::now());
    }
    result
}

/// Whether the error is about the token or certificate itself, and not about an unreachable manager.
fn is_refusal(status: &Status) -> bool {
    matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated)
}

impl Throttle {
    /// Takes one attempt of this address. False: it has none left.
    fn take_attempt(&mut self, addr: IpAddr, now: Instant) -> bool {
        let allowed = self.failed.get(&key(addr)).is_none_or(|bucket| bucket.used_at(RATE, now) < BURST);
        if allowed {
            self.count_failure(addr, now);
        }
        allowed
    }

    /// Gives the attempt back, because the request did not fail.
    fn return_attempt(&mut self, addr: IpAddr) {
        if let Some(bucket) = self.failed.get_mut(&key(addr)) {
            bucket.used = bucket.used.saturating_sub(1);
        }
    }

    pub fn count_failure(&mut self, addr: IpAddr, now: Instant) {
        let addr = key(addr);
        if self.failed.len() >= MAX_ADDRESSES && !self.failed.contains_key(&addr) {
            self.make_room(now);
        }
        let failures = self.failed.get(&addr).map_or(0, |bucket| bucket.used_at(RATE, now));
        // Each failure restarts the wait for the next attempt.
        self.failed.insert(addr, TokenBucket { used: (failures + 1).min(BURST), refilled_at: now });
    }

    fn make_room(&mut self, now: Instant) {
        self.failed.retain(|_, bucket| bucket.used_at(RATE, now) > 0);
        if self.failed.len() < MAX_ADDRESSES {
            return;
        }
        let oldest = self.failed.iter().min_by_key(|(_, bucket)| bucket.refilled_at).map(|(addr, _)| *addr);
        if let Some(addr) = oldest {
            self.failed.remove(&addr);
        }
    }
}

/// An IPv6 host controls its whole /64, so that counts as one address.
fn key(addr: IpAddr) -> IpAddr {
    match addr {
        IpAddr::V4(_) => addr,
        IpAddr::V6(v6) => match v6.to_ipv4_mapped() {
            Some(v4) => IpAddr::V4(v4),
            None => IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & !u128::from(u64::MAX))),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUESSER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    #[test]
    fn address_with_too_many_failures_has_to_wait() {
        let (mut throttle, start) = (Throttle::default(), Instant::now());
        let taken = (0..BURST * 20).filter(|_| throttle.take_attempt(GUESSER, start)).count();
        assert_eq!(taken, BURST as usize, "requests at the same moment share the limit");
        assert!(throttle.take_attempt("192.0.2.2".parse().unwrap(), start));
        assert!(throttle.take_attempt(GUESSER, start + REFILL));
        assert!(!throttle.take_attempt(GUESSER, start + REFILL));
        throttle.return_attempt(GUESSER);
        assert!(throttle.take_attempt(GUESSER, start + REFILL));
    }

    #[test]
    fn ipv6_addresses_of_one_network_share_a_limit() {
        let (mut throttle, now) = (Throttle::default(), Instant::now());
        for host in 0..BURST {
            throttle.count_failure(format!("2001:db8::{host:x}").parse().unwrap(), now);
        }
        assert!(!throttle.take_attempt("2001:db8::ffff".parse().unwrap(), now));
        assert!(throttle.take_attempt("2001:db8:1::1".parse().unwrap(), now));
    }

    #[test]
    fn number_of_remembered_addresses_is_bounded() {
        let (mut throttle, now) = (Throttle::default(), Instant::now());
        for number in 0..(MAX_ADDRESSES as u32 + 100) {
            throttle.count_failure(IpAddr::from(number.to_be_bytes()), now);
        }
        assert_eq!(throttle.failed.len(), MAX_ADDRESSES);
    }
}
