//! Reads from the list of problems which subjects of alarms are present, and which are over.

use crate::cluster::{MISSING, SERVICE_UNPLACED, VOLUME_HIDDEN};
use crate::logins::LOGIN_REJECTED;
use crate::receivers::WEBHOOK_FAILS;
use crate::sites::{SiteHealth, SiteState, is_about_service};
use crate::{ClusterFinding, Finding, PASSING_MS, Severity};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Alarm, AlarmRecord, AlarmSubject, AlarmTopic, NodeId, ReleaseKey};

/// A manager that has just started, and a node that has just returned, need this long to find their problems again.
const SETTLE_MS: u64 = 90_000;
/// The first list of a manager lacks the findings that have to last.
const FIRST_LIST_MS: u64 = PASSING_MS + 5_000;
/// A problem of more nodes has alarms for the first ones only.
const MAX_NODES_OF_FINDING: usize = 8;
/// Only one manager knows of a rejected login, and a webhook cannot hear that it is dead.
const UNREPORTED: [&str; 2] = [LOGIN_REJECTED, WEBHOOK_FAILS];

#[derive(Debug, Clone)]
pub struct AlarmFacts<'a> {
    pub now_ms: u64,
    /// Since this manager's start, by a clock that never jumps.
    pub uptime_ms: u64,
    /// The list of problems, without its headlines.
    pub findings: &'a [ClusterFinding],
    pub sites: &'a [SiteHealth],
    pub record: &'a AlarmRecord,
    pub planned: PlannedWork,
    /// Of the nodes that have open alarms: for how long each has been ready, or else 0. Those that were removed are missing.
    pub ready_ms: BTreeMap<NodeId, u64>,
    /// Of the services that have open alarms: those that were removed or scaled to zero.
    pub stopped_services: BTreeSet<String>,
    pub failed_releases: Vec<FailedRelease>,
}

/// What an operator has started, and expects.
#[derive(Debug, Clone, Default)]
pub struct PlannedWork {
    pub rebooting: BTreeSet<NodeId>,
    /// The services that may be down, with their sites.
    pub interrupted: BTreeSet<String>,
    /// The services that may lack some tasks.
    pub changing: BTreeSet<String>,
}

#[derive(Debug, Clone)]
pub struct FailedRelease {
    pub key: ReleaseKey,
    pub user: String,
    pub error: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    Present,
    Absent,
    /// The thing that had the problem is gone.
    Removed,
    /// The time counts neither for an alarm nor for an all-clear.
    Unknown,
}

impl PlannedWork {
    fn explains(&self, subject: &AlarmSubject) -> bool {
        let has_reboot = !self.rebooting.is_empty();
        match &subject.topic {
            AlarmTopic::Site(_) => false,
            AlarmTopic::Service(name) => {
                let may_be_at_risk = has_reboot || self.changing.contains(name);
                self.interrupted.contains(name) || (may_be_at_risk && !subject.is_broken)
            }
            AlarmTopic::Node(node) => self.rebooting.contains(node),
            AlarmTopic::Other { .. } => has_reboot,
        }
    }
}

