//! Resolves a name within the caller's stack, so that `db` never means the database of another stack on a shared network.
//!
//! The virtual IP of an alias load-balances across all endpoints that have the alias, whatever their stack. So an alias of the caller's
//! stack resolves like the full name of its service, which has a virtual IP of its own.

use super::{RankedAddress, Zone};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use swarm_model::{
    AssignedTask, AvoidedNodes, DnsName, EndpointId, SandboxId, ServiceId, StackService, TASKS_PREFIX,
    stack_name,
};

/// How many removed services a zone remembers: as many as a cluster can have.
const MAX_REMOVED: usize = 1_000;

/// A task of a stack that looks up names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    stack: String,
    /// True once the task's service has been removed.
    is_removed: bool,
}

/// The tasks of one node that belong to a stack.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Callers(BTreeMap<SandboxId, Caller>);

impl Callers {
    pub fn get(&self, sandbox: &SandboxId) -> Option<&Caller> {
        self.0.get(sandbox)
    }

    pub fn put(&mut self, task: &AssignedTask) {
        self.set(task.id.sandbox(), self.caller_for(task));
    }

    /// The caller that a task becomes with this assignment; `None` outside a stack.
    pub fn caller_for(&self, task: &AssignedTask) -> Option<Caller> {
        match stack_name(&task.service_labels) {
            Some(stack) => Some(Caller { stack: stack.into(), is_removed: false }),
            // The task of a removed service has neither labels nor a template, but runs until it has stopped.
            None if task.template.is_empty() => {
                self.get(&task.id.sandbox()).map(|caller| Caller { is_removed: true, ..caller.clone() })
            }
            None => None,
        }
    }

    pub(super) fn set(&mut self, sandbox: SandboxId, caller: Option<Caller>) {
        match caller {
            Some(caller) => self.0.insert(sandbox, caller),
            None => self.0.remove(&sandbox),
        };
    }
}

/// The services of stacks on one network. Their names and aliases are in lower case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StackServices {
    services: BTreeMap<ServiceId, ServiceNames>,
    /// By stack and alias, the names of the services. A service's name counts as an alias. No empty maps or sets.
    by_alias: BTreeMap<String, BTreeMap<String, BTreeSet<String>>>,
    /// The services that were removed last. `stack rm` removes them one by one, while the stack's tasks still look them up.
    removed: VecDeque<ServiceNames>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ServiceNames {
    stack: String,
    name: String,
    aliases: BTreeSet<String>,
}

impl StackServices {
    fn insert(&mut self, service: &StackService) {
        let aliases = service.aliases.iter().chain([&service.name]).map(DnsName::key).collect();
        let names = ServiceNames { stack: service.stack.clone(), name: service.name.key(), aliases };
        let of_stack = self.by_alias.entry(names.stack.clone()).or_default();
        for alias in &names.aliases {
            of_stack.entry(alias.clone()).or_default().insert(names.name.clone());
        }
        self.services.insert(service.id, names);
    }

    fn remove(&mut self, id: ServiceId) -> Option<ServiceNames> {
        let names = self.services.remove(&id)?;
        // A new service may already have taken over the name. `by_alias` lists names, so the entries for that service's
        // aliases must stay.
        let successor =
            self.services.values().find(|other| (&other.stack, &other.name) == (&names.stack, &names.name));
        let of_stack = self.by_alias.get_mut(&names.stack)?;
        for alias in &names.aliases {
            if successor.is_some_and(|successor| successor.aliases.contains(alias)) {
                continue;
            }
            let Some(services) = of_stack.get_mut(alias) else { continue };
            let was_listed = services.remove(&names.name);
            if was_listed && services.is_empty() {
                of_stack.remove(alias);
            }
        }
        if of_stack.is_empty() {
            self.by_alias.remove(&names.stack);
        }
        Some(names)
    }

    /// True if the caller's stack has a service of this name. Every service is listed under its own name as an alias.
    fn has_service(&self, caller: &Caller, name: &str) -> bool {
        self.with_alias(caller, name).contains(name)
    }

    /// The names of the services in the caller's stack that have this alias.
    fn with_alias(&self, caller: &Caller, alias: &str) -> BTreeSet<&str> {
        let present = self.by_alias.get(&caller.stack).and_then(|of_stack| of_stack.get(alias));
        let mut services: BTreeSet<&str> = present.into_iter().flatten().map(String::as_str).collect();
        if caller.is_removed {
            let is_own = |names: &&ServiceNames| names.stack == caller.stack && names.aliases.contains(alias);
            services.extend(self.removed.iter().filter(is_own).map(|names| names.name.as_str()));
        }
        services
    }
}

impl Zone {
    /// Adds a service of a stack, or replaces it.
    pub fn put_service(&mut self, service: &StackService) {
        self.stacks.remove(service.id);
        self.stacks.insert(service);
    }

    /// Removes a service of a stack, if it is there.
    pub fn drop_service(&mut self, id: ServiceId) {
        let names = self.stacks.remove(id);
        self.stacks.removed.extend(names);
        if self.stacks.removed.len() > MAX_REMOVED {
            self.stacks.removed.pop_front();
        }
    }

    /// True if a running service has the alias, but its endpoints do not. A name with dots may still be an external host's.
    pub(super) fn has_private_alias(&self, alias: &str) -> bool {
        let mut services = self.stacks.by_alias.values().filter_map(|of_stack| of_stack.get(alias)).flatten();
        !alias.contains('.')
            && !self.names.contains_key(alias)
            && services.any(|service| self.names.contains_key(service))
    }

    /// The addresses that `name` has in the caller's stack. Empty if the stack has the name, but no endpoint for it. `None` if the stack
    /// does not have the name on this network.
    pub(super) fn lookup_in_stack(
        &self,
        caller: &Caller,
        name: &str,
        avoided: &AvoidedNodes,
    ) -> Option<Vec<RankedAddress>> {
        let (prefix, alias) = match name.strip_prefix(TASKS_PREFIX) {
            Some(alias) => (TASKS_PREFIX, alias),
            None => ("", name),
        };
        let services = self.stacks.with_alias(caller, alias);
        let is_in_stack = |endpoint: &EndpointId| {
            let service = self.endpoints.get(endpoint).and_then(|names| names.first_alias.as_deref());
            service.is_some_and(|service| self.stacks.has_service(caller, service))
        };
        // No service has this alias, but a task of the stack may have the name, for example as its host name.
        if services.is_empty() {
            return self.lookup_among(name, &is_in_stack, avoided);
        }
        // Only the alias's own virtual IP load-balances across several services. It can be used if no other stack has the alias.
        let is_exclusive =
            || self.names.get(name).is_some_and(|all| all.iter().all(|at| is_in_stack(&at.endpoint)));
        if services.len() > 1 && is_exclusive() {
            return self.lookup(name, avoided);
        }
        let of_service = |service| self.lookup(&format!("{prefix}{service}"), avoided);
        Some(services.into_iter().filter_map(of_service).flatten().collect())
    }
}
