//! Changes a host's record when an attempt begins, fails or succeeds.

use super::{AcmeSettings, MAX_FAILED_VALIDATIONS_PER_HOUR, earliest_validation_ms, later, stable_hash};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use swarm_model::{IssuedCertificate, OrderFailure, OrderStage, SiteCertificate, doubled};

const FIRST_CONNECTION_WAIT: Duration = Duration::from_secs(2);
const MAX_CONNECTION_WAIT: Duration = Duration::from_secs(300);
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(30);
const MAX_REQUEST_WAIT: Duration = Duration::from_secs(3_600);
const VALIDATION_WAIT: Duration = Duration::from_secs(20 * 60);

/// Why an attempt has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderError {
    pub directory: String,
    pub stage: OrderStage,
    pub reason: String,
    pub own_check: Vec<String>,
    /// The CA's `Retry-After`.
    pub retry_after: Option<Duration>,
    /// The next attempt can continue the order.
    pub keeps_order: bool,
}

/// A renewal request stays until the attempt has a result, so that a new leader sees it.
pub fn begin_attempt(record: &mut SiteCertificate, settings: &AcmeSettings, now_ms: u64) {
    let attempts = &mut record.attempts;
    let earlier = if attempts.settings == settings.hash() { attempts.unfinished } else { 0 };
    attempts.unfinished = earlier.saturating_add(1);
    attempts.settings = settings.hash();
    attempts.last_ms = now_ms;
}

pub fn record_issue(record: &mut SiteCertificate, issued: IssuedCertificate) {
    record.issued = Some(issued);
    record.order = None;
    record.failure = None;
    end_attempt(record);
}

pub fn record_failure(record: &mut SiteCertificate, error: OrderError, now_ms: u64) {
    let earlier = record.failure.as_ref().map_or(0, |failure| failure.count);
    let backoff_ms = match error.stage {
        OrderStage::Connection => later(now_ms, doubled(FIRST_CONNECTION_WAIT, earlier, MAX_CONNECTION_WAIT)),
        OrderStage::Request => later(now_ms, doubled(FIRST_REQUEST_WAIT, earlier, MAX_REQUEST_WAIT)),
        OrderStage::Validation => {
            let times = &mut record.attempts.failed_validations_ms;
            times.push(now_ms);
            times.drain(..times.len().saturating_sub(MAX_FAILED_VALIDATIONS_PER_HOUR));
            later(now_ms, VALIDATION_WAIT).max(earliest_validation_ms(record))
        }
    };
    if !error.keeps_order {
        record.order = None;
    }
    record.failure = Some(OrderFailure {
        at_ms: now_ms,
        directory: error.directory,
        stage: error.stage,
        reason: error.reason,
        own_check: error.own_check,
        count: earlier.saturating_add(1),
        retry_at_ms: backoff_ms.max(later(now_ms, error.retry_after.unwrap_or_default())),
    });
    end_attempt(record);
}

fn end_attempt(record: &mut SiteCertificate) {
    record.attempts.unfinished = 0;
    record.is_renewal_requested = false;
}

/// The time to renew, given the CA's window. The same window gives the same time, so polling causes no writes.
pub fn renewal_time(issued: &IssuedCertificate, window: &Range<u64>) -> u64 {
    if window.is_empty() || window.contains(&issued.renew_at_ms) {
        return issued.renew_at_ms;
    }
    let chosen_ms = window.start + stable_hash(&[&issued.pem.0]) % (window.end - window.start);
    // The last tenth of the lifetime is left for retries.
    let lifetime_ms = issued.not_after_ms.saturating_sub(issued.not_before_ms);
    chosen_ms.min(issued.not_after_ms - lifetime_ms / 10)
}
