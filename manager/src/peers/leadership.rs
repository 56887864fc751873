//! Finds the current leader and waits for one.

use std::future::Future;
use std::time::Duration;
use swarm_raft::{Member, RaftNode, Role, Status};
use tokio::time::{Instant, timeout};

/// Pause between two attempts to reach the leader.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The current leader, as this manager sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leader {
    Here,
    There(Member),
    Nowhere,
}

/// The leader according to a Raft status.
pub fn leader(status: &Status) -> Leader {
    leader_of(status.role, status.id, status.leader.as_ref())
}

/// The current leader.
pub fn leader_now(raft: &RaftNode) -> Leader {
    let (role, leader) = raft.leader();
    leader_of(role, raft.id(), leader.as_ref())
}

fn leader_of(role: Role, me: u64, leader: Option<&(u64, Member)>) -> Leader {
    match (role, leader) {
        (Role::Leader, _) => Leader::Here,
        (_, Some((id, member))) if *id != me => Leader::There(member.clone()),
        _ => Leader::Nowhere,
    }
}

/// Runs a call to `member` while it leads and until the deadline. `None`: the call was abandoned, and its effect is
/// unknown.
pub async fn while_it_leads<T>(
    raft: &RaftNode,
    member: &Member,
    deadline: Instant,
    call: impl Future<Output = T>,
) -> Option<T> {
    let mut status = raft.watch_status();
    let leader_changed = status.wait_for(|now| leader(now) != Leader::There(member.clone()));
    tokio::select! {
        biased;
        result = call => Some(result),
        _ = leader_changed => None,
        () = tokio::time::sleep_until(deadline) => None,
    }
}

/// Waits until a leader is known, so that the caller can try again. False: the deadline has passed, or Raft has stopped
/// here. Pauses briefly even if a leader is known: a manager that was removed from Raft still names the last leader,
/// which rejects its requests, and without a pause it would repeat them at once.
pub async fn wait_for_leader(raft: &RaftNode, deadline: Instant) -> bool {
    let now = Instant::now();
    let (role, _) = raft.leader();
    if now >= deadline || role == Role::Stopped {
        return false;
    }
    let pause = RETRY_PAUSE.min(deadline - now);
    if leader_now(raft) == Leader::Nowhere {
        let mut status = raft.watch_status();
        // An error means that Raft has stopped; the next attempt says so.
        let _ =
            timeout(deadline - now, status.wait_for(|s| leader(s) != Leader::Nowhere || s.stopped.is_some()))
                .await;
    }
    tokio::time::sleep(pause).await;
    true
}
