//! Lets one deploy change a host together with its certificate.

use super::DeployedService;
use crate::{Stack, StackSecretOrConfig};
use std::collections::BTreeSet;
use swarm_model::{SecretOrConfigKind, SiteName, routes_of_labels};
use swarm_spec::ServiceSpec;

/// True if the deploy takes a host of the service off this secret. A manager rejects a certificate that lacks a host in use, unless
/// the update of the secret defers the service.
pub fn drops_host(stack: &Stack, service: &DeployedService, file: &StackSecretOrConfig) -> bool {
    let Some(next) = stack.services.iter().find(|next| next.name == service.spec.name) else { return false };
    file.kind == SecretOrConfigKind::Secret
        && !hosts_with(&service.spec, &file.name).is_subset(&hosts_with(&next.spec, &file.name))
}

fn hosts_with(spec: &ServiceSpec, secret: &str) -> BTreeSet<SiteName> {
    let routes = routes_of_labels(&spec.labels).unwrap_or_default().into_iter();
    routes.filter(|route| route.certificate.as_deref() == Some(secret)).map(|route| route.host).collect()
}
