//! Decides when a leader sends heartbeats and when a follower may start an election.
//!
//! These decisions affect only availability. Raft is safe whenever an election starts.

use std::time::Duration;

use openraft::ServerState;
use openraft::metrics::RaftServerMetrics;

use crate::config::Timing;
use crate::types::Types;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// This manager is the leader and has followers or learners.
    SendHeartbeat,
    /// This leader has lost its majority. It is silent, so that managers that still hear it can elect another.
    PauseHeartbeats,
    /// This manager leads, and there are no others.
    Nothing,
    /// The leader was heard recently, so no election can be due for this long.
    Wait(Duration),
    /// The leader is silent. Find out whether it is gone, for at most this long.
    ProbeLeader(Duration),
    /// An election may be due.
    Tick,
}

/// This manager's last contact with the leader and with a majority.
#[derive(Debug, Clone, Copy)]
pub struct Signs {
    /// On a leader: the time since a majority last responded.
    pub majority_silence: Duration,
    /// The time since the last heartbeat of a leader. `None` if there was none since the start.
    pub leader_silence: Option<Duration>,
    /// Whether the leader has refused calls since that heartbeat.
    pub is_leader_gone: bool,
}

pub fn next_duty(server: &RaftServerMetrics<Types>, signs: Signs, timing: &Timing) -> Duty {
    if server.state == ServerState::Leader {
        leader_duty(server, signs.majority_silence, timing)
    } else {
        follower_duty(server, signs, timing)
    }
}

fn leader_duty(server: &RaftServerMetrics<Types>, majority_silence: Duration, timing: &Timing) -> Duty {
    let members = &server.membership_config;
    if members.nodes().all(|(id, _)| *id == server.id) {
        return Duty::Nothing;
    }
    let needs_others = members.voter_ids().any(|id| id != server.id);
    if needs_others && is_pause_due(majority_silence, timing) {
        Duty::PauseHeartbeats
    } else {
        Duty::SendHeartbeat
    }
}

/// A leader without a majority keeps sending for as long as its followers wait for it. Then it alternates between pausing and
/// sending. A pause is long enough for any follower to start an election.
fn is_pause_due(majority_silence: Duration, timing: &Timing) -> bool {
    let election_max = Duration::from_millis(timing.election_max_ms);
    let patience = Timing::LEADER_SILENCE.max(election_max);
    let period = (patience + election_max).as_millis();
    majority_silence.checked_sub(patience).is_some_and(|overdue| overdue.as_millis() % (2 * period) < period)
}

fn follower_duty(server: &RaftServerMetrics<Types>, signs: Signs, timing: &Timing) -> Duty {
    let Some(silence) = signs.leader_silence else { return Duty::Tick };
    // No election begins before `election_min_ms` have passed without a heartbeat. The wait ends after three quarters of that
    // time, because openraft's first tick comes up to a fifth of a heartbeat interval late.
    let wait = Duration::from_millis(timing.election_min_ms * 3 / 4).saturating_sub(silence);
    let patience = (Timing::LEADER_SILENCE + stagger(server, timing)).saturating_sub(silence);
    if !wait.is_zero() {
        Duty::Wait(wait)
    } else if patience.is_zero() || signs.is_leader_gone || server.current_leader.is_none() {
        Duty::Tick
    } else {
        Duty::ProbeLeader(patience)
    }
}

/// After a long silence, openraft's random timeouts have all expired. Followers take turns by ID, or they would split the vote.
fn stagger(server: &RaftServerMetrics<Types>, timing: &Timing) -> Duration {
    let followers = || server.membership_config.voter_ids().filter(|id| Some(*id) != server.current_leader);
    let (earlier, all) = (followers().filter(|id| *id < server.id).count(), followers().count());
    Duration::from_millis(timing.election_min_ms * earlier as u64 / all.max(1) as u64)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use openraft::Membership;

    use super::*;
    use crate::api::Member;
    use crate::types::{StoredMembership, Vote};

    const TIMING: Timing =
        Timing { heartbeat_ms: 100, election_min_ms: 200, election_max_ms: 400, request_ms: 4_000 };

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Manager `id` in a group that manager 1 leads. The first `voters` of its members vote.
    fn server(id: u64, voters: u64, members: u64) -> RaftServerMetrics<Types> {
        let members: BTreeMap<u64, Member> = (1..=members).map(|id| (id, Member::default())).collect();
        let voters: BTreeSet<u64> = (1..=voters).collect();
        let membership =
            Arc::new(StoredMembership::new(None, Membership::new(vec![voters], members).unwrap()));
        RaftServerMetrics {
            id,
            vote: Vote::new_committed(1, 1),
            state: if id == 1 { ServerState::Leader } else { ServerState::Follower },
            current_leader: Some(1),
            membership_config: membership.clone(),
            committed_membership_config: membership,
        }
    }

    fn silent_for(silence: u64) -> Signs {
        Signs { majority_silence: ms(silence), leader_silence: Some(ms(silence)), is_leader_gone: false }
    }

    #[test]
    fn silent_leader_is_probed_for_two_seconds_before_an_election() {
        let duty = |silence| next_duty(&server(2, 3, 3), silent_for(silence), &TIMING);
        assert_eq!([duty(0), duty(149)], [Duty::Wait(ms(150)), Duty::Wait(ms(1))]);
        assert_eq!([duty(150), duty(1_999)], [Duty::ProbeLeader(ms(1_850)), Duty::ProbeLeader(ms(1))]);
        assert_eq!(duty(2_000), Duty::Tick);
    }

    #[test]
    fn gone_or_unknown_leader_is_not_waited_for() {
        let follower = server(2, 3, 3);
        let gone = Signs { is_leader_gone: true, ..silent_for(150) };
        assert_eq!(next_duty(&follower, gone, &TIMING), Duty::Tick);
        let never_heard = Signs { leader_silence: None, ..silent_for(0) };
        assert_eq!(next_duty(&follower, never_heard, &TIMING), Duty::Tick);
        let leaderless = RaftServerMetrics { current_leader: None, ..follower };
        assert_eq!(next_duty(&leaderless, silent_for(150), &TIMING), Duty::Tick);
    }

    #[test]
    fn followers_of_a_silent_leader_take_turns() {
        let duties = [2, 3, 5].map(|id| next_duty(&server(id, 5, 5), silent_for(2_000), &TIMING));
        assert_eq!(duties, [Duty::Tick, Duty::ProbeLeader(ms(50)), Duty::ProbeLeader(ms(150))]);
    }

    #[test]
    fn leader_without_a_majority_pauses_only_after_two_seconds() {
        let duty = |silence| next_duty(&server(1, 3, 3), silent_for(silence), &TIMING);
        assert_eq!([0, 1_999, 4_400, 6_799].map(duty), [Duty::SendHeartbeat; 4]);
        assert_eq!([2_000, 4_399, 6_800].map(duty), [Duty::PauseHeartbeats; 3]);
    }

    #[test]
    fn only_voter_sends_heartbeats_only_to_learners() {
        let duty = |members| next_duty(&server(1, 1, members), silent_for(2_000), &TIMING);
        assert_eq!([duty(1), duty(2)], [Duty::Nothing, Duty::SendHeartbeat]);
    }
}
