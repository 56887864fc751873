//! Changes the members of the group and its leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use openraft::{ChangeMembers, Instant as _, RaftMetrics, ServerState};
use tokio::time::{Instant, timeout, timeout_at};

use super::Inner;
use super::openraft_errors::{ChangeError, fatal_reason, member_error};
use super::role_changes::RoleChanges;
use crate::api::Member;
use crate::error::MemberError;
use crate::types::{StoredMembership, Types};

const CATCH_UP_CHECK: Duration = Duration::from_secs(1);
/// A new member that has not responded for this long is given up.
const MAX_SILENCE: Duration = Duration::from_secs(30);
const FINISH_RETRY: Duration = Duration::from_millis(500);

pub async fn bootstrap(node: &Inner, me: Member) -> Result<(), MemberError> {
    node.raft.initialize(BTreeMap::from([(node.id, me)])).await.map_err(|error| match error {
        RaftError::APIError(InitializeError::NotAllowed(_)) => {
            MemberError::Refused("this manager already belongs to a Raft group".to_owned())
        }
        RaftError::APIError(error) => MemberError::Refused(error.to_string()),
        RaftError::Fatal(fatal) => MemberError::Stopped(fatal_reason(&fatal)),
    })?;
    // There are no other voters to ask.
    let pre_vote = false;
    node.raft.trigger().elect(pre_vote).await.map_err(|fatal| MemberError::Stopped(fatal_reason(&fatal)))?;
    let until = Instant::now() + node.request_timeout();
    // The new leader is ready once it has applied the first entry of its own term. From then on proposals and reads
    // succeed at once.
    wait(node, until, |m| {
        m.current_leader == Some(m.id) && m.last_applied.map(|id| id.index) == m.last_log_index
    })
    .await
}

pub async fn add_learner(node: &Inner, id: u64, member: Member) -> Result<(), MemberError> {
    let known = metrics(node, |m| m.membership_config.get_node(&id).cloned());
    match known {
        Some(known) if known != member => {
            return Err(MemberError::Refused(format!(
                "Raft ID {id} already belongs to {known}; join with a new ID"
            )));
        }
        Some(_) => {}
        None => change(node, ChangeMembers::AddNodes(BTreeMap::from([(id, member)]))).await?,
    }
    wait_until_caught_up(node, id).await
}

pub async fn update(node: &Inner, id: u64, member: Member) -> Result<(), MemberError> {
    if !node.is_leader() {
        return Err(MemberError::NotLeader(current_leader(node)));
    }
    let (known, committed) = metrics(node, |m| {
        let member_of = |membership: &StoredMembership| membership.get_node(&id).cloned();
        (member_of(&m.membership_config), member_of(&m.committed_membership_config))
    });
    let Some(known) = known else {
        return Err(MemberError::Refused(format!(
            "Raft ID {id} is not a member, so it has no address to change; add it as a learner first"
        )));
    };
    if known.node != member.node {
        return Err(MemberError::Refused(format!(
            "Raft ID {id} belongs to node {}, not to {}; join with a new ID",
            known.node, member.node
        )));
    }
    // An address that is not committed yet could still be lost, so it is proposed again.
    if known == member && committed.as_ref() == Some(&member) {
        return Ok(());
    }
    change(node, ChangeMembers::SetNodes(BTreeMap::from([(id, member)]))).await
}

pub async fn promote(node: &Inner, id: u64) -> Result<(), MemberError> {
    if node.is_leader() {
        wait_until_settled(node).await?;
    }
    let (is_voter, is_member) = metrics(node, |m| {
        (m.membership_config.voter_ids().any(|v| v == id), m.membership_config.get_node(&id).is_some())
    });
    // Only the leader's membership is known to be current. On any other manager, the wait below returns `NotLeader`.
    if is_voter && node.is_leader() {
        return Ok(());
    }
    if !is_member && node.is_leader() {
        return Err(MemberError::Refused(format!("Raft ID {id} is not a member; add it as a learner first")));
    }
    wait_until_caught_up(node, id).await?;
    change(node, ChangeMembers::AddVoterIds(BTreeSet::from([id]))).await
}

