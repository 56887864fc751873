//! Changes a host's record when an attempt begins, fails or succeeds.

use super::{AcmeSettings, later, stable_hash, validations};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use swarm_model::{IssuedCertificate, OrderFailure, OrderStage, SiteCertificate, doubled};

const FIRST_CONNECTION_WAIT: Duration = Duration::from_secs(2);
const MAX_CONNECTION_WAIT: Duration = Duration::from_secs(300);
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(30);
const MAX_REQUEST_WAIT: Duration = Duration::from_secs(3_600);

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
    pub is_caa: bool,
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
    let at_same_stage = record.failure.as_ref().filter(|failure| failure.stage == error.stage);
    let earlier = at_same_stage.map_or(0, |failure| failure.count);
    let backoff_ms = match error.stage {
        OrderStage::Connection => later(now_ms, doubled(FIRST_CONNECTION_WAIT, earlier, MAX_CONNECTION_WAIT)),
        OrderStage::Request => later(now_ms, doubled(FIRST_REQUEST_WAIT, earlier, MAX_REQUEST_WAIT)),
        OrderStage::Validation => validations::note_failure(record, now_ms),
    };
    let ca_wait_until_ms = error.retry_after.map(|wait| later(now_ms, wait));
    if !error.keeps_order {
        record.order = None;
    }
    record.failure = Some(OrderFailure {
        at_ms: now_ms,
        directory: error.directory,
        stage: error.stage,
        reason: error.reason,
        // The name's addresses do not explain a CAA error.
        own_check: if error.is_caa { Vec::new() } else { error.own_check },
        count: earlier.saturating_add(1),
        retry_at_ms: backoff_ms.max(ca_wait_until_ms.unwrap_or_default()),
        ca_wait_until_ms,
        is_caa: error.is_caa,
    });
    end_attempt(record);
}

/// The record with its backoff ended, because the user may have fixed a cause that the cluster cannot see. `None` if no order has failed,
/// one is under way, or the CA's limits forbid another.
pub fn retry_for_deploy(record: &SiteCertificate, now_ms: u64) -> Option<SiteCertificate> {
    let failure = record.failure.as_ref().filter(|_| !record.has_new_order())?;
    // If the name is wrong, the leader's own check will see the fix, and needs the last attempt.
    let earliest_ms = if failure.own_check.is_empty() {
        validations::earliest_after_fix_ms(record)
    } else {
        validations::earliest_retry_ms(record)
    };
    if now_ms < earliest_ms.max(failure.ca_wait_until_ms.unwrap_or_default()) {
        return None;
    }
    // The request alone would not do: it is dropped if the deploy has yet to restore the host's route.
    let failure = Some(OrderFailure { count: 0, retry_at_ms: now_ms, ..failure.clone() });
    Some(SiteCertificate { failure, is_renewal_requested: true, ..record.clone() })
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
