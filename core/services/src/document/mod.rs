//! Accepts a service from a client: checks its spec and converts it to the stored form.
//!
//! The document is stored as it was sent, because clients compare it and send it back. Only network IDs and the fields that Docker's API
//! always returns are added.

mod attachments;
mod derive;
mod error;
mod gates;
mod routes;
mod support;
mod validate;

use alloc::collections::BTreeMap;
use alloc::format;
pub use error::DocumentError;
pub use routes::has_same_route_labels;

use crate::compare::is_same_container;
use crate::login::bind_login;
use crate::schedule::{read_backups, read_schedule};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    Alias, BackupPolicy, DnsName, ImageRef, JobSchedule, MacvlanNetwork, Network, NetworkId, RegistryLogin,
    ServiceNetwork, StoredSpec,
};
use swarm_spec::{NetworkAttachment, ServiceSpec, TaskTemplate, check_spec_size};

/// The network that a document names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FoundNetwork {
    Overlay(NetworkId),
    Macvlan(MacvlanNetwork),
    /// A network that every engine has, such as `host`.
    BuiltIn,
}

impl From<&Network> for FoundNetwork {
    fn from(network: &Network) -> Self {
        network.as_macvlan().map_or(Self::Overlay(network.id), Self::Macvlan)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcceptedService {
    pub spec: StoredSpec,
    /// Warnings about fields that have no effect.
    pub warnings: Vec<String>,
}

/// The spec that an update replaces.
struct PreviousSpec<'s> {
    stored: &'s StoredSpec,
    parsed: ServiceSpec,
}

/// Reads a service. `name` is for a document that has none. `previous` is the spec that an update replaces. `find_network` takes a name or
/// an ID.
pub fn read_service(
    document: &str,
    login: Option<RegistryLogin>,
    name: &DnsName,
    previous: Option<&StoredSpec>,
    find_network: &dyn Fn(&str) -> Option<FoundNetwork>,
) -> Result<AcceptedService, DocumentError> {
    check_spec_size(document.as_bytes())?;
    let mut spec = ServiceSpec::parse(document)?;
    validate::check_present(&spec)?;
    if spec.name.is_empty() {
        spec.name = name.to_string();
    }
    let mut spec = spec.with_required_fields();
    let attached = previous.map(|stored| stored.networks.as_slice()).unwrap_or_default();
    let networks = resolve_networks(&mut spec.task.networks, attached, find_network)?;
    let legacy_networks = resolve_networks(&mut spec.legacy_networks, attached, find_network)?;
    let previous = previous.map(|stored| PreviousSpec { stored, parsed: parse_stored(stored) });
    let mut warnings = support::check(&spec, previous.as_ref().map(|previous| &previous.parsed))?;
    validate::check(&spec)?;
    let (steps, canaries) =
        gates::accept(&spec, previous.as_ref().map(|previous| previous.stored), &mut warnings)?;
    let networks = if networks.is_empty() { legacy_networks } else { networks };
    let mut stored = derive::stored_spec(&spec, networks, &steps, canaries)?;
    stored.schedule = accept_schedule(&spec, previous.as_ref(), &mut warnings)?;
    stored.backups = accept_backups(&spec, previous.as_ref(), &mut warnings)?;
    stored.routes = routes::accept(&spec, previous.as_ref().map(|previous| &previous.parsed), &mut warnings)?;
    if let Some(login) = login.filter(|_| !ImageRef::is_meant_by(&spec.task.container.image)) {
        match bind_login(login, &spec.task.container.image) {
            Ok(login) => stored.login = Some(Arc::new(login)),
            Err(other_registry) => warnings.push(other_registry.to_string()),
        }
    }
    if let Some(previous) = previous {
        // `has_host_rights` moves running tasks off unprivileged nodes. A stricter allow-list must not do that while the
        // container stays the same.
        let gains_host_rights = stored.has_host_rights && !previous.stored.has_host_rights;
        if gains_host_rights && is_same_container(previous.stored, &stored) {
            stored.has_host_rights = false;
        }
        warnings.extend(ended_backup_warnings(previous.stored, &stored));
        stored.checked_volumes = still_checked_volumes(&spec, &previous);
        keep_unchanged_text(&mut stored, spec, previous);
    }
    Ok(AcceptedService { spec: stored, warnings })
}

fn accept_schedule(
    spec: &ServiceSpec,
    previous: Option<&PreviousSpec<'_>>,
    warnings: &mut Vec<String>,
) -> Result<Option<JobSchedule>, DocumentError> {
    let schedule = read_schedule(spec);
    match (&schedule, previous) {
        // An older release has accepted these labels, and the service must remain updatable.
        (Err(error), Some(previous)) if read_schedule(&previous.parsed) == schedule => {
            warnings.push(error.to_string());
            return Ok(None);
        }
        (Ok(None), Some(previous)) if previous.stored.schedule.is_some() => warnings.push(
            "without its schedule, the job runs now, unless it has already run with this spec; \
             to suspend a schedule, set swarm.schedule=manual"
                .into(),
        ),
        _ => {}
    }
    Ok(schedule?)
}

fn accept_backups(
    spec: &ServiceSpec,
    previous: Option<&PreviousSpec<'_>>,
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<String, BackupPolicy>, DocumentError> {
    let backups = read_backups(spec);
    // As for a schedule.
    if let (Err(error), Some(previous)) = (&backups, previous)
        && read_backups(&previous.parsed) == backups
    {
        warnings.push(error.clone());
        return Ok(BTreeMap::new());
    }
    backups.map_err(DocumentError::Invalid)
}

/// One warning for each volume that the service still mounts, but no longer backs up.
pub fn ended_backup_warnings(before: &StoredSpec, after: &StoredSpec) -> Vec<String> {
    let has_ended = |name: &&String| after.local_volumes.contains(name) && !after.backups.contains_key(*name);
    before
        .backups
        .keys()
        .filter(has_ended)
        .map(|name| format!("volume {name:?} gets no more backups"))
        .collect()
}

/// Restores the `HostIP` values that an older client dropped from its update. `None` if none are missing, or if the update is invalid.
pub fn with_host_ips(document: &str, stored: &StoredSpec) -> Option<String> {
    if !stored.has_bound_ports() || check_spec_size(document.as_bytes()).is_err() {
        return None;
    }
    let mut spec = ServiceSpec::parse(document).ok()?;
    let has_changed = spec.restore_host_ips(&parse_stored(stored));
    has_changed.then(|| spec.to_json().to_string())
}

/// The document that clients get back.
pub fn whole_document(stored: &StoredSpec) -> String {
    parse_stored(stored).with_required_fields().to_json().to_string()
}

/// Cannot fail for a spec that [`read_service`] has accepted, in any release: parsing only needs JSON objects.
pub fn parse_stored(stored: &StoredSpec) -> ServiceSpec {
    let task = TaskTemplate::parse(&stored.template).unwrap_or_default();
    ServiceSpec { task, ..ServiceSpec::parse(&stored.document).unwrap_or_default() }
}

/// An admin's update does not approve the volumes that a deployer has chosen, unless it changes their options.
fn still_checked_volumes(spec: &ServiceSpec, previous: &PreviousSpec<'_>) -> Vec<String> {
    let is_unchanged = |source: &&String| {
        let mut before = previous.parsed.task.container.mounts.iter().filter(|old| old.source == **source);
        before.any(|old| {
            spec.task.container.mounts.iter().any(|new| new.source == old.source && new.volume == old.volume)
        })
    };
    previous.stored.checked_volumes.iter().filter(is_unchanged).cloned().collect()
}

/// Keeps the previous text of a part whose meaning is unchanged. Managers below feature level 10 compare the text, and would replace all
/// tasks for a spec that is only written differently.
fn keep_unchanged_text(stored: &mut StoredSpec, spec: ServiceSpec, previous: PreviousSpec<'_>) {
    let (document, template) = spec.with_defaults().split();
    let (previous_document, previous_template) = previous.parsed.with_defaults().split();
    if document == previous_document {
        stored.document = Arc::clone(&previous.stored.document);
    }
    if template == previous_template {
        stored.template = Arc::clone(&previous.stored.template);
    }
}

/// Replaces the names of cluster networks by their IDs, and returns these networks. `previous` are those of the spec that an update replaces.
fn resolve_networks(
    attachments: &mut [NetworkAttachment],
    previous: &[ServiceNetwork],
    find: &dyn Fn(&str) -> Option<FoundNetwork>,
) -> Result<Vec<ServiceNetwork>, DocumentError> {
    let mut networks = Vec::new();
    for attachment in attachments {
        let found =
            find(&attachment.target).ok_or_else(|| DocumentError::NoNetwork(attachment.target.clone()))?;
        let (network, macvlan) = match found {
            FoundNetwork::Overlay(id) => (id, None),
            FoundNetwork::Macvlan(macvlan) => (macvlan.id, Some(macvlan)),
            FoundNetwork::BuiltIn => continue,
        };
        let aliases = attachment.aliases.iter().map(|text| text.parse().map(|Alias(name)| name));
        let aliases = aliases.collect::<Result<_, _>>().map_err(DocumentError::invalid)?;
        let resolved = ServiceNetwork { network, aliases, macvlan };
        attachments::check(&attachment.target, &resolved, &networks, previous)?;
        attachment.target = network.to_string();
        networks.push(resolved);
    }
    Ok(networks)
}

#[cfg(test)]
mod field_tests;
#[cfg(test)]
pub(crate) mod tests;
