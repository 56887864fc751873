//! Limits the DNS names that a deployer may choose.
//!
//! `apply` keeps the names of stacks apart, whoever acts. These checks tell a deployer that a name cannot work, instead of making it
//! private, and keep a deployer from taking away another stack's alias.

use crate::violation::{Violation, excerpt};
use alloc::collections::BTreeSet;
use alloc::string::String;
use swarm_model::{DnsName, Grants, NetworkId, ServiceId, StoredSpec, short_name};
use swarm_state::{ConflictCause, Hostname, NameChange, NameConflict, NameKind, State};

/// Checks only the names that the stored service lacks, so a service keeps those that an admin gave it.
pub fn check(state: &State, grants: &Grants, id: ServiceId, spec: &StoredSpec) -> Result<(), Violation> {
    let networks: BTreeSet<NetworkId> = spec.networks.iter().map(|attachment| attachment.network).collect();
    for network in networks.into_iter().filter(|network| is_shared(state, grants, network)) {
        let kept = state.service(&id).map(|before| names_on(&before.spec, network)).unwrap_or_default();
        if let Some(name) =
            names_on(spec, network).difference(&kept).find(|name| !may_choose(grants, spec, name))
        {
            return Err(Violation::Alias { name: as_written(spec, name), stack: grants.stack.clone() });
        }
    }
    let conflicts = state.new_name_conflicts(NameChange::Spec(id, spec));
    match conflicts.into_iter().find(|conflict| !is_harmless(grants, conflict)) {
        None => Ok(()),
        Some(NameConflict { cause: ConflictCause::ExternalName, .. }) => Err(Violation::ExternalName),
        Some(NameConflict { name, .. }) => Err(Violation::NameTaken(excerpt(&name))),
    }
}

fn may_choose(grants: &Grants, spec: &StoredSpec, name: &str) -> bool {
    let has_prefix = !name.contains('.') && short_name(&grants.stack, name).is_some();
    has_prefix || short_name(&grants.stack, &spec.name.key()) == Some(name)
}

/// Any stack may have a `web`. It then resolves only within each deployer's stack.
fn is_harmless(grants: &Grants, conflict: &NameConflict) -> bool {
    let is_short_too = matches!(conflict.cause, ConflictCause::Claimed { kind: NameKind::ShortName, .. });
    conflict.kind == NameKind::ShortName && (is_short_too || conflict.stack != grants.stack)
}

/// The aliases and the hostname of a service on a network, in lowercase.
fn names_on(spec: &StoredSpec, network: NetworkId) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for attachment in spec.networks.iter().filter(|attachment| attachment.network == network) {
        names.extend(attachment.aliases.iter().map(DnsName::key));
        names.extend(Hostname::of(spec).map(|hostname| hostname.pattern));
    }
    names
}

/// Restores the placeholders of a hostname for a message.
fn as_written(spec: &StoredSpec, name: &str) -> String {
    let hostname = Hostname::of(spec).filter(|hostname| hostname.pattern == name);
    excerpt(hostname.as_ref().map_or(name, |hostname| &hostname.template))
}

fn is_shared(state: &State, grants: &Grants, network: &NetworkId) -> bool {
    state.network(network).is_none_or(|network| !grants.owns(&network.stack))
        || state.services_on(network).any(|service| !grants.owns(&service.stack))
}
