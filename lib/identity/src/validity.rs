//! The time in which a certificate is valid.

/// The validity of a certificate begins this long before it is issued, so that hosts whose clock is behind
/// accept it.
pub(crate) const BACKDATED_MS: u64 = 3_600_000;

/// The last second that X.509 can express: 9999-12-31 23:59:59.
pub const LAST_MS: u64 = 253_402_300_799_000;

/// Validity of a certificate, in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    pub from_ms: u64,
    pub until_ms: u64,
}

impl Validity {
    /// From an hour before `now_ms` until `lifetime_ms` after it.
    pub fn starting(now_ms: u64, lifetime_ms: u64) -> Self {
        Self {
            from_ms: now_ms.saturating_sub(BACKDATED_MS),
            until_ms: now_ms.saturating_add(lifetime_ms).min(LAST_MS),
        }
    }
}