pub async fn remove(node: &Inner, id: u64) -> Result<(), MemberError> {
    let (voters, is_member): (BTreeSet<u64>, bool) = metrics(node, |m| {
        (m.membership_config.voter_ids().collect(), m.membership_config.get_node(&id).is_some())
    });
    // Only the leader's membership is known to be current.
    if !is_member && node.is_leader() {
        return wait_until_settled(node).await;
    }
    if voters == BTreeSet::from([id]) {
        return Err(MemberError::Refused(
            "the last voter cannot be removed; no manager would be left".to_owned(),
        ));
    }
    let ids = BTreeSet::from([id]);
    let members =
        if voters.contains(&id) { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) };
    change(node, members).await
}

/// Completes any change of members that was left in its joint configuration, until Raft stops. openraft never does that by
/// itself, and the group would keep needing a majority of the old voters too.
pub async fn finish_changes(node: Weak<Inner>, mut roles: RoleChanges) {
    while let Some(node) = node.upgrade() {
        let result = finish_change(&node).await;
        drop(node);
        if let Err(error) = result {
            tracing::warn!(%error, "could not complete an interrupted change of Raft's members yet");
            tokio::time::sleep(FINISH_RETRY).await;
        } else if roles.changed().await.is_err() {
            return;
        }
    }
}

async fn finish_change(node: &Inner) -> Result<(), MemberError> {
    if !metrics(node, is_joint) || !node.is_leader() {
        return Ok(());
    }
    // Any change of voters starts from the new set, and drops the old one.
    change(node, ChangeMembers::RemoveVoters(BTreeSet::new())).await?;
    tracing::info!("completed an interrupted change of Raft's members");
    Ok(())
}

fn is_joint(metrics: &RaftMetrics<Types>) -> bool {
    metrics.membership_config.get_joint_config().len() > 1
}

/// Waits until the members that this leader uses are committed and final.
async fn wait_until_settled(node: &Inner) -> Result<(), MemberError> {
    let is_settled =
        |m: &RaftMetrics<Types>| !is_joint(m) && m.membership_config == m.committed_membership_config;
    let until = Instant::now() + node.request_timeout();
    wait(node, until, |m| is_settled(m) || m.state != ServerState::Leader).await?;
    if metrics(node, is_settled) && node.is_leader() { Ok(()) } else { Err(MemberError::Unknown) }
}

/// Returns once `to` leads.
pub async fn transfer_leader(node: &Inner, to: u64, limit: Duration) -> Result<(), MemberError> {
    request_transfer(node, to).await?;
    wait(node, Instant::now() + limit, |m| m.current_leader == Some(to)).await
}

/// Returns once any other manager leads: another voter may win the election that `to` was asked to start.
pub async fn hand_over(node: &Inner, to: u64, limit: Duration) -> Result<(), MemberError> {
    request_transfer(node, to).await?;
    wait(node, Instant::now() + limit, |m| m.current_leader.is_some_and(|leader| leader != m.id)).await
}

async fn request_transfer(node: &Inner, to: u64) -> Result<(), MemberError> {
    if !node.is_leader() {
        return Err(MemberError::NotLeader(current_leader(node)));
    }
    if to == node.id {
        return Ok(());
    }
    if !metrics(node, |m| m.membership_config.voter_ids().any(|voter| voter == to)) {
        return Err(MemberError::Refused(format!("Raft ID {to} is not a voter and cannot lead")));
    }
    let requested = node.raft.trigger().transfer_leader(to).await;
    requested.map_err(|fatal| MemberError::Stopped(fatal_reason(&fatal)))
}

