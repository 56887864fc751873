//! Gives requests more time while managers that are far apart, or have a long election timeout, replace their leader.

use crate::peers::Links;
use crate::peers::survey::survey_manager;
use std::time::Duration;
use swarm_model::{ManagerPeer, majority};
use swarm_proto::v1;
use swarm_raft::{Member, RaftNode};

/// How much longer a request should wait that found no leader in the usual time.
///
/// `None` with the default timeouts, and if too few voters respond to elect anybody: without a quorum, requests
/// fail equally soon with any timeout.
pub async fn extra_wait(raft: &RaftNode, links: &Links) -> Option<Duration> {
    let delay = raft.timing().election_delay();
    let status = raft.status();
    if delay.is_zero() || status.stopped.is_some() || !status.voters.contains_key(&status.id) {
        return None;
    }
    let others = status.voters.iter().filter(|(id, _)| **id != status.id);
    let responses = futures::future::join_all(others.map(|(_, voter)| responds(links, voter))).await;
    let responding = 1 + responses.into_iter().filter(|has_responded| *has_responded).count();
    (responding >= majority(status.voters.len())).then_some(delay)
}

async fn responds(links: &Links, voter: &Member) -> bool {
    let Ok(node) = voter.node.parse() else { return false };
    let peer = ManagerPeer { node, addr: voter.addr };
    survey_manager(links, &peer, v1::SurveyRequest::default()).await.is_some()
}
