//! Checks the secrets that routes name as their certificates.
//!
//! A deploy updates a secret before the services. So the new certificate need not cover the hosts of the services that the update
//! defers: each of them is checked in its own update, which follows.

use super::records::Records;
use std::collections::BTreeSet;
use swarm_acme::{CertificateInfo, read_certificate};
use swarm_deployer::StackScope;
use swarm_model::{HttpRoute, SecretOrConfig, SiteName, StoredSpec, rfc3339};
use swarm_os::now_ms;
use swarm_state::{State, UpdateFile};
use tonic::Status;

/// The clock of a certificate's issuer may be this far ahead.
const MAX_CLOCK_SKEW_MS: u64 = 5 * 60_000;

/// `previous` is the spec that an update replaces. A secret that is missing, or hidden from the caller, is rejected with the command.
pub fn check_service(
    records: &impl Records,
    scope: &StackScope,
    spec: &StoredSpec,
    previous: Option<&StoredSpec>,
) -> Result<(), Status> {
    let mut checked = BTreeSet::new();
    for route in spec.routes.iter().filter(|route| checked.insert(route.certificate.clone())) {
        let secret = records.read(|state| state.certificate_secret(route).cloned());
        let Some(secret) = secret.filter(|secret| scope.includes(&secret.stack)) else { continue };
        let hosts = hosts_with(&spec.routes, &secret);
        let known = previous.map(|previous| hosts_with(&previous.routes, &secret)).unwrap_or_default();
        // A certificate that has expired in use must not block other changes of its service.
        let valid_at_ms = (!hosts.is_subset(&known)).then(now_ms);
        check(&secret, &secret.data.0, &hosts, valid_at_ms).map_err(Status::invalid_argument)?;
    }
    Ok(())
}

/// Rejects new data that the routes of the secret could not use.
pub fn check_update(
    records: &impl Records,
    scope: &StackScope,
    before: &SecretOrConfig,
    update: &UpdateFile,
) -> Result<(), Status> {
    let Some(data) = update.data.as_ref().filter(|data| **data != before.data) else { return Ok(()) };
    let Some(hosts) = records.read(|state| hosts_to_cover(state, scope, update)) else { return Ok(()) };
    check(before, &data.0, &hosts, Some(now_ms())).map_err(Status::invalid_argument)
}

/// `None` if no route names the secret. A deployer may not change a secret that a route outside its stack names.
fn hosts_to_cover(state: &State, scope: &StackScope, update: &UpdateFile) -> Option<BTreeSet<SiteName>> {
    let mut routes = state.routes();
    routes.retain(|(_, service)| scope.includes(&service.stack));
    routes
        .retain(|(route, _)| state.certificate_secret(route).is_some_and(|secret| secret.id == update.file));
    let staying = routes.iter().filter(|(_, service)| !update.deferred.contains(&service.id));
    let hosts = staying.map(|(route, _)| route.host.clone()).collect();
    (!routes.is_empty()).then_some(hosts)
}

fn hosts_with(routes: &[HttpRoute], secret: &SecretOrConfig) -> BTreeSet<SiteName> {
    let routes = routes.iter().filter(|route| route.certificate.as_ref() == Some(&secret.name));
    routes.map(|route| route.host.clone()).collect()
}

/// Without `valid_at_ms`, a certificate passes that has expired or is not valid yet.
fn check(
    secret: &SecretOrConfig,
    pem: &[u8],
    hosts: &BTreeSet<SiteName>,
    valid_at_ms: Option<u64>,
) -> Result<(), String> {
    let info = read_secret(secret, pem)?;
    if valid_at_ms.is_some_and(|at_ms| info.not_after_ms <= at_ms) {
        return Err(format!("the certificate in secret {:?} has expired", secret.name));
    }
    if valid_at_ms.is_some_and(|at_ms| info.not_before_ms > at_ms.saturating_add(MAX_CLOCK_SKEW_MS)) {
        let start = rfc3339(info.not_before_ms);
        return Err(format!("the certificate in secret {:?} is not valid before {start}", secret.name));
    }
    hosts.iter().try_for_each(|host| check_host(secret, &info, host))
}

/// `pem` is the current or the new data of the secret. The error is the message for the user.
pub fn read_secret(secret: &SecretOrConfig, pem: &[u8]) -> Result<CertificateInfo, String> {
    let info = if secret.is_template {
        Err("it is a template".to_owned())
    } else {
        read_certificate(pem).map_err(|e| e.to_string())
    };
    info.map_err(|reason| format!("secret {:?} cannot be the certificate of a route: {reason}", secret.name))
}

pub fn check_host(secret: &SecretOrConfig, info: &CertificateInfo, host: &SiteName) -> Result<(), String> {
    if info.covers(host) {
        return Ok(());
    }
    Err(format!(
        "the certificate in secret {:?} does not cover \"{host}\"; change the certificate or the route of that host",
        secret.name
    ))
}
