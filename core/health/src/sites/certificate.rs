//! Finds the problems of a host: those of its certificate, and of its name.

use super::SiteFacts;
use super::problem::{Cause, Problem, RouteState, sentence};
use crate::commands;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use swarm_model::{IssuedCertificate, OrderFailure, OrderStage, SiteCertificate, SiteName, rfc3339};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
/// A user's certificate is reported this long before it expires, but only in the last sixth of its lifetime.
const EXPIRY_WARNING_MS: u64 = 14 * DAY_MS;
/// A renewal is overdue after this time, or after a quarter of the time that was left for it.
const RENEWAL_MS: u64 = HOUR_MS;
/// A route fails once the CA was unavailable this many times. The first retries follow within seconds.
const MAX_CONNECTION_FAILURES: u32 = 3;
/// A deploy waits for a busy CA while the next attempt is at most this far away.
const MAX_BUSY_WAIT_MS: u64 = MINUTE_MS;

const REPLACE_SECRET: &str = "Put a valid certificate chain and its key into the secret.";
const NAME_SECRET: &str = "Name a secret as the certificate of a route of the host.";
const REPLACE_CERTIFICATE: &str = "Replace the certificate, or upgrade swarmd on that node.";
const CHECK_LEADER: &str = "Check that the managers have a leader, and that the leader can reach the CA.";
const FIX_NAME: &str = "Point every A and AAAA record of the name at an edge node, and open the HTTP port. If the site works \
    from outside, the cluster only cannot reach its own public address.";
const FIX_VALIDATION: &str = "Point every A and AAAA record of the name at an edge node, and open port 80 to the internet. The \
    cluster keeps trying, and the certificate arrives by itself once DNS is right.";
const FIX_CONNECTION: &str = "Check that the managers can reach the CA, and the cluster's --acme-directory and --acme-root. \
    The cluster keeps trying.";
const FIX_BUSY: &str = "The cluster keeps trying.";
const FIX_CAA: &str = "Add a CAA record that allows this CA to the name or its parent domain, and deploy again. For Let's Encrypt, \
    its value is 0 issue \"letsencrypt.org\". After four failures in a short time, deploys do not ask the CA.";
const FIX_REQUEST: &str =
    "Fix what the CA objects to, or wait until its rate limit ends. The cluster keeps trying.";

#[derive(Debug, Clone)]
pub struct HostFacts {
    pub certificate: CertificateFacts,
    /// Why the name does not resolve to this cluster, one sentence for each address. `None` if it was not checked.
    pub name_faults: Option<Vec<String>>,
    /// Empty if the name was not resolved.
    pub addresses: Vec<IpAddr>,
}

#[derive(Debug, Clone)]
pub enum CertificateFacts {
    /// The host has no TLS.
    None,
    /// The host is a wildcard, which the cluster cannot order, and no route names a secret.
    Missing,
    /// The user's own. The error says why the secret is unusable.
    Own {
        secret: String,
        validity: Result<Validity, String>,
    },
    Acme(Box<SiteCertificate>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    pub not_before_ms: u64,
    pub not_after_ms: u64,
}

impl CertificateFacts {
    pub fn validity(&self) -> Option<Validity> {
        match self {
            Self::None | Self::Missing => None,
            Self::Own { validity, .. } => validity.as_ref().ok().copied(),
            Self::Acme(record) => {
                let issued = record.issued.as_ref()?;
                Some(Validity { not_before_ms: issued.not_before_ms, not_after_ms: issued.not_after_ms })
            }
        }
    }
}

impl SiteFacts {
    pub(super) fn host_problems(&self, name: &SiteName) -> Vec<Problem> {
        let Some(host) = self.hosts.get(name) else { return Vec::new() };
        let of_certificate = match &host.certificate {
            CertificateFacts::None => None,
            CertificateFacts::Missing => Some(missing_secret(name)),
            CertificateFacts::Own { secret, validity } => self.own_problem(secret, validity),
            CertificateFacts::Acme(record) => self.acme_problem(record, host),
        };
        // A failed order already gives the leader's own check of the name.
        let has_failed =
            of_certificate.as_ref().is_some_and(|problem| problem.cause == Some(Cause::OrderFailed));
        let of_name = name_problem(name, host).filter(|_| !has_failed);
        // A certificate that the manager cannot read, or does not have yet, already has a problem.
        let of_proxy = host.certificate.validity().and_then(|_| self.rejection_by_proxy(name));
        of_certificate.into_iter().chain(of_proxy).chain(of_name).collect()
    }

