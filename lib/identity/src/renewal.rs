//! Calculates when a certificate is renewed.
//!
//! Callers compare the result with the manager's clock, which a session's `Welcome` tells them, because the
//! host's own clock may be wrong. If a certificate was issued while a clock was far ahead, it is not valid
//! yet. Callers treat such a certificate like an expired one.

use crate::validity::{BACKDATED_MS, Validity};

/// A certificate is renewed between these two points of its lifetime.
const EARLIEST_PERCENT: u64 = 50;
const LATEST_PERCENT: u64 = 80;

/// Returns the time of renewal in milliseconds since the epoch, between half and four fifths of the lifetime.
/// `seed` chooses the point, so that nodes that joined together do not all renew together. The lifetime is
/// counted from when the certificate was issued, not from its backdated start.
pub fn renew_at(validity: Validity, seed: u32) -> u64 {
    let issued_ms = validity.from_ms.saturating_add(BACKDATED_MS).min(validity.until_ms);
    let lifetime = u128::from(validity.until_ms - issued_ms);
    let share = u128::from(seed) * u128::from(LATEST_PERCENT - EARLIEST_PERCENT);
    // `parts / (100 · 2³²)` is the fraction of the lifetime after which to renew. Integers keep it exact.
    let parts = (u128::from(EARLIEST_PERCENT) << 32) + share;
    let after = (lifetime * parts) / (100u128 << 32);
    issued_ms.saturating_add(u64::try_from(after).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn one_hour_certificate_is_renewed_after_30_to_48_minutes() {
        let now_ms = 1_700_000_000_000;
        let validity = Validity::starting(now_ms, HOUR_MS);
        assert_eq!(renew_at(validity, 0), now_ms + 30 * 60_000);
        let latest = renew_at(validity, u32::MAX);
        assert!((now_ms + 48 * 60_000 - 1..=now_ms + 48 * 60_000).contains(&latest), "{latest}");
    }

    proptest! {
        #[test]
        fn renewal_is_between_half_and_four_fifths_of_the_lifetime(now_ms in HOUR_MS..1 << 45, lifetime in 1u64..1 << 42, seed: u32) {
            let at = renew_at(Validity::starting(now_ms, lifetime), seed) - now_ms;
            prop_assert!(at >= lifetime / 2 && at <= lifetime * 4 / 5, "{at} of {lifetime}");
        }

        #[test]
        fn renewal_of_any_validity_is_before_its_end(from_ms: u64, until_ms: u64, seed: u32) {
            let at = renew_at(Validity { from_ms, until_ms }, seed);
            prop_assert!(at <= until_ms);
        }
    }
}