/// Makes one membership change, after those in progress have ended.
fn change(node: &Inner, members: ChangeMembers<u64, Member>) -> BoxFuture<'_, Result<(), MemberError>> {
    Box::pin(async move {
        // A removed voter must leave the group, not stay in it as a learner.
        let retain_as_learners =
            !matches!(members, ChangeMembers::RemoveVoters(_) | ChangeMembers::RemoveNodes(_));
        let until = Instant::now() + node.request_timeout();
        let _guard = timeout_at(until, node.changing.lock()).await.map_err(|_| {
            MemberError::Refused("another Raft membership change is in progress; try again".to_owned())
        })?;
        loop {
            // A change started by another leader and completed by this one may have removed this manager. In that case this
            // manager still leads for a moment, but must not change members anymore.
            if metrics(node, |m| m.membership_config.get_node(&node.id).is_none()) {
                return Err(MemberError::NotLeader(None));
            }
            let step = timeout_at(until, node.raft.change_membership(members.clone(), retain_as_learners));
            match step.await.map_err(|_| MemberError::Unknown)?.map_err(member_error) {
                Ok(_) => return Ok(()),
                Err(ChangeError::Failed(error)) => return Err(error),
                Err(ChangeError::Busy) => wait_for_pending_change(node, until).await?,
            }
        }
    })
}

/// Waits until no membership change is in progress.
async fn wait_for_pending_change(node: &Inner, until: Instant) -> Result<(), MemberError> {
    // The metrics may not show yet why openraft reported that it is busy.
    tokio::time::sleep(Duration::from_millis(5)).await;
    // A new leader also counts as busy until a majority has responded to it.
    wait(node, until, |m| {
        m.membership_config == m.committed_membership_config && m.last_quorum_acked.is_some()
    })
    .await
}

async fn wait_until_caught_up(node: &Inner, id: u64) -> Result<(), MemberError> {
    if !node.is_leader() {
        return Err(MemberError::NotLeader(current_leader(node)));
    }
    let target_index = metrics(node, |m| m.last_log_index);
    // The last entry that the member is known to have.
    let matched = |m: &RaftMetrics<Types>| m.replication.as_ref().and_then(|r| r.get(&id).copied().flatten());
    let done = |m: &RaftMetrics<Types>| {
        let has_lost_leadership = m.current_leader != Some(m.id);
        has_lost_leadership || matched(m).map(|entry| entry.index) >= target_index
    };
    let begun = Instant::now();
    loop {
        match wait(node, Instant::now() + CATCH_UP_CHECK, done).await {
            Ok(()) if node.is_leader() => return Ok(()),
            Ok(()) => return Err(MemberError::NotLeader(current_leader(node))),
            Err(MemberError::Unknown) => check_catch_up(node, id, begun.elapsed())?,
            Err(error) => return Err(error),
        }
    }
}

/// The limit grows once the new member's distance is measured. A silent member does not get that long, because other changes of
/// members wait for it.
fn check_catch_up(node: &Inner, id: u64, waited: Duration) -> Result<(), MemberError> {
    let heard_at = metrics(node, |m| *m.heartbeat.as_ref()?.get(&id)?);
    let silence = heard_at.map_or(waited, |at| at.elapsed().min(waited));
    if silence < MAX_SILENCE && waited < node.timing().catch_up() {
        return Ok(());
    }
    Err(MemberError::Refused(format!(
        "Raft ID {id} did not catch up within {} s; check that this manager can reach it",
        waited.as_secs()
    )))
}

/// Waits until openraft's metrics satisfy `condition`. Returns `Unknown` at the deadline.
async fn wait(
    node: &Inner,
    until: Instant,
    condition: impl Fn(&RaftMetrics<Types>) -> bool,
) -> Result<(), MemberError> {
    let mut watched = node.raft.metrics();
    loop {
        {
            let metrics = watched.borrow_and_update();
            if let Err(fatal) = &metrics.running_state {
                return Err(MemberError::Stopped(fatal_reason(fatal)));
            }
            if condition(&metrics) {
                return Ok(());
            }
        }
        let left = until.saturating_duration_since(Instant::now());
        match timeout(left, watched.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Err(MemberError::Stopped(node.stop_reason())),
            Err(_) => return Err(MemberError::Unknown),
        }
    }
}

fn metrics<T>(node: &Inner, read: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
    let watched = node.raft.metrics();
    let metrics = watched.borrow_watched();
    read(&metrics)
}

fn current_leader(node: &Inner) -> Option<(u64, Member)> {
    metrics(node, |m| m.current_leader.and_then(|id| Some((id, m.membership_config.get_node(&id)?.clone()))))
}
