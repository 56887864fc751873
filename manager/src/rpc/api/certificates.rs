//! Lists and renews the certificates of the routes' hosts.

use super::certificate_secrets::{check_host, read_secret};
use crate::access::Authorized;
use crate::consensus::ProposeFailed;
use crate::rpc::failure::unexpected;
use crate::rpc::{ManagerContext, request_id};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use swarm_acme::CertificateInfo;
use swarm_deployer::StackScope;
use swarm_model::{SecretOrConfig, SiteCertificate, SiteName};
use swarm_os::now_ms;
use swarm_planner::retry_for_deploy;
use swarm_proto::v1::{self, CertificateState};
use swarm_state::{CertificateSource, Command, Refusal, Reply, State};
use tonic::Status;

pub fn list(ctx: &ManagerContext, scope: &StackScope) -> v1::ListCertificatesResponse {
    let mut certificates = ctx.replica.read(|state| listed_certificates(state, now_ms()));
    certificates.retain(|listed| scope.grants().is_none_or(|grants| grants.stack == listed.stack));
    v1::ListCertificatesResponse { certificates }
}

/// The certificates of all stacks, sorted by host.
pub(crate) fn listed_certificates(state: &State, now_ms: u64) -> Vec<v1::ListedCertificate> {
    let issued = state.certificates().filter(|record| record.issued.is_some());
    let mut listed: BTreeMap<&SiteName, v1::ListedCertificate> =
        issued.map(|record| (&record.host, unused(record))).collect();
    // Many hosts can share a secret, which is parsed only once.
    let mut secrets = BTreeMap::new();
    for (host, site) in state.sites() {
        let certificate = match site.certificate {
            CertificateSource::None => continue,
            CertificateSource::Acme if host.is_wildcard() => without_secret(host),
            CertificateSource::Acme => match state.certificate(host) {
                Some(record) => ordered(record, now_ms),
                None => ordered(&SiteCertificate::new(host.clone()), now_ms),
            },
            CertificateSource::Secret(secret) => {
                let info = secrets.entry(secret.id).or_insert_with(|| read_secret(secret, &secret.data.0));
                of_secret(host, secret, info, now_ms)
            }
        };
        let stack = site.stack.as_deref().unwrap_or_default().to_owned();
        listed.insert(host, v1::ListedCertificate { stack, ..certificate });
    }
    listed.into_values().collect()
}

fn unused(record: &SiteCertificate) -> v1::ListedCertificate {
    let issued = record.issued.as_ref();
    v1::ListedCertificate {
        host: record.host.to_string(),
        state: CertificateState::Unused.into(),
        issuer: issued.map(|issued| issued.issuer.clone()).unwrap_or_default(),
        not_before_ms: issued.map_or(0, |issued| issued.not_before_ms),
        not_after_ms: issued.map_or(0, |issued| issued.not_after_ms),
        ..Default::default()
    }
}

fn without_secret(wildcard: &SiteName) -> v1::ListedCertificate {
    v1::ListedCertificate {
        host: wildcard.to_string(),
        state: CertificateState::Failed.into(),
        errors: vec![
            "no route names a certificate, and the cluster cannot order one for a wildcard".to_owned(),
        ],
        ..Default::default()
    }
}

fn ordered(record: &SiteCertificate, now_ms: u64) -> v1::ListedCertificate {
    let failure = record.failure.as_ref();
    let renew_at_ms = record.issued.as_ref().map_or(0, |issued| issued.renew_at_ms);
    let errors = failure.into_iter().flat_map(|failure| failure.own_check.iter().chain([&failure.reason]));
    v1::ListedCertificate {
        state: order_state(record, now_ms).into(),
        next_order_ms: failure.map_or(renew_at_ms, |failure| failure.retry_at_ms),
        errors: errors.filter(|error| !error.is_empty()).cloned().collect(),
        failed_at_ms: failure.map_or(0, |failure| failure.at_ms),
        ..unused(record)
    }
}

fn order_state(record: &SiteCertificate, now_ms: u64) -> CertificateState {
    match &record.issued {
        _ if record.has_new_order() => CertificateState::Ordering,
        Some(issued) if issued.not_after_ms <= now_ms => CertificateState::Expired,
        _ if record.failure.is_some() => CertificateState::Failed,
        Some(issued) if now_ms < issued.renew_at_ms => CertificateState::Valid,
        _ => CertificateState::Ordering,
    }
}

