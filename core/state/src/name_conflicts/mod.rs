//! Finds the DNS names under which a deployer's service would get the traffic of another stack.
//!
//! Every stack file gives a service its short name as an alias, so rejecting all conflicts would allow only one `web` on a proxy's
//! network. A deployer's alias therefore becomes private: it leaves the endpoints, and nodes still resolve it within the stack. The
//! container engine also answers for hostnames and for unknown names with dots, so only a rejection prevents their conflicts.

mod claims;
mod hostname;
mod search;

pub use claims::NameKind;
pub(crate) use claims::service_alias_count;
pub use hostname::Hostname;

use crate::State;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use hostname::stored_hostname;
use search::Claims;
use swarm_model::{DnsName, NetworkId, Service, ServiceId, StoredSpec};

/// A name that a deployer's service must give up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameConflict {
    pub service: ServiceId,
    pub service_name: DnsName,
    pub stack: String,
    pub network: NetworkId,
    /// In lowercase, unless it is a hostname.
    pub name: String,
    pub kind: NameKind,
    pub cause: ConflictCause,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConflictCause {
    /// The name has dots or is that of a node, so it can hide a host from the other stacks on the network.
    ExternalName,
    /// A service of another stack, or an endpoint, has the name too.
    Claimed { by: DnsName, kind: NameKind },
}

impl NameConflict {
    pub fn can_become_private(&self) -> bool {
        can_become_private(self.kind) && self.cause != ConflictCause::ExternalName
    }

    fn key(&self) -> (ServiceId, NetworkId, &str, bool) {
        (self.service, self.network, &self.name, self.can_become_private())
    }
}

fn can_become_private(kind: NameKind) -> bool {
    matches!(kind, NameKind::ShortName | NameKind::Alias)
}

/// A change that is not stored yet.
#[derive(Clone, Copy)]
pub enum NameChange<'c> {
    /// A new or existing service gets the spec.
    Spec(ServiceId, &'c StoredSpec),
    /// The stack gets a deployer.
    Deployer(&'c str),
}

impl State {
    /// The conflicts that a change adds. A cluster from before `TENANT_LEVEL` can have others, and these must not block it.
    pub fn new_name_conflicts(&self, change: NameChange<'_>) -> Vec<NameConflict> {
        if let NameChange::Spec(id, spec) = change
            && self.service(&id).is_some_and(|before| !changes_names(before, spec))
        {
            return Vec::new();
        }
        let mut conflicts = Claims::of(self, Some(change)).conflicts();
        if !conflicts.is_empty() {
            let stored = self.name_conflicts();
            let stored: BTreeSet<_> = stored.iter().map(NameConflict::key).collect();
            conflicts.retain(|conflict| !stored.contains(&conflict.key()));
        }
        conflicts
    }

    pub(crate) fn name_conflicts(&self) -> Vec<NameConflict> {
        Claims::of(self, None).conflicts()
    }
}

/// False for most updates, which then need no search.
pub(crate) fn changes_names(before: &Service, spec: &StoredSpec) -> bool {
    !has_same_names(&before.spec, spec) || (before.stack.is_none() && before.spec.labels != spec.labels)
}

fn has_same_names(one: &StoredSpec, other: &StoredSpec) -> bool {
    one.networks == other.networks && stored_hostname(&one.template) == stored_hostname(&other.template)
}

/// The specs in use, without those that have the names of another one.
fn specs_with_own_names<'s>(state: &State, service: &'s Service) -> Vec<&'s StoredSpec> {
    let mut specs: Vec<&StoredSpec> = Vec::new();
    for spec in state.specs_in_use(service) {
        if !specs.iter().any(|known| has_same_names(known, spec)) {
            specs.push(spec);
        }
    }
    specs
}

/// How many names the service adds to each search, for the quota of its stack.
pub(crate) fn count_names(state: &State, service: &Service) -> usize {
    let attachments = specs_with_own_names(state, service).into_iter().flat_map(|spec| &spec.networks);
    attachments.map(|attachment| 1 + attachment.aliases.len()).sum()
}
