//! Derives a node's status and its best successor from openraft's metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::{Instant, RaftMetrics, ServerState};

use super::openraft_errors::fatal_reason;
use crate::api::{Member, Role, Status};
use crate::timing::Timing;
use crate::types::{LogId, Types, next_index};
use crate::voters::VoterSets;

/// The last applied index and the last entry of the log.
pub struct Progress {
    pub applied: u64,
    pub last: Option<LogId>,
}

pub fn status(metrics: &RaftMetrics<Types>, progress: Progress, timing: &Timing) -> Status {
    let membership = &metrics.membership_config;
    let voter_ids: BTreeSet<u64> = membership.voter_ids().collect();
    let nodes = membership.nodes().map(|(id, member)| (*id, member.clone()));
    let (voters, learners): (BTreeMap<u64, Member>, BTreeMap<u64, Member>) =
        nodes.partition(|(id, _)| voter_ids.contains(id));
    Status {
        id: metrics.id,
        term: metrics.current_term,
        leader: leader(metrics),
        role: role(metrics),
        applied: progress.applied,
        last_index: progress.last.map_or(0, |id| id.index),
        last_term: progress.last.map_or(0, |id| id.committed_leader_id().term),
        voters,
        voter_sets: VoterSets(membership.get_joint_config().clone()),
        learners,
        heard: heard(metrics, timing.election_max()),
        just_heard: just_heard(metrics, timing),
        stopped: metrics.running_state.as_ref().err().map(fatal_reason),
    }
}

pub fn leader(metrics: &RaftMetrics<Types>) -> Option<(u64, Member)> {
    let id = metrics.current_leader?;
    Some((id, metrics.membership_config.get_node(&id)?.clone()))
}

pub fn role(metrics: &RaftMetrics<Types>) -> Role {
    if metrics.running_state.is_err() {
        return Role::Stopped;
    }
    match metrics.state {
        ServerState::Leader => Role::Leader,
        ServerState::Candidate => Role::Candidate,
        ServerState::Follower => Role::Follower,
        ServerState::Learner => Role::Learner,
        ServerState::Shutdown => Role::Stopped,
    }
}

/// Whether this manager leads, and no majority has responded within the election timeout.
pub fn has_lost_majority(metrics: &RaftMetrics<Types>, timing: &Timing) -> bool {
    let is_late = metrics.last_quorum_acked.is_some_and(|at| at.elapsed() > timing.election_max());
    is_late && metrics.membership_config.voter_ids().any(|id| id != metrics.id)
}

fn heard(metrics: &RaftMetrics<Types>, within: Duration) -> BTreeSet<u64> {
    let (Role::Leader, Some(acknowledged)) = (role(metrics), &metrics.heartbeat) else {
        return BTreeSet::new();
    };
    let recent = acknowledged.iter().filter(|(_, at)| at.is_some_and(|at| at.elapsed() <= within));
    recent.map(|(id, _)| *id).chain([metrics.id]).collect()
}

fn just_heard(metrics: &RaftMetrics<Types>, timing: &Timing) -> BTreeSet<u64> {
    let few_heartbeats = timing.plus_round_trips(Duration::from_millis(timing.heartbeat_ms * 4), 2);
    heard(metrics, few_heartbeats.min(timing.election_max()))
}

/// Chooses the voter that takes over from a leader that stops: the reachable voter with the longest log. That voter can
/// lead at once, without waiting for entries. Among equals it is the next lower ID, in a ring, so that two voters with full disks
/// do not just hand over to each other.
pub fn choose_successor(metrics: &RaftMetrics<Types>, timing: &Timing) -> Option<u64> {
    let matched = metrics.replication.as_ref()?;
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let heard = heard(metrics, timing.election_max());
    let candidates = heard.iter().filter(|id| **id != metrics.id && voters.contains(id));
    let just_heard = just_heard(metrics, timing);
    candidates
        .max_by_key(|id| {
            (just_heard.contains(id), next_index(&matched.get(id).copied().flatten()), **id < metrics.id)
        })
        .copied()
}
