//! Rules for the records of ordered certificates. The leader decides their content, which is only text here.

use super::Step;
use crate::size::check_text;
use crate::{CertificateSource, Event, Refusal, Reply, State};
use alloc::format;
use alloc::sync::Arc;
use swarm_model::{AcmeAccount, MAX_CERTIFICATE_BYTES, MAX_ROUTES, SiteCertificate, SiteName};

/// Half of them are for hosts that no longer have routes.
const MAX_CERTIFICATES: usize = 2 * MAX_ROUTES;

pub fn put(step: &mut Step<'_>, record: &SiteCertificate) -> Result<Reply, Refusal> {
    if step.state.certificate(&record.host).map_or(0, |stored| stored.revision) != record.revision {
        return Err(Refusal::CertificateChanged(record.host.clone()));
    }
    if let Some(issued) = &record.issued {
        check_text("the certificate", &issued.pem.0, MAX_CERTIFICATE_BYTES)?;
    }
    store(step, record.clone());
    Ok(Reply::Done)
}

pub fn remove(step: &mut Step<'_>, host: &SiteName) -> Reply {
    if !is_needed(step.state, host) && step.state.tables.certificates.remove(host).is_some() {
        step.events.push(Event::CertificatesChanged);
    }
    Reply::Done
}

pub fn request_renewal(step: &mut Step<'_>, host: &SiteName) -> Result<Reply, Refusal> {
    match step.state.sites().get(host).map(|site| site.certificate) {
        Some(CertificateSource::Acme) if host.is_wildcard() => {
            return Err(Refusal::WildcardWithoutCertificate(host.clone()));
        }
        Some(CertificateSource::Acme) => {}
        Some(CertificateSource::Secret(secret)) => {
            let name = &secret.name;
            return Err(Refusal::Invalid(format!(
                "the certificate of {host} is the secret \"{name}\"; to replace it, change the secret"
            )));
        }
        Some(CertificateSource::None) | None => return Err(Refusal::CertificateNotFound(host.clone())),
    }
    let record = step.state.certificate(host).cloned().unwrap_or_else(|| SiteCertificate::new(host.clone()));
    store(step, SiteCertificate { is_renewal_requested: true, ..record });
    Ok(Reply::Done)
}

pub fn set_account(step: &mut Step<'_>, account: Option<&AcmeAccount>) -> Reply {
    step.state.tables.acme_account = account.cloned().map(Arc::new);
    step.events.push(Event::CertificatesChanged);
    Reply::Done
}

fn store(step: &mut Step<'_>, record: SiteCertificate) {
    let record = SiteCertificate { revision: step.index, ..record };
    step.state.tables.certificates.insert(record.host.clone(), Arc::new(record));
    if step.state.tables.certificates.len() > MAX_CERTIFICATES
        && let Some(host) = oldest_unused(step.state)
    {
        step.state.tables.certificates.remove(&host);
    }
    step.events.push(Event::CertificatesChanged);
}

fn oldest_unused(state: &State) -> Option<SiteName> {
    let sites = state.sites();
    let unused = state.certificates().filter(|record| !sites.contains_key(&record.host));
    unused.min_by_key(|record| record.revision).map(|record| record.host.clone())
}

fn is_needed(state: &State, host: &SiteName) -> bool {
    state.sites().get(host).is_some_and(|site| matches!(site.certificate, CertificateSource::Acme))
}
