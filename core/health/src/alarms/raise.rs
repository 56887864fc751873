//! Raises the alarms that are due, in one message.

use super::facts::{AlarmFacts, Presence, subjects_of};
use super::{AlarmWatch, Episode, is_outage, text};
use crate::cluster::QUORUM_LOST;
use crate::sites::explanation;
use crate::{ClusterFinding, Finding};
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{Alarm, AlarmRecord, AlarmSubject, AlarmTopic, Message};

/// Longer than most restarts. With the time that a probe needs, it stays below a minute.
const OUTAGE_DELAY_MS: u64 = 40_000;
/// Longer than the reboot of most hosts.
const OTHER_DELAY_MS: u64 = 120_000;
/// A problem that has lasted this long is part of a message that is sent anyway.
const COMPANION_MS: u64 = 4_000;
/// Only an outage follows another alarm sooner.
const MESSAGE_PAUSE_MS: u64 = 60_000;
/// Beyond this number, only outages of sites are added. The record is replicated as a whole.
const MAX_OPEN: usize = 200;

impl AlarmWatch {
    pub(super) fn raise(&self, facts: &AlarmFacts<'_>, record: &mut AlarmRecord) -> Option<Message> {
        let is_paced = |alarm: &Alarm| facts.now_ms.abs_diff(alarm.told_ms) >= MESSAGE_PAUSE_MS;
        let may_tell_all = record.open.iter().all(is_paced);
        let is_due = |(subject, episode): &(&AlarmSubject, &Episode)| match is_outage(subject) {
            true => episode.present_ms >= OUTAGE_DELAY_MS,
            false => episode.present_ms >= OTHER_DELAY_MS && may_tell_all,
        };
        let mut untold = self.untold(COMPANION_MS);
        untold.retain(|(subject, _)| !is_lost_quorum(subject));
        // Sites are sorted first.
        let sites = untold.iter().filter(|(subject, _)| matches!(subject.topic, AlarmTopic::Site(_))).count();
        untold.truncate(sites + MAX_OPEN.saturating_sub(record.open.len()));
        if !untold.iter().any(is_due) {
            return None;
        }
        let alarms: Vec<Alarm> =
            untold.iter().map(|(subject, episode)| new_alarm(facts, subject, episode)).collect();
        let message = text::problem(facts, &alarms, &causes(facts, &alarms));
        record.ended.retain(|ended| alarms.iter().all(|new| new.subject != ended.subject));
        record.open.extend(alarms);
        Some(message)
    }

    /// For a manager without a leader, which posts the message itself. It says nothing else, because it may be the one that is cut off.
    pub fn lost_quorum(&self, facts: &AlarmFacts<'_>, hostname: &str) -> Option<(Vec<Alarm>, Message)> {
        let untold = self.untold(OUTAGE_DELAY_MS).into_iter().filter(|(subject, _)| is_lost_quorum(subject));
        let alarms: Vec<Alarm> =
            untold.map(|(subject, episode)| new_alarm(facts, subject, episode)).collect();
        let finding = findings_of(facts, &alarms.first()?.subject).next()?;
        let message = text::lost_quorum(facts, &alarms, finding, hostname);
        Some((alarms, message))
    }

    fn untold(&self, min_ms: u64) -> Vec<(&AlarmSubject, &Episode)> {
        let has_lasted =
            |episode: &Episode| episode.presence == Presence::Present && episode.present_ms >= min_ms;
        self.episodes.iter().filter(|(_, episode)| !episode.is_told && has_lasted(episode)).collect()
    }
}

fn is_lost_quorum(subject: &AlarmSubject) -> bool {
    matches!(&subject.topic, AlarmTopic::Other { code, .. } if code == QUORUM_LOST)
}

fn new_alarm(facts: &AlarmFacts<'_>, subject: &AlarmSubject, episode: &Episode) -> Alarm {
    let finding = findings_of(facts, subject).next();
    let summary = match &subject.topic {
        AlarmTopic::Site(_) | AlarmTopic::Service(_) => None,
        AlarmTopic::Node(_) => finding.and_then(|finding| Some(finding.node.as_ref()?.hostname.clone())),
        AlarmTopic::Other { .. } => finding.map(|finding| text::summary(&finding.what)),
    };
    let earlier = facts.record.ended.iter().rfind(|ended| ended.subject == *subject);
    Alarm {
        subject: subject.clone(),
        summary: summary.unwrap_or_else(String::new),
        began_ms: episode.began_ms,
        told_ms: facts.now_ms,
        recurrences: earlier.map_or(0, |earlier| earlier.recurrences.saturating_add(1)),
        needs_request: facts.has_server_errors(&subject.topic),
    }
}

fn findings_of<'a>(facts: &AlarmFacts<'a>, subject: &AlarmSubject) -> impl Iterator<Item = &'a Finding> {
    let has_subject = move |merged: &&ClusterFinding| subjects_of(merged).any(|own| own == *subject);
    facts.findings.iter().filter(has_subject).map(|merged| &merged.finding)
}

/// The findings that explain the sites, and then the others in the order of the list.
fn causes<'a>(facts: &AlarmFacts<'a>, alarms: &[Alarm]) -> Vec<&'a Finding> {
    let of_sites = alarms.iter().filter(|alarm| matches!(alarm.subject.topic, AlarmTopic::Site(_)));
    let sites = of_sites.flat_map(|alarm| facts.sites_of(&alarm.subject.topic));
    let explaining = sites.filter_map(|site| facts.findings.get(explanation(facts.findings, site)?));
    let is_new = |merged: &&ClusterFinding| {
        subjects_of(merged).any(|subject| alarms.iter().any(|alarm| alarm.subject == subject))
    };
    let mut causes: Vec<&Finding> = Vec::new();
    for merged in explaining.chain(facts.findings.iter().filter(is_new)) {
        if !causes.contains(&&merged.finding) {
            causes.push(&merged.finding);
        }
    }
    causes
}
