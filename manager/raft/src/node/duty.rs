//! Decides when a leader sends heartbeats and when a follower starts an election.
//!
//! These decisions affect only availability. Raft is safe whenever an election starts.

use std::time::Duration;

use openraft::ServerState;
use openraft::metrics::RaftServerMetrics;

use crate::timing::Timing;
use crate::types::Types;

/// After this many elections without a winner, the pause between them stops doubling.
const MAX_DOUBLINGS: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// This manager is the leader and has followers or learners.
    SendHeartbeat,
    /// This leader has lost its majority. It is silent, so that managers that still hear it can elect another.
    PauseHeartbeats,
    /// This manager leads and there are no others, or it has no vote.
    Nothing,
    /// No election is due for this long.
    Wait(Duration),
    /// The leader is silent. Find out whether it is gone, for at most this long.
    ProbeLeader(Duration),
    /// Ask for pre-votes.
    Campaign,
}

#[derive(Debug, Clone, Copy)]
pub struct Signs {
    /// The time since a leader last heard from a majority, or a follower from its leader.
    pub silence: Duration,
    /// The time since the silent leader was found to refuse calls.
    pub leader_gone_for: Option<Duration>,
    /// The rest of the pause after this manager's last campaign or vote.
    pub pause_left: Duration,
}

pub fn next_duty(server: &RaftServerMetrics<Types>, signs: Signs, timing: &Timing) -> Duty {
    // A voter whose removal is not committed may be the only one that can win.
    let memberships = [&server.membership_config, &server.committed_membership_config];
    let is_voter = memberships.iter().any(|members| members.voter_ids().any(|id| id == server.id));
    if server.state == ServerState::Leader {
        leader_duty(server, signs.silence, timing)
    } else if is_voter {
        follower_duty(server, signs, timing)
    } else {
        Duty::Nothing
    }
}

/// The pause after a campaign or a vote. It grows while elections fail, because a slow disk or a link that has not been
/// measured yet may need more time.
pub fn election_pause(timing: &Timing, failed_elections: u32, random: u64) -> Duration {
    let spread = timing.election_max_ms.saturating_sub(timing.election_min_ms).max(1);
    let pause = Duration::from_millis(timing.election_min_ms + random % spread);
    let doubled = pause * (1 << failed_elections.min(MAX_DOUBLINGS));
    doubled.min(pause + timing.leader_patience())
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
/// sending. A pause is long enough for any follower to win an election.
fn is_pause_due(majority_silence: Duration, timing: &Timing) -> bool {
    let period = timing.longest_election().as_millis();
    let overdue = majority_silence.checked_sub(timing.leader_patience());
    overdue.is_some_and(|overdue| overdue.as_millis() % (2 * period) < period)
}

fn follower_duty(server: &RaftServerMetrics<Types>, signs: Signs, timing: &Timing) -> Duty {
    let campaign_in = |time: Duration| if time.is_zero() { Duty::Campaign } else { Duty::Wait(time) };
    if server.current_leader.is_none() {
        return campaign_in(signs.pause_left);
    }
    if signs.silence < timing.heartbeat_overdue() {
        return Duty::Wait(timing.heartbeat_overdue() - signs.silence);
    }
    let own_turn = own_turn(server, timing);
    if let Some(gone_for) = signs.leader_gone_for {
        return campaign_in(own_turn.saturating_sub(gone_for).max(signs.pause_left));
    }
    match (timing.leader_patience() + own_turn).saturating_sub(signs.silence) {
        Duration::ZERO => campaign_in(signs.pause_left),
        patience => Duty::ProbeLeader(patience),
    }
}

/// Followers take turns by ID, or they would split the vote. Even the first waits for one turn, because the others may have
/// heard the leader a little later.
fn own_turn(server: &RaftServerMetrics<Types>, timing: &Timing) -> Duration {
    let followers = server.membership_config.voter_ids().filter(|id| Some(*id) != server.current_leader);
    followers.filter(|id| *id < server.id).map(|_| timing.turn()).sum::<Duration>() + timing.turn()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use openraft::Membership;

    use super::*;
    use crate::api::Member;
    use crate::types::{StoredMembership, Vote};

    const TIMING: Timing = Timing { election_min_ms: 200, election_max_ms: 400, ..Timing::DEFAULT };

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
            last_leader_contact: None,
            membership_config: membership.clone(),
            committed_membership_config: membership,
        }
    }

    fn silent_for(silence: u64) -> Signs {
        Signs { silence: ms(silence), leader_gone_for: None, pause_left: Duration::ZERO }
    }

    #[test]
    fn silent_leader_is_probed_for_two_seconds_before_an_election() {
        let duty = |silence| next_duty(&server(2, 3, 3), silent_for(silence), &TIMING);
        assert_eq!([duty(0), duty(149)], [Duty::Wait(ms(150)), Duty::Wait(ms(1))]);
        assert_eq!([duty(150), duty(2_049)], [Duty::ProbeLeader(ms(1_900)), Duty::ProbeLeader(ms(1))]);
        assert_eq!(duty(2_050), Duty::Campaign);
    }

    #[test]
    fn gone_or_unknown_leader_is_not_waited_for() {
        let follower = server(2, 3, 3);
        let gone_for = |time| Signs { leader_gone_for: Some(ms(time)), ..silent_for(150 + time) };
        let duties = [0, 50].map(|time| next_duty(&follower, gone_for(time), &TIMING));
        assert_eq!(duties, [Duty::Wait(ms(50)), Duty::Campaign]);
        let leaderless = RaftServerMetrics { current_leader: None, ..follower };
        assert_eq!(next_duty(&leaderless, silent_for(0), &TIMING), Duty::Campaign);
    }

    #[test]
    fn followers_of_a_silent_leader_take_turns() {
        let duties = [2, 3, 5].map(|id| next_duty(&server(id, 5, 5), silent_for(2_050), &TIMING));
        assert_eq!(duties, [Duty::Campaign, Duty::ProbeLeader(ms(50)), Duty::ProbeLeader(ms(150))]);
    }

    #[test]
    fn campaign_is_not_repeated_before_its_pause_ends() {
        let silent = Signs { pause_left: ms(300), ..silent_for(9_000) };
        for signs in [silent, Signs { leader_gone_for: Some(ms(8_000)), ..silent }] {
            assert_eq!(next_duty(&server(2, 3, 3), signs, &TIMING), Duty::Wait(ms(300)));
        }
    }

    #[test]
    fn pause_doubles_while_elections_fail() {
        let pauses = [0, 1, 3, 50].map(|failed| election_pause(&TIMING, failed, 1_050));
        assert_eq!(pauses, [250, 500, 2_000, 2_000].map(ms));
    }

    #[test]
    fn learner_never_campaigns() {
        assert_eq!(next_duty(&server(4, 3, 4), silent_for(9_000), &TIMING), Duty::Nothing);
    }

    #[test]
    fn leader_without_a_majority_pauses_only_after_two_seconds() {
        let duty = |silence| next_duty(&server(1, 3, 3), silent_for(silence), &TIMING);
        assert_eq!([0, 1_999, 4_800, 7_599].map(duty), [Duty::SendHeartbeat; 4]);
        assert_eq!([2_000, 4_799, 7_600].map(duty), [Duty::PauseHeartbeats; 3]);
    }

    #[test]
    fn only_voter_sends_heartbeats_only_to_learners() {
        let duty = |members| next_duty(&server(1, 1, members), silent_for(2_000), &TIMING);
        assert_eq!([duty(1), duty(2)], [Duty::Nothing, Duty::SendHeartbeat]);
    }
}
