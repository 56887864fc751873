//! Keeps a deployer's services from answering to the DNS names of others on a shared network.
//!
//! Every stack file gives a service its short name as an alias, so two stacks may both have `web`. Their own tasks resolve it within
//! their stack. All other names must be unique.

use crate::names::short_name;
use crate::violation::{Violation, excerpt};
use alloc::collections::BTreeSet;
use alloc::string::String;
use core::cell::LazyCell;
use swarm_model::{DnsName, Grants, NetworkId, Service, ServiceSpec, is_dns_label};
use swarm_spec::TaskTemplate;
use swarm_state::State;

/// Checks only the names that `before` lacks, so a service keeps those that an admin gave it.
pub fn check(
    state: &State,
    grants: &Grants,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), Violation> {
    let full_name = spec.name.key();
    let short = short_name(&grants.stack, &full_name);
    let networks: BTreeSet<NetworkId> = spec.networks.iter().map(|attachment| attachment.network).collect();
    for network in networks.into_iter().filter(|network| is_shared(state, grants, network)) {
        let kept = before.map(|before| names_on(before, network)).unwrap_or_default();
        let taken = LazyCell::new(|| names_of_others(state, grants, network));
        for name in names_on(spec, network).difference(&kept) {
            let has_prefix = is_dns_label(name) && short_name(&grants.stack, name).is_some();
            if !has_prefix && *name != full_name && Some(name.as_str()) != short {
                return Err(Violation::Alias { name: excerpt(name), stack: grants.stack.clone() });
            }
            if taken.contains(name) {
                return Err(Violation::NameTaken(name.clone()));
            }
        }
    }
    Ok(())
}

/// The names of a service on a network, in lowercase. A container's hostname resolves too.
pub fn names_on(spec: &ServiceSpec, network: NetworkId) -> BTreeSet<String> {
    let attachments = spec.networks.iter().filter(|attachment| attachment.network == network);
    let mut names: BTreeSet<String> = attachments
        .flat_map(|attachment| attachment.aliases.iter().chain([&spec.name]))
        .map(DnsName::key)
        .collect();
    if !names.is_empty() {
        let hostname = TaskTemplate::parse(&spec.template).unwrap_or_default().container.hostname;
        names.extend((!hostname.is_empty()).then(|| hostname.to_ascii_lowercase()));
    }
    names
}

fn is_shared(state: &State, grants: &Grants, network: &NetworkId) -> bool {
    state.network(network).is_none_or(|network| !grants.owns(&network.stack))
        || state.services_on(network).any(|service| !grants.owns(&service.stack))
}

/// The names that other stacks' services on this network can resolve, on any of their networks.
fn names_of_others(state: &State, grants: &Grants, shared: NetworkId) -> BTreeSet<String> {
    let is_other = |service: &&Service| !grants.owns(&service.stack);
    let attachments = state.services_on(&shared).filter(is_other).flat_map(|service| &service.spec.networks);
    let networks: BTreeSet<NetworkId> =
        attachments.map(|attachment| attachment.network).chain([shared]).collect();
    let mut names = BTreeSet::new();
    for Service { spec, stack, .. } in state.services().filter(is_other) {
        let full_name = spec.name.key();
        let short = stack.as_deref().and_then(|stack| short_name(stack, &full_name));
        // A short name that looks like a full name of this stack cannot be shared.
        let short = short.filter(|short| short_name(&grants.stack, short).is_none());
        for attachment in spec.networks.iter().filter(|attachment| networks.contains(&attachment.network)) {
            names.extend(
                names_on(spec, attachment.network).into_iter().filter(|name| Some(name.as_str()) != short),
            );
        }
    }
    for endpoint in networks.iter().flat_map(|network| state.endpoints_on(network)) {
        if state.task_with(endpoint).is_none() {
            names.extend(endpoint.names().map(DnsName::key));
        }
    }
    names
}
