//! Keeps the failed validations of a name within Let's Encrypt's limits.
//!
//! That CA blocks a name at five failures in an hour. It also pauses the name at 1,152 failures without a success, of which it forgives one
//! each day. The history is in the host's record, so it outlives leaders and routes.

use super::{HOUR_MS, later};
use core::time::Duration;
use swarm_model::{SiteCertificate, doubled};

const DAY_MS: u64 = 24 * HOUR_MS;
const MAX_PER_PERIOD: usize = 4;
/// A record keeps this many failures. Once it is full, the period is a day instead of an hour.
const MAX_KEPT: usize = 32;
const FIRST_WAIT: Duration = Duration::from_secs(20 * 60);
const MAX_WAIT: Duration = Duration::from_millis(DAY_MS);
const FAILURES_PER_DOUBLING: usize = 3;

/// Adds a failure to the record, and returns the time of the next attempt.
pub(super) fn note_failure(record: &mut SiteCertificate, now_ms: u64) -> u64 {
    let success_ms = record.issued.as_ref().map_or(0, |issued| issued.not_before_ms);
    let times = &mut record.attempts.failed_validations_ms;
    times.retain(|at_ms| *at_ms >= success_ms.min(now_ms.saturating_sub(HOUR_MS)));
    let doublings = u32::try_from(times.len() / FAILURES_PER_DOUBLING).unwrap_or(u32::MAX);
    times.push(now_ms);
    times.drain(..times.len().saturating_sub(MAX_KEPT));
    later(now_ms, doubled(FIRST_WAIT, doublings, max_wait(record, now_ms))).max(earliest_retry_ms(record))
}

/// A renewal gets several more attempts before the certificate expires.
fn max_wait(record: &SiteCertificate, now_ms: u64) -> Duration {
    let left_ms = record.issued.as_ref().and_then(|issued| issued.not_after_ms.checked_sub(now_ms));
    left_ms.map_or(MAX_WAIT, |left_ms| Duration::from_millis(left_ms / 2).clamp(FIRST_WAIT, MAX_WAIT))
}

/// Leaves one attempt in each period for the moment at which the cause is fixed.
pub(super) fn earliest_retry_ms(record: &SiteCertificate) -> u64 {
    earliest_ms(record, MAX_PER_PERIOD - 1)
}

pub(super) fn earliest_after_fix_ms(record: &SiteCertificate) -> u64 {
    earliest_ms(record, MAX_PER_PERIOD)
}

fn earliest_ms(record: &SiteCertificate, per_period: usize) -> u64 {
    let times = &record.attempts.failed_validations_ms;
    let period_ms = if times.len() < MAX_KEPT { HOUR_MS } else { DAY_MS };
    times.iter().rev().nth(per_period - 1).map_or(0, |at_ms| at_ms.saturating_add(period_ms))
}

/// When the CA has forgiven the failures in the record.
pub(super) fn forgiven_ms(record: &SiteCertificate) -> u64 {
    let times = &record.attempts.failed_validations_ms;
    times.last().map_or(0, |at_ms| at_ms.saturating_add(times.len() as u64 * DAY_MS))
}
