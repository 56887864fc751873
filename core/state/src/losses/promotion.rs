//! Proposes workers to promote. Does not consider which managers can be reached: a manager that does not respond should be started
//! again, not replaced.

use super::RECOMMENDED_MAX_MANAGERS;
use super::domains::{DomainMembers, FailureDomain, FailureDomains, compare_hosts};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::majority;

/// Workers whose promotion improves the number of managers, their distribution over zones, or both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promotion {
    /// Host name, and zone if managers have zones.
    pub workers: Vec<(String, Option<String>)>,
    /// True if afterwards the loss of any single zone does not cost the quorum, or if there are no zones. Otherwise only the
    /// number improves.
    pub spreads_zones: bool,
}

/// A failure domain while workers are chosen: how many would vote in it, and which other workers it has.
struct DomainPlan<'a> {
    domain: FailureDomain<'a>,
    voters: usize,
    candidates: Vec<&'a str>,
}

/// The fewest promotions after which no zone has too many managers, with an odd number of managers if possible. `None` if
/// nothing is wrong or nobody can be promoted.
pub fn propose_promotion(
    domains: &FailureDomains<'_>,
    voters: usize,
    has_crowded_zone: bool,
) -> Option<Promotion> {
    let is_even = voters > 1 && voters.is_multiple_of(2);
    let needs_promotion = is_even || has_crowded_zone;
    if !needs_promotion || voters >= RECOMMENDED_MAX_MANAGERS {
        return None;
    }
    let larger = voters + 1..=RECOMMENDED_MAX_MANAGERS;
    let mut totals: Vec<usize> = larger.clone().filter(|total| total % 2 == 1).collect();
    // An even number of managers is tried last, and only to relieve a crowded zone.
    if has_crowded_zone {
        totals.extend(larger.filter(|total| total.is_multiple_of(2)));
    }
    for total in totals {
        // A domain may have only as many managers as the cluster can lose.
        let max_per_domain = total - majority(total);
        if let Some(workers) = promote(domains, total - voters, max_per_domain) {
            return Some(Promotion { workers, spreads_zones: true });
        }
    }
    if !is_even {
        return None;
    }
    // No choice spreads the managers well, but one promotion in any domain at least makes their number odd.
    let no_limit = voters + 1;
    promote(domains, 1, no_limit).map(|workers| Promotion { workers, spreads_zones: false })
}

/// Chooses `more` workers, always from the domain with the fewest voters, with at most `max_per_domain` voters in each. `None` if that
/// is not possible. The workers are sorted by zone.
fn promote<'a>(
    domains: &FailureDomains<'a>,
    more: usize,
    max_per_domain: usize,
) -> Option<Vec<(String, Option<String>)>> {
    let plan = |(domain, members): (&FailureDomain<'a>, &DomainMembers<'a>)| DomainPlan {
        domain: *domain,
        voters: members.voters(),
        // Reversed, because they are taken from the end.
        candidates: members.candidates.iter().rev().copied().collect(),
    };
    let mut plans: Vec<DomainPlan<'a>> = domains.iter().map(plan).collect();
    if plans.iter().any(|plan| plan.voters > max_per_domain) {
        return None;
    }
    let mut chosen = Vec::with_capacity(more);
    while chosen.len() < more {
        let open =
            plans.iter_mut().filter(|plan| plan.voters < max_per_domain && !plan.candidates.is_empty());
        let emptiest = open.min_by(|a, b| {
            a.voters.cmp(&b.voters).then_with(|| compare_hosts(a.domain.name(), b.domain.name()))
        })?;
        emptiest.voters += 1;
        let host = emptiest.candidates.pop()?;
        let zone = match emptiest.domain {
            FailureDomain::Zone(zone) => Some(zone.into()),
            FailureDomain::Alone(_) => None,
        };
        chosen.push((host.into(), zone));
    }
    chosen.sort_by(|(_, a), (_, b)| a.cmp(b));
    Some(chosen)
}