impl AlarmFacts<'_> {
    /// True if nothing is broken, apart from what planned work explains.
    pub fn may_ping(&self) -> bool {
        let is_broken = |subject: AlarmSubject| subject.is_broken && !self.planned.explains(&subject);
        let is_doubtful = |site: &SiteHealth| {
            matches!(site.state, SiteState::Down | SiteState::Unknown) && !self.is_interrupted(site)
        };
        self.uptime_ms >= FIRST_LIST_MS
            && !self.findings.iter().flat_map(subjects_of).any(is_broken)
            && !self.sites.iter().any(is_doubtful)
    }

    /// Each with the time for which it was there before the list had it.
    pub(super) fn present_subjects(&self) -> BTreeMap<AlarmSubject, u64> {
        let down = self.down_sites().filter(|site| !self.is_interrupted(site));
        let mut present: BTreeMap<AlarmSubject, u64> = down.map(|site| (site_subject(site), 0)).collect();
        for merged in
            self.findings.iter().filter(|merged| !UNREPORTED.contains(&merged.finding.code.as_str()))
        {
            let age_ms = self.now_ms.saturating_sub(merged.finding.since_ms).min(PASSING_MS);
            let counts = |subject: &AlarmSubject| {
                !self.planned.explains(subject) && !self.follows_from_alarm(subject, &merged.finding)
            };
            present.extend(subjects_of(merged).filter(counts).map(|subject| (subject, age_ms)));
        }
        present
    }

    /// Also those that do not count at the moment.
    pub(super) fn listed_subjects(&self) -> BTreeSet<AlarmSubject> {
        self.findings.iter().flat_map(subjects_of).chain(self.down_sites().map(site_subject)).collect()
    }

    /// For a subject that the list does not have. `alarm`: the open one about it.
    pub(super) fn absence(&self, subject: &AlarmSubject, alarm: Option<&Alarm>) -> Presence {
        let Some(alarm) = alarm else { return Presence::Absent };
        let sites: Vec<&SiteHealth> = self.sites_of(&subject.topic).collect();
        let has_settled = self.uptime_ms >= SETTLE_MS && !self.planned.explains(subject);
        let is_over = match &subject.topic {
            AlarmTopic::Site(_) if sites.iter().all(|site| site.state == SiteState::Stopped) => {
                return Presence::Removed;
            }
            AlarmTopic::Service(name) if self.stopped_services.contains(name) => return Presence::Removed,
            AlarmTopic::Site(_) => works(&sites, alarm.needs_request),
            AlarmTopic::Service(_) => has_settled && works(&sites, alarm.needs_request),
            AlarmTopic::Other { node: None, .. } => has_settled,
            AlarmTopic::Node(node) | AlarmTopic::Other { node: Some(node), .. } => {
                let Some(&ready_ms) = self.ready_ms.get(node) else { return Presence::Removed };
                let needed_ms = if matches!(subject.topic, AlarmTopic::Node(_)) { 1 } else { SETTLE_MS };
                has_settled && ready_ms >= needed_ms
            }
        };
        if is_over { Presence::Absent } else { Presence::Unknown }
    }

    pub(super) fn has_server_errors(&self, topic: &AlarmTopic) -> bool {
        self.sites_of(topic).any(|site| site.has_server_errors)
    }

    pub(super) fn down_sites(&self) -> impl Iterator<Item = &SiteHealth> {
        self.sites.iter().filter(|site| site.state == SiteState::Down)
    }

    pub(super) fn sites_of<'s>(&'s self, topic: &'s AlarmTopic) -> impl Iterator<Item = &'s SiteHealth> {
        self.sites.iter().filter(move |site| match topic {
            AlarmTopic::Site(route) => site.route == *route,
            AlarmTopic::Service(name) => site.service == *name,
            AlarmTopic::Node(_) | AlarmTopic::Other { .. } => false,
        })
    }

    fn is_interrupted(&self, site: &SiteHealth) -> bool {
        self.planned.interrupted.contains(&site.service)
    }

    /// True if an open alarm already says enough: the service's site is down, or a dead node leaves too little room.
    fn follows_from_alarm(&self, subject: &AlarmSubject, finding: &Finding) -> bool {
        let lacks_room = finding.code == SERVICE_UNPLACED && finding.severity == Severity::Risk;
        let is_cause = |alarm: &Alarm| match &alarm.subject.topic {
            AlarmTopic::Site(route) => self.sites_of(&subject.topic).any(|site| site.route == *route),
            AlarmTopic::Node(_) => lacks_room,
            AlarmTopic::Service(_) | AlarmTopic::Other { .. } => false,
        };
        let open = &self.record.open;
        open.iter().any(is_cause) && open.iter().all(|alarm| alarm.subject != *subject)
    }
}

/// The errors of a quiet site leave the list of problems by their age alone, so only a request that succeeds shows that it works.
fn works(sites: &[&SiteHealth], needs_request: bool) -> bool {
    let is_up = |site: &&SiteHealth| {
        matches!(site.state, SiteState::Up | SiteState::Degraded)
            && site.has_last_request_failed != Some(true)
    };
    let has_request = sites.iter().any(|site| site.has_last_request_failed.is_some());
    sites.iter().all(is_up) && (has_request || !needs_request || sites.is_empty())
}

fn site_subject(site: &SiteHealth) -> AlarmSubject {
    AlarmSubject { topic: AlarmTopic::Site(site.route.clone()), is_broken: true }
}

/// A broken finding has both subjects of each of its topics, so that an improvement to a risk is no new problem.
pub(super) fn subjects_of(merged: &ClusterFinding) -> impl Iterator<Item = AlarmSubject> + use<> {
    let severities: &[bool] =
        if merged.finding.severity == Severity::Broken { &[true, false] } else { &[false] };
    topics_of(merged).into_iter().flat_map(move |topic| {
        severities.iter().map(move |&is_broken| AlarmSubject { topic: topic.clone(), is_broken })
    })
}

fn topics_of(merged: &ClusterFinding) -> Vec<AlarmTopic> {
    let Finding { code, object, node, .. } = &merged.finding;
    let other = |node| AlarmTopic::Other { code: code.clone(), object: object.clone(), node };
    match node {
        // That one lasts until the file is changed, and must not hide the service's other problems.
        None if is_about_service(code) && code != VOLUME_HIDDEN => {
            [AlarmTopic::Service(object.clone())].into()
        }
        None => [other(None)].into(),
        Some(node) if MISSING.contains(&code.as_str()) => [AlarmTopic::Node(node.id)].into(),
        Some(_) => merged.listed_at().into_iter().take(MAX_NODES_OF_FINDING).map(Some).map(other).collect(),
    }
}
