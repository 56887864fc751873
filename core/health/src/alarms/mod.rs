//! Decides when the webhook hears of a problem and of its end, and when the outside monitor is called.
//!
//! Every manager shows the list of problems to an [`AlarmWatch`], so a new leader knows how long each has lasted. The leader compares
//! that with the replicated [`AlarmRecord`] of what has been said.

mod clear;
mod facts;
mod raise;
mod text;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use facts::Presence;
pub use facts::{AlarmFacts, FailedRelease, PlannedWork};
use swarm_model::{Alarm, AlarmRecord, AlarmSubject, AlarmTopic, Message};
pub use text::{as_delivered, test_message};

/// A problem that stays away for this long before anybody has heard of it is forgotten.
const FORGET_MS: u64 = 60_000;
/// A manager that was suspended knows nothing about the time in between.
const MAX_STEP_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub struct AlarmWatch {
    episodes: BTreeMap<AlarmSubject, Episode>,
    uptime_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct Episode {
    began_ms: u64,
    /// A sum, so that a problem which keeps coming and going is reported too.
    present_ms: u64,
    /// Since it was last present.
    absent_ms: u64,
    presence: Presence,
    is_told: bool,
}

/// What the leader has to store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlarmChange {
    pub alarms: AlarmRecord,
    pub messages: Vec<Message>,
}

impl AlarmWatch {
    pub fn observe(&mut self, facts: &AlarmFacts<'_>) {
        let step_ms = facts.uptime_ms.saturating_sub(self.uptime_ms).min(MAX_STEP_MS);
        self.uptime_ms = facts.uptime_ms;
        let present = facts.present_subjects();
        let open: BTreeMap<&AlarmSubject, &Alarm> =
            facts.record.open.iter().map(|alarm| (&alarm.subject, alarm)).collect();
        let listed = facts.listed_subjects();
        self.episodes.retain(|subject, episode| {
            open.contains_key(subject) || (!episode.is_told && episode.absent_ms < FORGET_MS)
        });
        for (subject, episode) in &mut self.episodes {
            let presence = match present.contains_key(subject) {
                true => Presence::Present,
                false if listed.contains(subject) => Presence::Unknown,
                false => facts.absence(subject, open.get(subject).copied()),
            };
            episode.advance(presence, step_ms);
            episode.is_told = open.contains_key(subject);
        }
        for (subject, age_ms) in present {
            let first = Episode::new(facts.now_ms.saturating_sub(age_ms), age_ms, Presence::Present);
            self.episodes.entry(subject).or_insert(first);
        }
        for (subject, alarm) in open {
            let first = Episode { is_told: true, ..Episode::new(alarm.began_ms, 0, Presence::Unknown) };
            self.episodes.entry(subject.clone()).or_insert(first);
        }
    }

    /// For the leader, with the facts that it has just observed. `None` if the record is up to date.
    pub fn decide(&self, facts: &AlarmFacts<'_>) -> Option<AlarmChange> {
        let mut alarms = facts.record.clone();
        let is_new = |release: &&FailedRelease| !alarms.failed_releases.contains(&release.key);
        let failed = facts.failed_releases.iter().filter(is_new);
        let mut messages: Vec<Message> = failed.map(|release| text::release_failed(facts, release)).collect();
        alarms.failed_releases = BTreeSet::from_iter(facts.failed_releases.iter().map(|one| one.key.clone()));
        messages.extend(self.clear(facts, &mut alarms));
        messages.extend(self.raise(facts, &mut alarms));
        for alarm in &mut alarms.open {
            alarm.needs_request |= facts.has_server_errors(&alarm.subject.topic);
        }
        (alarms != *facts.record).then_some(AlarmChange { alarms, messages })
    }
}

impl Episode {
    fn new(began_ms: u64, present_ms: u64, presence: Presence) -> Self {
        Self { began_ms, present_ms, absent_ms: 0, presence, is_told: false }
    }

    fn advance(&mut self, presence: Presence, step_ms: u64) {
        match presence {
            Presence::Present => {
                self.present_ms = self.present_ms.saturating_add(step_ms);
                self.absent_ms = 0;
            }
            Presence::Absent | Presence::Removed => self.absent_ms = self.absent_ms.saturating_add(step_ms),
            Presence::Unknown => {}
        }
        self.presence = presence;
    }
}

/// True if a site or a whole service is down.
fn is_outage(subject: &AlarmSubject) -> bool {
    subject.is_broken && matches!(subject.topic, AlarmTopic::Site(_) | AlarmTopic::Service(_))
}

#[cfg(test)]
mod tests;