    fn rejection_by_proxy(&self, name: &SiteName) -> Option<Problem> {
        let mut edges = self.edges.iter();
        let (node, why) =
            edges.find_map(|edge| Some((&edge.node.hostname, edge.unusable_certificates.get(name)?)))?;
        let reason = format!("Edge node {node} cannot use the certificate for {name}: {}", sentence(why));
        Some(Problem::new(Cause::Unusable, RouteState::Failed, reason, REPLACE_CERTIFICATE))
    }

    /// True if the host has no valid certificate, and the leader orders one as soon as the name resolves to this cluster.
    pub(super) fn waits_for_name(&self, host: &HostFacts) -> bool {
        let CertificateFacts::Acme(record) = &host.certificate else { return false };
        self.valid(record).is_none() && self.last_failure(record).is_some_and(is_about_name)
    }

    fn own_problem(&self, secret: &str, validity: &Result<Validity, String>) -> Option<Problem> {
        let (cause, state, predicate) = match *validity {
            Err(ref why) => (Cause::Unusable, RouteState::Failed, format!("is unusable: {why}")),
            Ok(Validity { not_before_ms, .. }) if self.now_ms < not_before_ms => {
                let wait = span(not_before_ms - self.now_ms);
                (Cause::Unusable, RouteState::Failed, format!("is not valid for another {wait}"))
            }
            Ok(Validity { not_after_ms, .. }) if not_after_ms <= self.now_ms => {
                (Cause::Expired, RouteState::Failed, self.expiry(not_after_ms))
            }
            Ok(Validity { not_before_ms, not_after_ms }) => {
                let warning_ms = EXPIRY_WARNING_MS.min((not_after_ms - not_before_ms) / 6);
                if not_after_ms - self.now_ms >= warning_ms {
                    return None;
                }
                (Cause::Expiring, RouteState::Works, self.expiry(not_after_ms))
            }
        };
        let reason = sentence(&format!("The certificate in secret \"{secret}\" {predicate}"));
        Some(Problem::new(cause, state, reason, REPLACE_SECRET))
    }

    fn acme_problem(&self, record: &SiteCertificate, host: &HostFacts) -> Option<Problem> {
        if let Some(issued) = self.valid(record) {
            return self.renewal_problem(record, issued);
        }
        let name = &record.host;
        let is_name_right = host.name_faults.as_ref().is_some_and(Vec::is_empty);
        let failure = self.last_failure(record).filter(|failure| !(is_about_name(failure) && is_name_right));
        let state =
            if failure.is_some_and(is_brief_outage) { RouteState::Pending } else { RouteState::Failed };
        Some(match (failure, &record.issued) {
            (Some(failure), None) => failed_order(
                &format!("Cannot get a certificate for {name}."),
                failure,
                state,
                self.settings.http_port,
            ),
            (Some(failure), Some(expired)) => self.failed_renewal(name, expired, failure, state),
            (None, None) => Problem::pending(format!("The certificate for {name} is being ordered.")),
            (None, Some(expired)) => {
                let expiry = self.expiry(expired.not_after_ms);
                let reason = format!("The certificate for {name} {expiry}, and is being renewed.");
                Problem::new(Cause::Expired, RouteState::Pending, reason, CHECK_LEADER)
            }
        })
    }

    fn renewal_problem(&self, record: &SiteCertificate, issued: &IssuedCertificate) -> Option<Problem> {
        let name = &record.host;
        if let Some(failure) = record.failure.as_ref().filter(|failure| failure.directory == self.directory) {
            return Some(self.failed_renewal(name, issued, failure, RouteState::Works));
        }
        let allowed_ms = RENEWAL_MS.min(issued.not_after_ms.saturating_sub(issued.renew_at_ms) / 4);
        if self.now_ms.saturating_sub(issued.renew_at_ms) <= allowed_ms {
            return None;
        }
        let expiry = self.expiry(issued.not_after_ms);
        let reason = format!("The certificate for {name} {expiry}, and its renewal is overdue.");
        Some(Problem::new(Cause::Expiring, RouteState::Works, reason, CHECK_LEADER))
    }

