//! Finds the DNS names under which a deployer's service would get the traffic of another stack.
//!
//! Every stack file gives a service its short name as an alias, so rejecting all conflicts would allow only one `web` on a proxy's
//! network. A deployer's alias therefore becomes private: it leaves the endpoints, and nodes still resolve it within the stack. The
//! container engine also answers for hostnames and for unknown names with dots, so only a rejection prevents their conflicts.

mod claims;
mod hostname;

pub use claims::NameKind;
pub(crate) use claims::service_alias_count;
pub use hostname::Hostname;

use crate::State;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use claims::{Claim, Claimant};
use hostname::{SLOT, stored_hostname};
use swarm_model::{DnsName, NetworkId, Service, ServiceId, ServiceSpec, short_name};

/// A name that a deployer's service must give up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameConflict {
    pub service: ServiceId,
    pub service_name: DnsName,
    pub stack: String,
    pub network: NetworkId,
    /// In lowercase.
    pub name: String,
    pub kind: NameKind,
    pub cause: ConflictCause,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConflictCause {
    /// The name has dots, so it can hide any host from the other stacks on the network.
    Dots,
    /// A service of another stack, or an endpoint, has the name too.
    Claimed { by: DnsName, kind: NameKind },
}

impl NameConflict {
    pub fn can_become_private(&self) -> bool {
        can_become_private(self.kind) && self.cause != ConflictCause::Dots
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
    Spec(ServiceId, &'c ServiceSpec),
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
pub(crate) fn changes_names(before: &Service, spec: &ServiceSpec) -> bool {
    before.spec.networks != spec.networks
        || (before.stack.is_none() && before.spec.labels != spec.labels)
        || stored_hostname(&before.spec.template) != stored_hostname(&spec.template)
}

/// All names of the cluster. A private alias still counts against other deployers, or one could get it by creating a service again.
struct Claims<'s> {
    state: &'s State,
    deployer_stacks: BTreeSet<&'s str>,
    /// The service that changes, with its stack after the change.
    changed: Option<Claimant<'s>>,
    /// By [`without_numbers`], so that `db-1` meets the hostname `db-{{.Task.Slot}}`.
    claims: BTreeMap<String, Vec<Claim<'s>>>,
    /// For each network, the stack and all networks of each service on it. These services look up its names.
    clients: BTreeMap<NetworkId, Vec<(Option<&'s str>, &'s ServiceSpec)>>,
}

impl<'s> Claims<'s> {
    fn of(state: &'s State, change: Option<NameChange<'s>>) -> Self {
        let mut deployer_stacks = state.deployer_stacks();
        if let Some(NameChange::Deployer(stack)) = change {
            deployer_stacks.insert(stack);
        }
        let changed = match change {
            Some(NameChange::Spec(id, spec)) => Some((Claimant::after_change(state, id, spec), spec)),
            Some(NameChange::Deployer(_)) | None => None,
        };
        let (claims, clients) = (BTreeMap::new(), BTreeMap::new());
        let mut all = Self { state, deployer_stacks, changed: changed.map(|(by, _)| by), claims, clients };
        if all.deployer_stacks.is_empty() {
            return all;
        }
        for service in state.services() {
            state.specs_in_use(service).for_each(|spec| all.add_spec(Claimant::of(service), spec));
        }
        changed.into_iter().for_each(|(by, spec)| all.add_spec(by, spec));
        for endpoint in
            state.endpoints().filter(|endpoint| !state.indices.predefined.contains(&endpoint.network))
        {
            claims::of_endpoint(state, endpoint).into_iter().for_each(|claim| all.add(claim));
        }
        all
    }

    fn add_spec(&mut self, by: Claimant<'s>, spec: &'s ServiceSpec) {
        let by = self.after_change(by);
        for attachment in &spec.networks {
            self.clients.entry(attachment.network).or_default().push((by.stack, spec));
        }
        for claim in claims::of_spec(by, spec) {
            if self.deployer_stack(&claim).is_none() {
                claims::on_each_node(self.state, &claim).into_iter().for_each(|claim| self.add(claim));
            }
            self.add(claim);
        }
    }

    fn add(&mut self, claim: Claim<'s>) {
        let by = self.after_change(claim.by);
        self.claims.entry(without_numbers(&claim.name)).or_default().push(Claim { by, ..claim });
    }

    fn after_change(&self, by: Claimant<'s>) -> Claimant<'s> {
        self.changed.filter(|changed| changed.service == by.service).unwrap_or(by)
    }

    fn is_private(&self, claim: &Claim<'s>) -> bool {
        let service = claim.by.service.and_then(|id| self.state.service(&id));
        can_become_private(claim.kind)
            && service.is_some_and(|service| service.is_private_alias(claim.network, &claim.name))
    }

    fn deployer_stack(&self, claim: &Claim<'s>) -> Option<&'s str> {
        claim.by.stack.filter(|stack| self.deployer_stacks.contains(stack))
    }

    fn conflicts(&self) -> Vec<NameConflict> {
        let of_similar = |similar| self.conflicts_among(similar);
        self.claims.values().map(Vec::as_slice).flat_map(of_similar).collect()
    }

    fn conflicts_among(&self, similar: &[Claim<'s>]) -> Vec<NameConflict> {
        let mut conflicts = Vec::new();
        for claim in similar.iter().filter(|claim| claim.kind != NameKind::OfEndpoint) {
            if let (Some(stack), Some(service)) = (self.deployer_stack(claim), claim.by.service)
                && let Some(cause) = self.cause_of_conflict(claim, similar)
            {
                let Claim { name, network, kind, by } = claim.clone();
                let (service_name, stack) = (by.name.clone(), stack.into());
                conflicts.push(NameConflict { service, service_name, stack, network, name, kind, cause });
            }
        }
        conflicts
    }

    fn cause_of_conflict(&self, claim: &Claim<'s>, similar: &[Claim<'s>]) -> Option<ConflictCause> {
        // On a network outside its stack, only an admin can have given the service a name with dots.
        if claim.name.contains('.')
            && self.is_on_own_network(claim)
            && self.other_clients(claim).next().is_some()
        {
            return Some(ConflictCause::Dots);
        }
        if self.is_private(claim) {
            return None;
        }
        let rivals = similar.iter().filter(|other| {
            other.by.stack != claim.by.stack
                && (other.name == claim.name || other.name.contains(SLOT) || claim.name.contains(SLOT))
                && self.gives_way(claim, other)
                && self.can_capture(claim, other)
        });
        // Sharing a short name is the most harmless cause, so any other one is reported first.
        let rival = rivals.min_by_key(|other| other.kind == NameKind::ShortName)?;
        Some(ConflictCause::Claimed { by: rival.by.name.clone(), kind: rival.kind })
    }

    /// If two deployers have an equal right to an alias, neither keeps it.
    fn gives_way(&self, claim: &Claim<'s>, other: &Claim<'s>) -> bool {
        let rank = |claim| (self.right_to_name(claim), !can_become_private(claim.kind));
        self.deployer_stack(other).is_none() || rank(other) >= rank(claim)
    }

    /// Ranks the claims of deployers, so that one cannot take away a name that another has a better right to.
    fn right_to_name(&self, claim: &Claim<'s>) -> usize {
        let stack = claim.by.stack.unwrap_or_default();
        match claim.kind {
            NameKind::FullName => usize::MAX,
            // `shop_a_web` has the prefixes of both `shop` and `shop_a`.
            _ if short_name(stack, &claim.name).is_some() => 1 + stack.len(),
            // An admin has given it.
            NameKind::Alias | NameKind::Fixed if !self.is_on_own_network(claim) => 1,
            _ => 0,
        }
    }

    /// True if a client of another stack could get the deployer's task when it means `other`.
    fn can_capture(&self, claim: &Claim<'s>, other: &Claim<'s>) -> bool {
        let is_on_own_network = self.is_on_own_network(claim);
        // The networks of standalone containers are not checked, so they may have any two.
        let is_full_name_in_stack = other.kind == NameKind::FullName && other.by.stack.is_some();
        if other.network == claim.network || (is_full_name_in_stack && !is_on_own_network) {
            return true;
        }
        // A monitor on the networks of all stacks must not take `db` from a backup job that is on only one of them.
        if other.kind == NameKind::ShortName && is_on_own_network {
            return false;
        }
        let resolves_in_stack = |stack: Option<&str>| {
            can_become_private(other.kind) && stack.is_some() && stack == other.by.stack
        };
        self.other_clients(claim).any(|(stack, spec)| {
            !resolves_in_stack(*stack)
                && spec.networks.iter().any(|attachment| attachment.network == other.network)
        })
    }

    /// The services of other stacks on the claim's network.
    fn other_clients(&self, claim: &Claim<'s>) -> impl Iterator<Item = &(Option<&'s str>, &'s ServiceSpec)> {
        let own = claim.by.stack;
        self.clients.get(&claim.network).into_iter().flatten().filter(move |(stack, _)| *stack != own)
    }

    fn is_on_own_network(&self, claim: &Claim<'s>) -> bool {
        self.state.network(&claim.network).is_some_and(|network| network.stack.as_deref() == claim.by.stack)
    }
}

/// Replaces each number with the marker of a slot.
fn without_numbers(name: &str) -> String {
    let mut result = String::with_capacity(name.len());
    for c in name.chars() {
        let is_number = c.is_ascii_digit() || SLOT.contains(c);
        if !is_number {
            result.push(c);
        } else if !result.ends_with(SLOT) {
            result.push_str(SLOT);
        }
    }
    result
}
