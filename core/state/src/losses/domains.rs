//! Groups managers, and workers that could become managers, by failure domain: their zone, or else the host itself.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Iter;
use alloc::vec::Vec;
use core::cmp::Ordering;
use swarm_model::{Node, NodeState, Role, compare_texts};

/// The node label that names a node's zone. The hosts of a zone may fail together.
pub const ZONE_LABEL: &str = "zone";

/// Whether a manager can be reached now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    Answers,
    /// It responds but accepts no changes, because its disk is full.
    DiskFull,
    /// It responds but stores no changes, because its disk does not respond.
    DiskHangs,
    /// It responds but neither votes nor stores changes, because its files were restored from a snapshot.
    Outdated,
    NoAnswer,
    /// It responds to other managers, but not to the leader.
    CutOff,
    /// It runs, but the round trip is too long for it to respond in time.
    TooFar,
    /// It contacts the other managers but does not respond at its address. If it is the leader, it still takes part in decisions.
    WrongAddress {
        leads: bool,
    },
}

impl Presence {
    /// True if its vote counts for a decision.
    pub fn takes_part(self) -> bool {
        matches!(self, Self::Answers | Self::WrongAddress { leads: true })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParticipantKind {
    Voter {
        presence: Presence,
    },
    /// A worker that can be promoted.
    Candidate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Participant<'a> {
    /// The host name. For a candidate whose host name is not unique, the node's id.
    pub host: &'a str,
    pub zone: Option<&'a str>,
    pub kind: ParticipantKind,
}

impl Participant<'_> {
    pub fn votes(&self) -> bool {
        matches!(self.kind, ParticipantKind::Voter { .. })
    }
}

/// `None` for nodes that neither vote nor can be promoted: they are down, just joining, or too old. `has_unique_name` is false
/// if another node has the same host name, even one that has left.
pub fn participant<'a>(
    node: &'a Node,
    level: u32,
    has_unique_name: bool,
    presence: &impl Fn(u64) -> Presence,
) -> Option<Participant<'a>> {
    let can_be_promoted = node.status.state == NodeState::Ready && node.features >= level;
    let kind = match &node.manager {
        Some(manager) if node.votes() => ParticipantKind::Voter { presence: presence(manager.raft_id) },
        None if node.role == Role::Worker && can_be_promoted => ParticipantKind::Candidate,
        _ => return None,
    };
    let zone = node.labels.get(ZONE_LABEL).filter(|zone| !zone.is_empty());
    // The advice names a candidate in `swarmctl node promote`, where a shared host name would be ambiguous.
    let needs_id = kind == ParticipantKind::Candidate && !has_unique_name;
    let host = if needs_id { node.id.as_str() } else { node.hostname.as_str() };
    Some(Participant { host, zone: zone.map(|zone| zone.as_str()), kind })
}

/// Compares host names so that n2 comes before n10.
pub fn compare_hosts(name: &str, other: &str) -> Ordering {
    (name.len(), name).cmp(&(other.len(), other))
}

/// Hosts that may fail together. `Berlin` and `berlin` are one zone.
#[derive(Debug, Clone, Copy)]
pub enum FailureDomain<'a> {
    Zone(&'a str),
    /// A host without a zone.
    Alone(&'a str),
}

impl Ord for FailureDomain<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Zone(name), Self::Zone(other)) => compare_texts(name, other),
            (Self::Zone(_), Self::Alone(_)) => Ordering::Less,
            (Self::Alone(_), Self::Zone(_)) => Ordering::Greater,
            (Self::Alone(name), Self::Alone(other)) => name.cmp(other),
        }
    }
}

impl PartialOrd for FailureDomain<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for FailureDomain<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for FailureDomain<'_> {}

impl<'a> FailureDomain<'a> {
    pub fn name(self) -> &'a str {
        match self {
            Self::Zone(name) | Self::Alone(name) => name,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DomainMembers<'a> {
    pub managers: Vec<&'a str>,
    /// How many of the managers can take part in a decision.
    pub taking_part: usize,
    pub candidates: Vec<&'a str>,
}

impl DomainMembers<'_> {
    pub fn voters(&self) -> usize {
        self.managers.len()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailureDomains<'a>(BTreeMap<FailureDomain<'a>, DomainMembers<'a>>);

impl<'a> FailureDomains<'a> {
    /// If managers have zones, candidates without one are left out: nobody knows whether their promotion would help.
    pub fn of(participants: &[Participant<'a>]) -> Self {
        let has_zones =
            participants.iter().any(|participant| participant.votes() && participant.zone.is_some());
        let mut domains = Self::default();
        for participant in participants {
            let domain = match participant.zone {
                Some(zone) if has_zones => FailureDomain::Zone(zone),
                None if has_zones && !participant.votes() => continue,
                Some(_) | None => FailureDomain::Alone(participant.host),
            };
            let members = domains.0.entry(domain).or_default();
            match participant.kind {
                ParticipantKind::Voter { presence } => {
                    members.managers.push(participant.host);
                    members.taking_part += usize::from(presence.takes_part());
                }
                ParticipantKind::Candidate => members.candidates.push(participant.host),
            }
        }
        domains
    }

    pub fn iter(&self) -> Iter<'_, FailureDomain<'a>, DomainMembers<'a>> {
        self.0.iter()
    }
}
