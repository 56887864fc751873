//! Keeps the allowed callers of this host's endpoints up to date, so that a change costs only as much as the permissions that it affects.

use super::RuleId;
use crate::SharedMap;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::policy_decision::{Group, Identity};
use swarm_model::{Endpoint, EndpointId, HostPort, MacAddr, PolicyRule};

/// The first matching rule for each caller and port.
pub(crate) type AllowedCallers = SharedMap<(MacAddr, Option<HostPort>), RuleId>;

/// Covers one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PolicyIndex {
    /// The endpoints of all hosts.
    members: GroupIndex,
    /// The endpoints of this host that have a policy.
    receivers: BTreeMap<EndpointId, Receiver>,
    /// The receivers, by the groups that their rules name.
    naming: GroupIndex,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Receiver {
    identity: Identity,
    /// The last rule comes first, so that earlier rules overwrite later ones.
    rules: Vec<(Group, PolicyRule, RuleId)>,
    callers: AllowedCallers,
}

/// Only the start of a range has `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct GroupIndex(BTreeSet<(Group, Option<EndpointId>)>);

impl PolicyIndex {
    /// `endpoints` must contain all endpoints of the index.
    pub(crate) fn add(
        &mut self,
        endpoint: &Endpoint,
        is_own: bool,
        endpoints: &BTreeMap<EndpointId, Endpoint>,
    ) {
        let identity = Identity::of(endpoint);
        self.members.0.extend(identity.groups().map(|group| (group, Some(endpoint.id))));
        self.for_matching_rules(&identity, |callers, port, rule| callers.insert((endpoint.mac, port), rule));
        let Some(policy) = endpoint.policy().filter(|_| is_own) else { return };
        let resolve =
            |rule: &PolicyRule| Some((identity.named_group(&rule.callers)?, rule.clone(), RuleId::of(rule)));
        let rules: Vec<_> = policy.rules.iter().rev().filter_map(resolve).collect();
        let mut callers = Vec::new();
        for (group, rule, id) in &rules {
            self.naming.0.insert((group.clone(), Some(endpoint.id)));
            let members = self.members.of(group.clone()).filter_map(|id| endpoints.get(&id));
            let named = members.filter(|caller| identity.names(&rule.callers, &Identity::of(caller)));
            callers.extend(named.map(|caller| ((caller.mac, rule.port), *id)));
        }
        self.receivers
            .insert(endpoint.id, Receiver { identity, rules, callers: callers.into_iter().collect() });
    }

    pub(crate) fn remove(&mut self, endpoint: &Endpoint) {
        for (group, ..) in self.receivers.remove(&endpoint.id).into_iter().flat_map(|receiver| receiver.rules)
        {
            self.naming.0.remove(&(group, Some(endpoint.id)));
        }
        let identity = Identity::of(endpoint);
        self.for_matching_rules(&identity, |callers, port, _| callers.remove(&(endpoint.mac, port)));
        for group in identity.groups() {
            self.members.0.remove(&(group, Some(endpoint.id)));
        }
    }

    pub(crate) fn has_receivers(&self) -> bool {
        !self.receivers.is_empty()
    }

    pub(crate) fn callers_of(&self, receiver: &EndpointId) -> Option<&AllowedCallers> {
        self.receivers.get(receiver).map(|receiver| &receiver.callers)
    }

    fn for_matching_rules(
        &mut self,
        caller: &Identity,
        change: impl Fn(&mut AllowedCallers, Option<HostPort>, RuleId),
    ) {
        let groups: Vec<Group> = caller.groups().collect();
        let affected: BTreeSet<EndpointId> =
            groups.iter().flat_map(|group| self.naming.of(group.clone())).collect();
        for id in affected {
            let Some(Receiver { identity, rules, callers }) = self.receivers.get_mut(&id) else { continue };
            for (group, rule, id) in rules {
                if groups.contains(group) && identity.names(&rule.callers, caller) {
                    change(callers, rule.port, *id);
                }
            }
        }
    }
}

impl GroupIndex {
    fn of(&self, group: Group) -> impl Iterator<Item = EndpointId> {
        let from_start = self.0.range((group.clone(), None)..);
        from_start.take_while(move |(other, _)| *other == group).filter_map(|(_, id)| *id)
    }
}
