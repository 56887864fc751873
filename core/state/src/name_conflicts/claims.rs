//! Lists the DNS names that services and endpoints claim on their networks.

use super::hostname::{Hostname, NODE_HOSTNAME};
use crate::State;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    DnsName, Endpoint, NetworkId, Service, ServiceId, StoredSpec, TASKS_PREFIX, Task, short_name, stack_name,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameKind {
    /// `shop_web`
    FullName,
    /// `web`, which every stack file gives to `shop_web` as an alias.
    ShortName,
    Alias,
    /// A hostname, or an alias on a macvlan network. The container engine answers for it, so it cannot become private.
    Fixed,
    /// A name of a container or sandbox that is not in a service's spec.
    OfEndpoint,
}

/// A service, a removed service whose tasks are stopping, or an endpoint without a service.
#[derive(Debug, Clone, Copy)]
pub struct Claimant<'s> {
    pub name: &'s DnsName,
    pub service: Option<ServiceId>,
    pub stack: Option<&'s str>,
}

#[derive(Debug, Clone)]
pub struct Claim<'s> {
    /// In lowercase. A hostname can have the markers of [`Hostname`].
    pub name: String,
    /// A hostname as the client has written it.
    pub template: Option<String>,
    pub network: NetworkId,
    pub kind: NameKind,
    pub by: Claimant<'s>,
}

impl<'s> Claimant<'s> {
    pub fn of(service: &'s Service) -> Self {
        Self { name: &service.spec.name, service: Some(service.id), stack: service.stack.as_deref() }
    }

    /// A service without a stack gets one from its first stack label.
    pub fn after_change(state: &'s State, id: ServiceId, spec: &'s StoredSpec) -> Self {
        let stack = state.service(&id).and_then(|before| before.stack.as_deref());
        Self { name: &spec.name, service: Some(id), stack: stack.or_else(|| stack_name(&spec.labels)) }
    }

    fn claim(self, name: String, network: NetworkId, kind: NameKind) -> Claim<'s> {
        Claim { name, template: None, network, kind, by: self }
    }

    fn kind_of(self, alias: &DnsName) -> NameKind {
        let short = self.stack.and_then(|stack| short_name(stack, self.name.as_str()));
        if alias == self.name {
            NameKind::FullName
        } else if short.is_some_and(|short| short.eq_ignore_ascii_case(alias.as_str())) {
            NameKind::ShortName
        } else {
            NameKind::Alias
        }
    }
}

pub fn of_spec<'s>(by: Claimant<'s>, spec: &StoredSpec) -> Vec<Claim<'s>> {
    let hostname = Hostname::of(spec);
    let mut claims = Vec::new();
    for attachment in &spec.networks {
        let names = || attachment.aliases.iter().chain([&spec.name]);
        for name in names() {
            let kind = match by.kind_of(name) {
                NameKind::ShortName if attachment.macvlan.is_some() => continue,
                NameKind::Alias if attachment.macvlan.is_some() => NameKind::Fixed,
                kind => kind,
            };
            claims.push(by.claim(name.key(), attachment.network, kind));
        }
        if let Some(Hostname { template, pattern }) = hostname.clone()
            && names().all(|name| name.key() != pattern)
        {
            claims.push(Claim {
                template: Some(template),
                ..by.claim(pattern, attachment.network, NameKind::Fixed)
            });
        }
    }
    claims
}

/// The names that a hostname with `{{.Node.Hostname}}` has on the current nodes.
pub fn on_each_node<'s>(state: &State, claim: &Claim<'s>) -> Vec<Claim<'s>> {
    let nodes = claim.name.contains(NODE_HOSTNAME).then(|| state.nodes()).into_iter().flatten();
    let names = nodes.map(|node| claim.name.replace(NODE_HOSTNAME, &node.hostname.to_ascii_lowercase()));
    names.map(|name| claim.by.claim(name, claim.network, claim.kind)).collect()
}

/// Leaves out the names that [`of_spec`] lists for the endpoint's service.
pub fn of_endpoint<'s>(state: &'s State, endpoint: &'s Endpoint) -> Vec<Claim<'s>> {
    let Some(task) = state.task_with(endpoint) else {
        let by = Claimant { name: &endpoint.name, service: None, stack: None };
        return endpoint
            .names()
            .map(|name| by.claim(name.key(), endpoint.network, NameKind::OfEndpoint))
            .collect();
    };
    let Some(service) = state.service(&task.service) else { return of_stopping_task(state, task, endpoint) };
    let names = endpoint.aliases.iter().skip(service_alias_count(endpoint)).chain([&endpoint.name]);
    names
        .map(|name| Claimant::of(service).claim(name.key(), endpoint.network, NameKind::OfEndpoint))
        .collect()
}

/// A task of a removed service keeps its names for its stop grace period, which a deployer chooses.
fn of_stopping_task<'s>(state: &State, task: &'s Task, endpoint: &Endpoint) -> Vec<Claim<'s>> {
    let by = Claimant { name: &task.service_name, service: Some(task.service), stack: task.stack.as_deref() };
    let container_name_end = format!(".{}", task.id);
    let is_chosen = |alias: &&DnsName| {
        let is_derived =
            alias.as_str().starts_with(TASKS_PREFIX) || alias.as_str().ends_with(&container_name_end);
        !is_derived && *alias != by.name && state.may_be_running(task)
    };
    let aliases = endpoint.aliases.iter().filter(is_chosen);
    aliases.map(|alias| by.claim(alias.key(), endpoint.network, by.kind_of(alias))).collect()
}

/// How many aliases of a task's endpoint are from its service. They end at the last `tasks.` name, and those of its container follow.
pub fn service_alias_count(endpoint: &Endpoint) -> usize {
    let is_tasks_name = |name: &DnsName| {
        let rest = name.as_str().strip_prefix(TASKS_PREFIX);
        rest.is_some_and(|rest| endpoint.aliases.iter().any(|alias| alias.as_str() == rest))
    };
    endpoint.aliases.iter().rposition(is_tasks_name).map_or(0, |last| last + 1)
}