fn of_secret(
    host: &SiteName,
    secret: &SecretOrConfig,
    info: &Result<CertificateInfo, String>,
    now_ms: u64,
) -> v1::ListedCertificate {
    let error = info.as_ref().map_err(String::clone).and_then(|info| check_host(secret, info, host)).err();
    let info = info.as_ref().ok();
    let state = match info {
        _ if error.is_some() => CertificateState::Failed,
        Some(info) if now_ms < info.not_after_ms => CertificateState::Valid,
        _ => CertificateState::Expired,
    };
    v1::ListedCertificate {
        host: host.to_string(),
        source: secret.name.clone(),
        state: state.into(),
        issuer: info.map(|info| info.issuer.clone()).unwrap_or_default(),
        not_before_ms: info.map_or(0, |info| info.not_before_ms),
        not_after_ms: info.map_or(0, |info| info.not_after_ms),
        errors: error.into_iter().collect(),
        ..Default::default()
    }
}

pub async fn renew(
    ctx: &ManagerContext,
    permit: Authorized<v1::RenewCertificateRequest>,
) -> Result<v1::RenewCertificateResponse, Status> {
    let request = request_id(&permit.request().request_id)?;
    let host =
        permit.request().host.parse::<SiteName>().map_err(|e| Status::invalid_argument(e.to_string()))?;
    let proposed = ctx.proposer.propose(permit.map(|_| Command::RenewCertificate { host }), request).await;
    let done = proposed.map_err(renewal_failure)?;
    let Reply::Done = done.reply else { return Err(unexpected(&done.reply)) };
    // The caller's next list must not show the state from before its request.
    ctx.linearizer.applied_here(done.index).await?;
    Ok(v1::RenewCertificateResponse {})
}

/// Ends the backoff of the stack's hosts, and of the `planned` ones, which a release may add. A failed write leaves the backoff as it is.
pub(super) async fn retry_failed_orders(ctx: &ManagerContext, stack: &str, planned: BTreeSet<SiteName>) {
    let retries = ctx.replica.read(|state| retry_commands(state, stack, planned));
    let results = join_all(retries.into_iter().map(|command| ctx.write_own(command))).await;
    for reason in results.into_iter().filter_map(Result::err) {
        tracing::info!(stack, reason, "could not retry the order of a certificate");
    }
}

fn retry_commands(state: &State, stack: &str, mut hosts: BTreeSet<SiteName>) -> Vec<Command> {
    let sites = state.sites().into_values().filter(|site| site.stack.as_deref() == Some(stack));
    hosts.extend(sites.map(|site| site.host.clone()));
    let records = hosts.iter().filter_map(|host| retry_for_deploy(state.certificate(host)?, now_ms()));
    records.map(|record| Command::PutCertificate(Box::new(record))).collect()
}

/// `apply` rejects a host with its own certificate as `Invalid`, but the API's code for that is another.
fn renewal_failure(failed: ProposeFailed) -> Status {
    match failed {
        ProposeFailed::Refused(Refusal::Invalid(reason)) => Status::failed_precondition(reason),
        other => other.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{IssuedCertificate, KeyText, OrderFailure, OrderStage};

    #[test]
    fn state_follows_the_lifetime_and_the_last_order() {
        let mut record = SiteCertificate::new("a.test".parse().unwrap());
        let states = |record: &SiteCertificate| [10, 25, 30].map(|now_ms| order_state(record, now_ms));
        assert_eq!(states(&record), [CertificateState::Ordering; 3]);
        record.issued = Some(IssuedCertificate {
            pem: KeyText(String::new()),
            directory: String::new(),
            issuer: String::new(),
            not_before_ms: 0,
            not_after_ms: 30,
            renew_at_ms: 20,
        });
        assert_eq!(
            states(&record),
            [CertificateState::Valid, CertificateState::Ordering, CertificateState::Expired]
        );
        record.failure = Some(OrderFailure {
            at_ms: 21,
            directory: String::new(),
            stage: OrderStage::Validation,
            reason: "of the CA".into(),
            own_check: vec!["of the leader".into()],
            count: 1,
            retry_at_ms: 28,
            ca_wait_until_ms: None,
            is_caa: false,
        });
        let listed = ordered(&record, 25);
        assert_eq!((listed.state(), listed.next_order_ms), (CertificateState::Failed, 28));
        assert_eq!(listed.errors, ["of the leader", "of the CA"]);
        record.is_renewal_requested = true;
        assert_eq!(states(&record), [CertificateState::Ordering; 3]);
    }
}
