//! Proposes workers to promote in place of managers, where promotions alone do not help. Does not consider which managers can be
//! reached or which one leads.

use super::RECOMMENDED_MAX_MANAGERS;
use super::domains::{DomainMembers, FailureDomain, FailureDomains, compare_hosts};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::majority;

/// The fewest managers that survive the loss of one.
const MIN_MANAGERS: usize = 3;

/// The workers are promoted before the managers are demoted, so there are never fewer managers than before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    pub promote: Vec<String>,
    pub demote: Vec<String>,
}

/// How many managers of a failure domain stay, and how many workers are promoted in it.
struct DomainPlan<'a, 'b> {
    domain: &'b FailureDomain<'a>,
    members: &'b DomainMembers<'a>,
    staying: usize,
    promoted: usize,
}

impl DomainPlan<'_, '_> {
    fn voters(&self) -> usize {
        self.staying + self.promoted
    }
}

/// Proposes an odd number of managers of which no failure domain has too many: the current number if possible, else more, else
/// fewer. `None` if there is no such choice.
pub fn propose_replacement(domains: &FailureDomains<'_>, voters: usize) -> Option<Replacement> {
    let is_odd = |number: &usize| number % 2 == 1;
    let targets = (MIN_MANAGERS..=RECOMMENDED_MAX_MANAGERS).filter(is_odd);
    let (fewer, same_or_more): (Vec<usize>, Vec<usize>) = targets.partition(|target| *target < voters);
    same_or_more.into_iter().chain(fewer.into_iter().rev()).find_map(|target| fill_domains(domains, target))
}

/// Reaches exactly `target` managers by demoting in the fullest domains or promoting in the emptiest ones.
fn fill_domains(domains: &FailureDomains<'_>, target: usize) -> Option<Replacement> {
    // A domain may have only as many managers as the cluster can lose.
    let max_per_domain = target - majority(target);
    let plan = |(domain, members)| DomainPlan {
        domain,
        members,
        staying: DomainMembers::voters(members).min(max_per_domain),
        promoted: 0,
    };
    let mut plans: Vec<DomainPlan<'_, '_>> = domains.iter().map(plan).collect();
    let mut count: usize = plans.iter().map(|plan| plan.staying).sum();
    while count > target {
        let fullest = plans.iter_mut().max_by(|a, b| {
            a.staying.cmp(&b.staying).then_with(|| compare_hosts(b.domain.name(), a.domain.name()))
        })?;
        fullest.staying -= 1;
        count -= 1;
    }
    while count < target {
        let open = plans
            .iter_mut()
            .filter(|plan| plan.voters() < max_per_domain && plan.promoted < plan.members.candidates.len());
        let emptiest = open.min_by(|a, b| {
            a.voters().cmp(&b.voters()).then_with(|| compare_hosts(a.domain.name(), b.domain.name()))
        })?;
        emptiest.promoted += 1;
        count += 1;
    }
    let mut replacement = Replacement { promote: Vec::new(), demote: Vec::new() };
    for plan in plans {
        let DomainMembers { candidates, managers, .. } = plan.members;
        replacement.promote.extend(candidates.iter().take(plan.promoted).copied().map(String::from));
        replacement.demote.extend(managers.iter().skip(plan.staying).copied().map(String::from));
    }
    Some(replacement)
}
