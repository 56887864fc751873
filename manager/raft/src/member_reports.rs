//! Remembers what the other members have acknowledged to this one, and compares such a report with a member's own log.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::log::Acknowledged;
use crate::types::{LogId, Vote, next_index};

/// Maximum number of members that are remembered. A group has far fewer.
const MAX_MEMBERS: usize = 64;

/// One member's report about the log of another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberReport {
    /// The other member's latest vote, and the last entry that it acknowledged to the leader it voted for.
    #[serde(default)]
    acknowledged: Acknowledged,
    /// The last entry that the reporting member knows to be committed.
    #[serde(default)]
    pub committed: Option<LogId>,
    /// The reporting member leads with a majority, and the other one is not a member anymore.
    #[serde(default)]
    removed: bool,
}

impl MemberReport {
    pub fn last_acknowledged(&self) -> Option<LogId> {
        self.acknowledged.last
    }

    /// Called on the member that the report is about. Returns why its own log is outdated, or `None` if it has everything reported.
    pub fn missing_from(&self, own: &Acknowledged) -> Option<String> {
        if self.removed {
            return Some("this Raft member was replaced by a later one".to_owned());
        }
        let reported_vote = self.acknowledged.vote?;
        let has_same_leader = own.vote.is_some_and(|vote| vote.leader_id == reported_vote.leader_id);
        if has_same_leader {
            let last = self.acknowledged.last?;
            let is_entry_lost = next_index(&own.last) <= last.index;
            return is_entry_lost.then(|| format!("it has acknowledged entry {}", last.index));
        }
        // Entries are not compared here, because a later leader may have removed those that were not committed.
        let has_later_vote = own.vote.is_some_and(|vote| can_come_after(vote, reported_vote));
        if has_later_vote {
            return None;
        }
        Some(format!("it has voted in term {}", reported_vote.leader_id.term))
    }
}

/// True if a member can have the vote `later` after `earlier`. Within one term it votes only once, but it follows the winner of the
/// election (a `committed` vote) even if it has voted for another candidate.
fn can_come_after(later: Vote, earlier: Vote) -> bool {
    (later.leader_id.term, later.committed) > (earlier.leader_id.term, earlier.committed)
}

/// Cheap to clone; all clones share the memory.
#[derive(Clone, Default)]
pub struct MemberReports(Arc<Mutex<BTreeMap<u64, Acknowledged>>>);

impl MemberReports {
    /// Notes that the member has given this vote, and has the log of its leader up to `last` on disk.
    pub fn note(&self, member: u64, vote: Vote, last: Option<LogId>) {
        let mut members = self.0.lock();
        // Most of these members are gone. Current ones are noted again with their next response.
        if members.len() >= MAX_MEMBERS && !members.contains_key(&member) {
            members.clear();
        }
        let known = members.entry(member).or_default();
        let known_leader = known.vote.map(|vote| vote.leader_id);
        if known_leader == Some(vote.leader_id) {
            known.last = known.last.max(last);
        } else if known.vote.is_none_or(|known_vote| can_come_after(vote, known_vote)) {
            *known = Acknowledged { vote: Some(vote), last };
        }
    }

    pub fn report(&self, member: u64, committed: Option<LogId>, removed: bool) -> MemberReport {
        let acknowledged = self.0.lock().get(&member).copied().unwrap_or_default();
        MemberReport { acknowledged, committed, removed }
    }
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId;

    use super::*;
    use crate::types::Types;

    fn id(term: u64, index: u64) -> Option<LogId> {
        Some(LogId::new(openraft::alias::LeaderIdOf::<Types>::new(term, 1).to_committed(), index))
    }

    fn own(vote: Vote, last: Option<LogId>) -> Acknowledged {
        Acknowledged { vote: Some(vote), last }
    }

    #[test]
    fn member_restored_from_a_disk_snapshot_learns_what_it_has_lost() {
        let reports = MemberReports::default();
        let missing = |own: &Acknowledged| reports.report(2, None, false).missing_from(own);
        assert_eq!(missing(&Acknowledged::default()), None, "nothing is known of this member");
        reports.note(2, Vote::new_committed(5, 1), id(5, 40));
        reports.note(2, Vote::new_committed(5, 1), id(4, 39));
        assert_eq!(missing(&own(Vote::new_committed(5, 1), id(5, 40))), None);
        assert_eq!(missing(&own(Vote::new(5, 1), id(5, 41))), None);
        assert!(missing(&own(Vote::new_committed(5, 1), id(5, 39))).unwrap().contains("entry 40"));
        assert!(missing(&own(Vote::new_committed(4, 3), id(4, 90))).unwrap().contains("term 5"));
        assert!(missing(&own(Vote::new(5, 3), id(5, 90))).unwrap().contains("term 5"), "it voted twice");
        assert!(missing(&Acknowledged::default()).is_some());
        // A later leader may have removed entry 40.
        assert_eq!(missing(&own(Vote::new(6, 3), id(4, 39))), None);
        reports.note(2, Vote::new(7, 3), None);
        reports.note(2, Vote::new_committed(5, 1), id(5, 41));
        assert!(missing(&own(Vote::new(6, 3), id(4, 39))).unwrap().contains("term 7"));
        assert!(reports.report(2, None, true).missing_from(&own(Vote::new(9, 1), id(9, 90))).is_some());
    }

    #[test]
    fn candidate_that_follows_the_winner_has_lost_nothing() {
        let reports = MemberReports::default();
        let missing = |own: &Acknowledged| reports.report(2, None, false).missing_from(own);
        reports.note(2, Vote::new(5, 2), None);
        assert_eq!(missing(&own(Vote::new_committed(5, 1), id(5, 40))), None);
        reports.note(2, Vote::new_committed(5, 1), id(5, 40));
        // The loser's request for votes may arrive late.
        reports.note(2, Vote::new(5, 2), None);
        assert!(missing(&own(Vote::new(5, 2), id(4, 39))).unwrap().contains("term 5"));
        assert!(missing(&own(Vote::new_committed(5, 1), id(5, 39))).unwrap().contains("entry 40"));
    }

    #[test]
    fn number_of_remembered_members_is_bounded() {
        let reports = MemberReports::default();
        (0..1_000).for_each(|member| reports.note(member, Vote::new(1, 1), None));
        assert!(reports.0.lock().len() <= MAX_MEMBERS);
    }
}
