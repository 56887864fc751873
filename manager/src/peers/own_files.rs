//! Asks the other managers, before this one votes, whether its Raft files are outdated.
//!
//! Usually this takes a few milliseconds, because all others respond. Once a leader or a majority has responded, this
//! manager waits only briefly for the rest, because managers that restart together must soon have a leader.

use super::survey::{lineage_of, survey_manager, survey_others, survey_request};
use super::{Peers, epochs};
use futures::StreamExt;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{ManagerPeer, majority};
use swarm_raft::FileStatus;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// How long to wait for the remaining managers once enough have responded for a quorum.
const GRACE: Duration = Duration::from_millis(500);
/// How long to wait for them once a leader has responded. Only an earlier leader may remember what this manager has
/// acknowledged to it.
const GRACE_WITH_LEADER: Duration = Duration::from_millis(100);
/// Pause before a manager that did not respond is asked again.
const PAUSE: Duration = Duration::from_millis(50);
/// Pause between two checks for a leader among the other managers.
const LEADER_PAUSE: Duration = Duration::from_secs(1);

/// Lets this manager vote once it is known that it has lost nothing, as far as the other managers can tell.
pub async fn check_files(peers: Arc<Peers>, stop: CancellationToken) {
    if *peers.raft.watch_files().borrow() != FileStatus::Unchecked {
        return;
    }
    let has_finished = stop.run_until_cancelled(ask_others(&peers)).await.is_some();
    if has_finished {
        peers.raft.confirm_files();
    }
}

/// Returns once all other voters have responded, or a grace period after a leader or a majority has.
async fn ask_others(peers: &Peers) {
    let others = other_voters(peers).await;
    let voters = u32::try_from(others.len() + 1).unwrap_or(u32::MAX);
    let mut calls: FuturesUnordered<_> = others.iter().map(|peer| ask(peers, peer)).collect();
    // This manager itself counts as the first response.
    let mut answered = 1;
    let mut deadline: Option<Instant> = None;
    loop {
        tokio::select! {
            response = calls.next() => {
                // `None`: all managers have responded.
                let Some(leads) = response else { return };
                answered += 1;
                let grace = if leads {
                    GRACE_WITH_LEADER
                } else if answered >= majority(voters) {
                    GRACE
                } else {
                    continue;
                };
                // A later response can only shorten the wait.
                let end = Instant::now() + peers.links.deadline(grace, 5);
                deadline = Some(deadline.map_or(end, |deadline| deadline.min(end)));
            }
            Some(()) = OptionFuture::from(deadline.map(sleep_until)) => return,
        }
    }
}

/// The other voters by this manager's own log.
async fn other_voters(peers: &Peers) -> Vec<ManagerPeer> {
    let mut status = peers.raft.watch_status();
    // Until Raft has read its log, it reports no voters. An error means that it has stopped.
    let voters = match status.wait_for(|status| !status.voters.is_empty()).await {
        Ok(status) => status.voters.clone(),
        Err(_) => return Vec::new(),
    };
    let to_peer = |member: &swarm_raft::Member| {
        Some(ManagerPeer { node: member.node.parse().ok()?, addr: member.addr })
    };
    voters.values().filter_map(to_peer).filter(|peer| peer.node != peers.own_id()).collect()
}

/// Asks one manager until it responds, and lets Raft compare that manager's report with the log here, which marks the files
/// as outdated if something is missing. Returns whether that manager leads with a majority.
async fn ask(peers: &Peers, peer: &ManagerPeer) -> bool {
    loop {
        if let Some(response) = survey_manager(&peers.links, peer, survey_request(peers)).await {
            let is_same_epoch = lineage_of(&response).epoch == epochs::lineage(peers).epoch;
            if is_same_epoch {
                peers.raft.compare_with_report(&response.caller_log).await;
            }
            return response.leads && is_same_epoch;
        }
        sleep(PAUSE).await;
    }
}

/// Waits until this manager's files turn out to be outdated, and the others have a quorum without it. Then it can join Raft
/// again as a new member.
pub async fn wait_until_replaceable(peers: &Peers) {
    let mut files = peers.raft.watch_files();
    if files.wait_for(|files| matches!(files, FileStatus::Outdated(_))).await.is_err() {
        // Raft has ended here.
        return std::future::pending().await;
    }
    let own = epochs::lineage(peers).epoch;
    loop {
        let responses = survey_others(peers).await;
        if responses.iter().any(|(_, response)| response.leads && lineage_of(response).epoch == own) {
            return;
        }
        sleep(LEADER_PAUSE).await;
    }
}
