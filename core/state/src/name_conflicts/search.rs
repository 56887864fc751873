//! Compares the names of deployers' services with all other names, and decides which side of a conflict gives way.

use super::claims::{self, Claim, Claimant, NameKind};
use super::hostname::{SLOT, can_be_equal, can_be_external};
use super::{ConflictCause, NameChange, NameConflict, can_become_private, specs_with_own_names};
use crate::State;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{NetworkId, StoredSpec, short_name};

/// Lets a search skip a claim's own stack, so that a deployer cannot make the search slow.
type ByStack<'s, T> = BTreeMap<Option<&'s str>, T>;

/// All names of the cluster. A private alias still counts against other deployers, or one could get it by creating a service again.
pub struct Claims<'s> {
    state: &'s State,
    deployer_stacks: BTreeSet<&'s str>,
    /// The service that changes, with its stack after the change.
    changed: Option<Claimant<'s>>,
    claims: BTreeMap<String, ByStack<'s, Vec<Claim<'s>>>>,
    /// For each network, the stacks that have services on it, and all networks of those services. They look up names on each.
    clients: BTreeMap<NetworkId, ByStack<'s, BTreeSet<NetworkId>>>,
}

impl<'s> Claims<'s> {
    pub fn of(state: &'s State, change: Option<NameChange<'s>>) -> Self {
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
            specs_with_own_names(state, service)
                .into_iter()
                .for_each(|spec| all.add_spec(Claimant::of(service), spec));
        }
        changed.into_iter().for_each(|(by, spec)| all.add_spec(by, spec));
        for endpoint in
            state.endpoints().filter(|endpoint| !state.indices.predefined.contains(&endpoint.network))
        {
            claims::of_endpoint(state, endpoint).into_iter().for_each(|claim| all.add(claim));
        }
        all
    }

    fn add_spec(&mut self, by: Claimant<'s>, spec: &StoredSpec) {
        let by = self.after_change(by);
        let networks = || spec.networks.iter().map(|attachment| attachment.network);
        for network in networks() {
            self.clients.entry(network).or_default().entry(by.stack).or_default().extend(networks());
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
        let of_name = self.claims.entry(claim.name.clone()).or_default();
        of_name.entry(by.stack).or_default().push(Claim { by, ..claim });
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

    pub fn conflicts(&self) -> Vec<NameConflict> {
        let with_slot: Vec<_> = self.claims.iter().filter(|(name, _)| name.contains(SLOT)).collect();
        let mut conflicts = Vec::new();
        for (name, of_name) in &self.claims {
            let is_chosen_by_deployer = |claim: &&Claim<'s>| {
                claim.kind != NameKind::OfEndpoint && self.deployer_stack(claim).is_some()
            };
            let claims: Vec<&Claim<'s>> = of_name.values().flatten().filter(is_chosen_by_deployer).collect();
            if claims.is_empty() {
                continue;
            }
            let candidates =
                if name.contains(SLOT) { self.claims.iter().collect() } else { with_slot.clone() };
            let others =
                candidates.into_iter().filter(|(other, _)| *other != name && can_be_equal(name, other));
            let similar: Vec<_> = others.map(|(_, claims)| claims).chain([of_name]).collect();
            conflicts.extend(claims.into_iter().filter_map(|claim| self.conflict_of(claim, &similar)));
        }
        conflicts
    }

    /// `similar` has the claims of all names that can be equal to this one.
    fn conflict_of(
        &self,
        claim: &Claim<'s>,
        similar: &[&ByStack<'s, Vec<Claim<'s>>>],
    ) -> Option<NameConflict> {
        Some(NameConflict {
            cause: self.cause_of_conflict(claim, similar)?,
            service: claim.by.service?,
            service_name: claim.by.name.clone(),
            stack: claim.by.stack?.into(),
            network: claim.network,
            name: claim.template.as_ref().unwrap_or(&claim.name).clone(),
            kind: claim.kind,
        })
    }

    fn cause_of_conflict(
        &self,
        claim: &Claim<'s>,
        similar: &[&ByStack<'s, Vec<Claim<'s>>>],
    ) -> Option<ConflictCause> {
        // On a network outside its stack, only an admin can have given the service such a name.
        if can_be_external(&claim.name)
            && self.is_on_own_network(claim)
            && self.other_clients(claim).next().is_some()
        {
            return Some(ConflictCause::ExternalName);
        }
        if self.is_private(claim) {
            return None;
        }
        let of_others = similar.iter().copied().flatten().filter(|(stack, _)| **stack != claim.by.stack);
        let rivals = of_others
            .flat_map(|(_, claims)| claims)
            .filter(|other| self.can_capture(claim, other) && self.gives_way(claim, other));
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
        self.other_clients(claim)
            .any(|(stack, networks)| !resolves_in_stack(*stack) && networks.contains(&other.network))
    }

    /// The other stacks on the claim's network.
    fn other_clients(
        &self,
        claim: &Claim<'s>,
    ) -> impl Iterator<Item = (&Option<&'s str>, &BTreeSet<NetworkId>)> {
        let own = claim.by.stack;
        self.clients.get(&claim.network).into_iter().flatten().filter(move |(stack, _)| **stack != own)
    }

    fn is_on_own_network(&self, claim: &Claim<'s>) -> bool {
        self.state.network(&claim.network).is_some_and(|network| network.stack.as_deref() == claim.by.stack)
    }
}
