//! Ends the alarms whose problems have stayed away, in one message.

use super::facts::{AlarmFacts, Presence};
use super::text::{self, End};
use super::{AlarmWatch, Episode, is_outage};
use alloc::vec::Vec;
use swarm_model::{Alarm, AlarmRecord, Message};

/// How long a problem must stay away, by the number of times that it has come back. So one that flaps soon keeps its alarm open.
const CALM_MS: [u64; 4] = [30_000, 30_000, 5 * 60_000, 30 * 60_000];
/// A problem that comes back later than this is a new one.
const RECURRENCE_MS: u64 = 60 * 60_000;
/// How long an all-clear may wait for the other problems of the same message.
const MAX_HOLD_MS: u64 = 5 * 60_000;
const MAX_ENDED: usize = 200;

impl AlarmWatch {
    pub(super) fn clear(&self, facts: &AlarmFacts<'_>, record: &mut AlarmRecord) -> Option<Message> {
        let ends: Vec<End<'_>> =
            facts.record.open.iter().filter_map(|alarm| self.end_of(facts, alarm)).collect();
        if ends.is_empty() {
            record.ended.retain(|ended| facts.now_ms.abs_diff(ended.told_ms) < RECURRENCE_MS);
            return None;
        }
        record.open.retain(|alarm| ends.iter().all(|end| end.alarm.subject != alarm.subject));
        record.ended.extend(ends.iter().map(|end| Alarm { told_ms: facts.now_ms, ..end.alarm.clone() }));
        record.ended.drain(..record.ended.len().saturating_sub(MAX_ENDED));
        text::all_clear(facts, &ends, &record.open)
    }

    fn end_of<'a>(&self, facts: &AlarmFacts<'_>, alarm: &'a Alarm) -> Option<End<'a>> {
        let episode = self.episodes.get(&alarm.subject).filter(|episode| is_calm(alarm, episode))?;
        let is_overdue = episode.absent_ms >= calm_ms(alarm) + MAX_HOLD_MS;
        let mut siblings = facts.record.open.iter().filter(|other| other.told_ms == alarm.told_ms);
        let is_held = !is_overdue && siblings.any(|sibling| self.waits_for(alarm, sibling));
        (!is_held).then(|| End {
            alarm,
            is_removed: episode.presence == Presence::Removed,
            lasted_ms: facts.now_ms.saturating_sub(episode.absent_ms).saturating_sub(alarm.began_ms),
        })
    }

    /// The end of an outage is urgent, so it waits only for a problem that has left the list too.
    fn waits_for(&self, alarm: &Alarm, sibling: &Alarm) -> bool {
        self.episodes.get(&sibling.subject).is_some_and(|episode| {
            !is_calm(sibling, episode)
                && (episode.presence != Presence::Present || !is_outage(&alarm.subject))
        })
    }
}

fn is_calm(alarm: &Alarm, episode: &Episode) -> bool {
    matches!(episode.presence, Presence::Absent | Presence::Removed) && episode.absent_ms >= calm_ms(alarm)
}

fn calm_ms(alarm: &Alarm) -> u64 {
    let [.., longest] = CALM_MS;
    CALM_MS.get(alarm.recurrences as usize).copied().unwrap_or(longest)
}
