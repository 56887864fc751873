//! Decides the next step for the certificate of each host. `record` holds the changes that an attempt makes to the host's record.

mod record;
mod validations;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::time::Duration;
pub use record::{OrderError, begin_attempt, record_failure, record_issue, renewal_time, retry_for_deploy};
use swarm_model::{IssuedCertificate, OrderFailure, OrderStage, SiteCertificate, SiteName, doubled};
use swarm_state::{CertificateSource, State};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const MAX_ORDER_AGE_MS: u64 = 6 * HOUR_MS;
const CHECK_INTERVAL_MS: u64 = 10_000;
const MIN_POLL_INTERVAL_MS: u64 = 10_000;
const MAX_POLL_INTERVAL_MS: u64 = 6 * HOUR_MS;
/// The wait after an attempt that has no result.
const FIRST_CRASH_WAIT: Duration = Duration::from_secs(1);
const MAX_CRASH_WAIT: Duration = Duration::from_secs(300);

/// The settings in effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcmeSettings {
    pub directory: String,
    pub root: String,
    pub email: String,
}

impl AcmeSettings {
    fn hash(&self) -> u64 {
        stable_hash(&[&self.directory, &self.root, &self.email])
    }
}

/// FNV-1a. The result is stored, so it must be the same in every release.
fn stable_hash(texts: &[&str]) -> u64 {
    let bytes = texts.iter().flat_map(|text| text.bytes().chain([0]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

/// The leader's observations of a host since its last order. They are not replicated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SiteWatch {
    checked_ms: u64,
    last_check_passed: bool,
    any_check_failed: bool,
    polled_ms: u64,
}

impl SiteWatch {
    pub fn after_check(self, passed: bool, now_ms: u64) -> Self {
        let any_check_failed = self.any_check_failed || !passed;
        Self { checked_ms: now_ms, last_check_passed: passed, any_check_failed, ..self }
    }

    pub fn after_poll(self, now_ms: u64) -> Self {
        Self { polled_ms: now_ms, ..self }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateStep {
    /// Begin an order, or continue the stored one.
    Order,
    /// Check whether the name resolves to this cluster by now.
    CheckSite,
    /// Ask the CA when to renew.
    PollRenewal,
    /// Store this record, from which obsolete parts were dropped.
    Put(Box<SiteCertificate>),
    Remove,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPlan {
    /// False if no route needs the host's certificate, or no node could serve a challenge.
    pub can_order: bool,
    /// The step and its time in ms, unless the state changes first.
    pub next: Option<(CertificateStep, u64)>,
}

/// Covers every host that needs an ordered certificate or has a record.
pub fn plan_certificates(
    state: &State,
    settings: &AcmeSettings,
    watches: &BTreeMap<SiteName, SiteWatch>,
    now_ms: u64,
) -> BTreeMap<SiteName, HostPlan> {
    let mut plans = BTreeMap::new();
    let has_edge_node = state.edge_nodes().next().is_some();
    for (host, site) in state.sites() {
        if matches!(site.certificate, CertificateSource::Acme) && !host.is_wildcard() {
            let new = SiteCertificate::new(host.clone());
            let record = state.certificate(host).unwrap_or(&new);
            let watch = watches.get(host).copied().unwrap_or_default();
            let next = has_edge_node.then(|| next_for_used(record, settings, watch, now_ms));
            plans.insert(host.clone(), HostPlan { can_order: has_edge_node, next });
        }
    }
    for record in state.certificates() {
        let unused = || HostPlan { can_order: false, next: Some(next_for_unused(record)) };
        plans.entry(record.host.clone()).or_insert_with(unused);
    }
    plans
}

/// The backoff and the failed validations stay while they limit orders, because the host may get a route again.
fn next_for_unused(record: &SiteCertificate) -> (CertificateStep, u64) {
    if record.order.is_some() || record.is_renewal_requested {
        let kept = SiteCertificate { order: None, is_renewal_requested: false, ..record.clone() };
        return (CertificateStep::Put(Box::new(kept)), 0);
    }
    if let Some(failure) = &record.failure {
        let kept = SiteCertificate { failure: None, ..record.clone() };
        return (CertificateStep::Put(Box::new(kept)), failure.retry_at_ms);
    }
    let expiry_ms = record.issued.as_ref().map_or(0, |issued| issued.not_after_ms);
    (CertificateStep::Remove, validations::forgiven_ms(record).max(expiry_ms))
}

fn next_for_used(
    record: &SiteCertificate,
    settings: &AcmeSettings,
    watch: SiteWatch,
    now_ms: u64,
) -> (CertificateStep, u64) {
    if let Some(kept) = without_obsolete_parts(record, settings, now_ms) {
        return (CertificateStep::Put(Box::new(kept)), 0);
    }
    let current = record.issued.as_ref().filter(|issued| issued.directory == settings.directory);
    let (order_ms, until_then) = match (&record.failure, current) {
        _ if record.is_renewal_requested => (0, None),
        (Some(failure), _) => after_failure(record, failure, watch),
        (None, Some(issued)) if record.order.is_none() => before_renewal(record, issued, watch),
        (None, _) => (0, None),
    };
    let order_ms = order_ms.max(end_of_crash_wait(record, settings));
    until_then
        .filter(|(_, at_ms)| now_ms.max(*at_ms) < order_ms)
        .unwrap_or((CertificateStep::Order, order_ms))
}

/// `None` if nothing is obsolete. Changed settings may have fixed a failure, so they end its backoff.
fn without_obsolete_parts(
    record: &SiteCertificate,
    settings: &AcmeSettings,
    now_ms: u64,
) -> Option<SiteCertificate> {
    let drops_order = record.order.as_ref().is_some_and(|order| {
        order.directory != settings.directory || now_ms.saturating_sub(order.started_ms) > MAX_ORDER_AGE_MS
    });
    let drops_failure = record.failure.is_some() && record.attempts.settings != settings.hash();
    (drops_order || drops_failure).then(|| SiteCertificate {
        order: record.order.clone().filter(|_| !drops_order),
        failure: record.failure.clone().filter(|_| !drops_failure),
        ..record.clone()
    })
}

/// The time of the next order, and a step that repeats until then.
type Schedule = (u64, Option<(CertificateStep, u64)>);

fn after_failure(record: &SiteCertificate, failure: &OrderFailure, watch: SiteWatch) -> Schedule {
    if failure.stage != OrderStage::Validation {
        return (failure.retry_at_ms, None);
    }
    let is_fixed = watch.last_check_passed && (watch.any_check_failed || !failure.own_check.is_empty());
    let order_ms = if is_fixed { validations::earliest_after_fix_ms(record) } else { failure.retry_at_ms };
    let check_ms = watch.checked_ms.max(failure.at_ms).saturating_add(CHECK_INTERVAL_MS);
    (order_ms, Some((CertificateStep::CheckSite, check_ms)))
}

fn before_renewal(record: &SiteCertificate, issued: &IssuedCertificate, watch: SiteWatch) -> Schedule {
    let lifetime_ms = issued.not_after_ms.saturating_sub(issued.not_before_ms);
    // A wrong clock can make a new certificate due at once. That must not cause a loop of orders.
    let earliest_ms = record.attempts.last_ms.saturating_add((lifetime_ms / 10).clamp(1_000, HOUR_MS));
    let poll_ms =
        watch.polled_ms.saturating_add((lifetime_ms / 10).clamp(MIN_POLL_INTERVAL_MS, MAX_POLL_INTERVAL_MS));
    (issued.renew_at_ms.max(earliest_ms), Some((CertificateStep::PollRenewal, poll_ms)))
}

fn end_of_crash_wait(record: &SiteCertificate, settings: &AcmeSettings) -> u64 {
    match record.attempts.unfinished.checked_sub(1) {
        Some(times) if record.attempts.settings == settings.hash() => {
            later(record.attempts.last_ms, doubled(FIRST_CRASH_WAIT, times, MAX_CRASH_WAIT))
        }
        _ => 0,
    }
}

fn later(time_ms: u64, wait: Duration) -> u64 {
    time_ms.saturating_add(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