    fn failed_renewal(
        &self,
        name: &SiteName,
        issued: &IssuedCertificate,
        failure: &OrderFailure,
        state: RouteState,
    ) -> Problem {
        let expiry = self.expiry(issued.not_after_ms);
        let summary = format!("Cannot renew the certificate for {name}, which {expiry}.");
        failed_order(&summary, failure, state, self.settings.http_port)
    }

    fn valid<'r>(&self, record: &'r SiteCertificate) -> Option<&'r IssuedCertificate> {
        record.issued.as_ref().filter(|issued| self.now_ms < issued.not_after_ms)
    }

    /// `None` if a later order is under way, or the failure was at another CA.
    fn last_failure<'r>(&self, record: &'r SiteCertificate) -> Option<&'r OrderFailure> {
        record
            .failure
            .as_ref()
            .filter(|failure| failure.directory == self.directory && !record.has_new_order())
    }

    /// `expires in 3 days`, or `expired 5 hours ago`.
    fn expiry(&self, not_after_ms: u64) -> String {
        let span = span(not_after_ms.abs_diff(self.now_ms));
        if self.now_ms < not_after_ms { format!("expires in {span}") } else { format!("expired {span} ago") }
    }
}

fn missing_secret(name: &SiteName) -> Problem {
    let reason =
        format!("No route of {name} names a certificate, and the cluster cannot order one for a wildcard.");
    Problem::new(Cause::Unusable, RouteState::Failed, reason, NAME_SECRET)
}

fn is_brief_outage(failure: &OrderFailure) -> bool {
    let is_brief = match failure.ca_wait_until_ms {
        Some(_) => failure.retry_at_ms.saturating_sub(failure.at_ms) <= MAX_BUSY_WAIT_MS,
        None => failure.count < MAX_CONNECTION_FAILURES,
    };
    failure.stage == OrderStage::Connection && is_brief
}

fn is_about_name(failure: &OrderFailure) -> bool {
    failure.stage == OrderStage::Validation && !failure.own_check.is_empty()
}

fn failed_order(summary: &str, failure: &OrderFailure, state: RouteState, http_port: u16) -> Problem {
    let (step, help) = match failure.stage {
        _ if failure.is_caa => ("A CAA record in DNS forbids this CA to issue it", FIX_CAA),
        OrderStage::Connection if failure.ca_wait_until_ms.is_some() => ("The CA is busy", FIX_BUSY),
        OrderStage::Connection => ("The request to the CA failed", FIX_CONNECTION),
        OrderStage::Request => ("The CA rejected the order", FIX_REQUEST),
        OrderStage::Validation => ("The CA could not validate the name", FIX_VALIDATION),
    };
    // Relative times would change the text at every poll, and a deploy prints each new text.
    let (asked, next) = (rfc3339(failure.at_ms), rfc3339(failure.retry_at_ms));
    let (own_check, response) = (sentences(&failure.own_check), sentence(&failure.reason));
    let reason = format!(
        "{summary}{own_check} {step}: {response} The CA was asked at {asked}, and is asked again by {next}."
    );
    let forwarding = if failure.stage == OrderStage::Validation && !failure.is_caa && http_port != 80 {
        format!(" The cluster listens on port {http_port}, so port 80 must be forwarded to it.")
    } else {
        String::new()
    };
    let help = format!("{help}{forwarding} `{}` asks the CA at once.", commands::renew_site_certificate());
    Problem::new(Cause::OrderFailed, state, reason, &help)
}

/// Only a warning, because a cluster behind NAT may not reach its own public address.
fn name_problem(name: &SiteName, host: &HostFacts) -> Option<Problem> {
    let faults = host.name_faults.as_ref().filter(|faults| !faults.is_empty())?;
    let reason = format!("A manager cannot reach this cluster at {name}.{}", sentences(faults));
    Some(Problem::new(Cause::Name, RouteState::Works, reason, FIX_NAME))
}

/// Each begins with a space.
fn sentences(texts: &[String]) -> String {
    texts.iter().flat_map(|text| [String::from(" "), sentence(text)]).collect()
}

fn span(ms: u64) -> String {
    let units = [(DAY_MS, "days"), (HOUR_MS, "hours"), (MINUTE_MS, "minutes")];
    let (unit_ms, unit) =
        units.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms).unwrap_or((1_000, "seconds"));
    format!("{} {unit}", ms / unit_ms)
}
