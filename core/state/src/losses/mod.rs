//! Finds out which losses of managers the cluster survives, and which promotions would improve that. Considers which managers
//! vote, which can be reached, and in which zone each is.

mod domains;
mod promotion;
mod replacement;
mod warnings;

pub use domains::{Participant, ParticipantKind, Presence, ZONE_LABEL};
pub use promotion::Promotion;
pub use replacement::Replacement;

use crate::State;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use domains::{FailureDomain, FailureDomains, compare_hosts, participant};
use promotion::propose_promotion;
use replacement::propose_replacement;
use swarm_model::{Node, majority};

/// The recommended maximum. More managers are allowed, but then each change waits for more of them, and few clusters need to
/// survive the loss of four.
pub const RECOMMENDED_MAX_MANAGERS: usize = 7;

/// The consequences of losing managers or zones. Managers are listed by host name. [`Losses::warnings`] turns this into
/// sentences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Losses {
    pub voters: usize,
    /// How many more voters can be lost, whichever they are. `None`: the quorum is lost.
    pub spare: Option<usize>,
    /// Voters that do not respond.
    pub unreachable: Vec<String>,
    /// Voters that respond to other managers, but not to the leader.
    pub cut_off: Vec<String>,
    /// Voters that run, but are too far away to respond in time.
    pub too_far: Vec<String>,
    /// Voters that run but cannot be reached at their address. The leader still takes part in decisions; the others are also in
    /// `unreachable`.
    pub wrong_address: Vec<String>,
    /// Voters that respond but cannot take part, because their disks are full.
    pub disk_full: Vec<String>,
    /// Voters that respond but cannot take part, because their disks do not respond.
    pub disk_hangs: Vec<String>,
    /// Voters that respond but may not take part, because their files were restored from a snapshot.
    pub outdated: Vec<String>,
    /// Voters without a zone, if others have one.
    pub without_zone: Vec<String>,
    /// Zones whose loss would cost the quorum now.
    pub critical_zones: Vec<String>,
    /// Zones whose loss would cost the quorum even if every manager could be reached, each with its number of managers. Empty
    /// for a single manager, and for two in two zones: `voters` already shows the problem.
    pub crowded_zones: Vec<(String, usize)>,
    /// Workers to promote so that no zone has too many managers, or so that the number of managers is odd.
    pub promotion: Option<Promotion>,
    /// Workers to promote in place of managers, if promotions alone do not help.
    pub replacement: Option<Replacement>,
}

impl Losses {
    /// How many more managers can be lost, whichever they are, before the quorum is lost.
    pub fn survives(&self) -> usize {
        self.spare.unwrap_or(0)
    }

    pub fn has_quorum(&self) -> bool {
        self.spare.is_some()
    }
}

impl State {
    /// `presence` gets a manager's Raft id and returns whether that manager can be reached.
    pub fn losses(&self, presence: impl Fn(u64) -> Presence) -> Losses {
        let level = self.feature_level();
        let mut nodes_per_hostname: BTreeMap<&str, usize> = BTreeMap::new();
        self.nodes().for_each(|node| *nodes_per_hostname.entry(&node.hostname).or_default() += 1);
        let has_unique_name = |node: &Node| nodes_per_hostname.get(node.hostname.as_str()) == Some(&1);
        let to_participant = |node| participant(node, level, has_unique_name(node), &presence);
        let participants: Vec<Participant<'_>> = self.nodes().filter_map(to_participant).collect();
        find_losses(&participants)
    }
}

pub fn find_losses(participants: &[Participant<'_>]) -> Losses {
    let mut participants = participants.to_vec();
    participants.sort_by(|a, b| compare_hosts(a.host, b.host));
    let domains = FailureDomains::of(&participants);
    let voters: Vec<&Participant<'_>> =
        participants.iter().filter(|participant| participant.votes()).collect();
    let taking_part = hosts_with(&voters, Presence::takes_part).len();
    let crowded_zones = crowded_zones(&domains, voters.len());
    let promotion = propose_promotion(&domains, voters.len(), !crowded_zones.is_empty());
    let is_fixed_by_promotion = promotion.as_ref().is_some_and(|promotion| promotion.spreads_zones);
    let needs_replacement = !crowded_zones.is_empty() && !is_fixed_by_promotion;
    Losses {
        voters: voters.len(),
        spare: taking_part.checked_sub(majority(voters.len())),
        too_far: hosts_with(&voters, |presence| presence == Presence::TooFar),
        cut_off: hosts_with(&voters, |presence| presence == Presence::CutOff),
        unreachable: hosts_with(&voters, |presence| {
            matches!(presence, Presence::NoAnswer | Presence::WrongAddress { leads: false })
        }),
        wrong_address: hosts_with(&voters, |presence| matches!(presence, Presence::WrongAddress { .. })),
        disk_full: hosts_with(&voters, |presence| presence == Presence::DiskFull),
        disk_hangs: hosts_with(&voters, |presence| presence == Presence::DiskHangs),
        outdated: hosts_with(&voters, |presence| presence == Presence::Outdated),
        without_zone: hosts_without_zone(&voters),
        critical_zones: critical_zones(&domains, voters.len(), taking_part),
        crowded_zones,
        promotion,
        replacement: if needs_replacement { propose_replacement(&domains, voters.len()) } else { None },
    }
}

fn hosts_with(voters: &[&Participant<'_>], is_wanted: impl Fn(Presence) -> bool) -> Vec<String> {
    voters
        .iter()
        .filter(|voter| matches!(voter.kind, ParticipantKind::Voter { presence } if is_wanted(presence)))
        .map(|voter| voter.host.into())
        .collect()
}

/// Empty if no voter has a zone, because the cluster does not use zones then.
fn hosts_without_zone(voters: &[&Participant<'_>]) -> Vec<String> {
    if voters.iter().all(|voter| voter.zone.is_none()) {
        return Vec::new();
    }
    voters.iter().filter(|voter| voter.zone.is_none()).map(|voter| voter.host.into()).collect()
}

fn critical_zones(domains: &FailureDomains<'_>, voters: usize, taking_part: usize) -> Vec<String> {
    let loses_quorum = |lost: usize| lost > 0 && taking_part - lost < majority(voters);
    domains
        .zones()
        .filter(|(_, members)| loses_quorum(members.taking_part))
        .map(|(zone, _)| zone.into())
        .collect()
}

fn crowded_zones(domains: &FailureDomains<'_>, voters: usize) -> Vec<(String, usize)> {
    let is_crowded = |in_zone: usize| {
        let loses_quorum = voters - in_zone < majority(voters);
        // One manager, or two in two zones, cannot be spread any better.
        let can_spread = voters > 2 || (voters == 2 && in_zone == 2);
        loses_quorum && can_spread
    };
    domains
        .zones()
        .filter(|(_, members)| is_crowded(members.voters()))
        .map(|(zone, members)| (zone.into(), members.voters()))
        .collect()
}

impl<'a> FailureDomains<'a> {
    /// Only the zones, without the hosts that have no zone.
    fn zones(&self) -> impl Iterator<Item = (&'a str, &domains::DomainMembers<'a>)> {
        self.iter().filter_map(|(domain, members)| match domain {
            FailureDomain::Zone(zone) => Some((*zone, members)),
            FailureDomain::Alone(_) => None,
        })
    }
}
