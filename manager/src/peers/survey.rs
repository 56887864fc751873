//! Managers ask each other for their epoch and the end of their log. This works without a quorum.

use super::epochs::lineage;
use crate::peers::{Links, Peers, describe_problem};
use crate::replica::StateReplica;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_model::{Epoch, Lineage, LineageRelation, ManagerPeer, Node, NodeId, Role};
use swarm_proto::v1;
use swarm_proto::v1::recovery_client::RecoveryClient;
use swarm_raft::{DiskState, FileStatus, Status};
use swarm_state::State;
use swarm_state::losses::Presence;
use tokio::time::timeout;

/// Time for one manager to respond. It asks nobody else.
pub const ANSWER_DEADLINE: Duration = Duration::from_millis(900);

/// This manager's own response.
pub fn own_survey(peers: &Peers) -> v1::SurveyResponse {
    let (status, lineage) = (peers.raft.status(), lineage(peers));
    v1::SurveyResponse {
        epoch: lineage.epoch.as_u64(),
        past: swarm_proto::past(&lineage),
        going_alone: peers.other_epochs.is_continuing_alone(),
        leads: status.leads_with_majority(),
        stayed: peers.other_epochs.declined_epochs().into_iter().map(Epoch::as_u64).collect(),
        last_log_term: status.last_term,
        last_log_index: status.last_index,
        node: peers.own_id().to_string(),
        hostname: peers
            .replica
            .read(|state| state.node(&peers.own_id()).map(|me| me.hostname.clone()))
            .unwrap_or_default(),
        features: peers.features,
        disk_full: peers.raft.disk() != DiskState::Writable,
        outdated: has_outdated_files(peers),
        disk_hangs: peers.raft.disk() == DiskState::Hangs,
        leader: heard_leader(peers, &status).unwrap_or_default(),
        // These fields describe the caller, so the RPC handler sets them.
        caller: None,
        misses_caller: false,
        caller_log: Vec::new(),
    }
}

fn heard_leader(peers: &Peers, status: &Status) -> Option<String> {
    let (_, leader) = status.leader.as_ref()?;
    (peers.raft.hears_leader() && !peers.other_epochs.lacks_quorum()).then(|| leader.node.clone())
}

/// The leader that other managers follow, if it has not responded to this one.
pub fn leader_out_of_reach<'a>(
    me: NodeId,
    answers: impl Iterator<Item = &'a v1::SurveyResponse> + Clone,
) -> Option<NodeId> {
    let has_responded = |leader: &&String| answers.clone().any(|answer| answer.node == **leader);
    answers
        .clone()
        .map(|answer| &answer.leader)
        .filter(|leader| !has_responded(leader))
        .filter_map(|leader| leader.parse().ok())
        .find(|leader| *leader != me)
}

/// Whether this manager's files were restored from a disk snapshot.
fn has_outdated_files(peers: &Peers) -> bool {
    matches!(*peers.raft.watch_files().borrow(), FileStatus::Outdated(_))
}

/// Why the responding manager cannot store changes. `None` if it can.
pub fn storage_problem(answer: &v1::SurveyResponse) -> Option<Presence> {
    if answer.outdated {
        Some(Presence::Outdated)
    } else if answer.disk_hangs {
        Some(Presence::DiskHangs)
    } else {
        answer.disk_full.then_some(Presence::DiskFull)
    }
}

/// The epoch in a response.
pub fn lineage_of(survey: &v1::SurveyResponse) -> Lineage {
    swarm_proto::lineage(survey.epoch, &survey.past)
}

/// The request that this manager sends.
pub fn survey_request(peers: &Peers) -> v1::SurveyRequest {
    v1::SurveyRequest { epoch: lineage(peers).epoch.as_u64(), raft_id: peers.raft.id() }
}

/// Asks all other managers on record at once. Those that do not respond in time are left out.
pub async fn survey_others(peers: &Peers) -> Vec<(ManagerPeer, v1::SurveyResponse)> {
    let me = peers.own_id();
    survey_managers(peers, |node| node != me).await
}

/// Like `survey_others`, but only the wanted managers.
pub async fn survey_managers(
    peers: &Peers,
    wanted: impl Fn(NodeId) -> bool,
) -> Vec<(ManagerPeer, v1::SurveyResponse)> {
    let managers = peers.replica.read(State::managers).into_iter();
    let calls = managers.filter(|peer| wanted(peer.node)).map(|peer| async move {
        let answer = survey_manager(&peers.links, &peer, survey_request(peers)).await?;
        Some((peer, answer))
    });
    futures::future::join_all(calls).await.into_iter().flatten().collect()
}

/// Whether this manager's advertised address is wrong: some managers respond, and none of them can reach this one there.
pub fn is_own_address_wrong(answers: &[(ManagerPeer, v1::SurveyResponse)]) -> bool {
    !answers.is_empty() && answers.iter().all(|(_, answer)| answer.misses_caller)
}

/// The feature levels that the managers report themselves. The record may be older than a manager's last upgrade.
pub async fn feature_levels(links: &Links, replica: &StateReplica) -> BTreeMap<NodeId, u32> {
    let calls = replica.read(State::managers).into_iter().map(|peer| async move {
        let answer = survey_manager(links, &peer, v1::SurveyRequest::default()).await?;
        // 0 means that the manager did not report a level.
        (answer.features > 0).then_some((peer.node, answer.features))
    });
    futures::future::join_all(calls).await.into_iter().flatten().collect()
}

/// Asks one manager, over the open channel if that still works and otherwise over a new one. `None` if it does not respond in time.
pub async fn survey_manager(
    links: &Links,
    peer: &ManagerPeer,
    request: v1::SurveyRequest,
) -> Option<v1::SurveyResponse> {
    survey_manager_within(links, peer, request, ANSWER_DEADLINE).await
}

/// Like `survey_manager`, with another deadline. An open channel gets a third of it, because it may be dead, or slow to notice
/// that the network works again.
pub async fn survey_manager_within(
    links: &Links,
    peer: &ManagerPeer,
    request: v1::SurveyRequest,
    deadline: Duration,
) -> Option<v1::SurveyResponse> {
    let call = async {
        if let Some(channel) = links.open_channel(peer) {
            let mut client = RecoveryClient::new(channel);
            if let Ok(Ok(answer)) = timeout(links.deadline(deadline / 3, 3), client.survey(request)).await {
                return Some(answer);
            }
            links.forget(peer.node);
        }
        links.recovery(peer).await.ok()?.survey(request).await.ok()
    };
    Some(timeout(links.deadline(deadline, 7), call).await.ok().flatten()?.into_inner())
}

/// Checks that the managers keep a quorum without `leaving`. The error names those that do not respond. All managers
/// that stay are asked for this, because Raft notices a dead manager only after an election timeout.
pub async fn check_quorum_without(peers: &Peers, leaving: NodeId) -> Result<(), String> {
    let stays = |node: &Node| node.id != leaving && node.role == Role::Manager;
    let managers = peers.replica.read(|state| managers_with_hostnames(state, stays));
    let me = peers.own_id();
    let answers = survey_all(&peers.links, &managers, me).await;
    let (mut silent, mut unwritable) = (Vec::new(), Vec::new());
    for ((peer, host), answer) in managers.iter().zip(answers) {
        // `survey_all` does not ask this manager.
        let answer = if peer.node == me { Some(own_survey(peers)) } else { answer };
        let Some(answer) = answer else {
            silent.push(format!("{host} ({})", peer.addr));
            continue;
        };
        if let Some(problem) = storage_problem(&answer) {
            unwritable.push(format!("{host} ({})", describe_problem(problem)));
        }
    }
    let remaining = managers.len();
    let working = remaining - silent.len() - unwritable.len();
    // The last manager is not rejected here: the replicated state refuses to remove it.
    if remaining == 0 || working > remaining / 2 {
        return Ok(());
    }
    let mut why = Vec::new();
    if !silent.is_empty() {
        why.push(format!(
            "{} of the {remaining} remaining managers are not responding: {}",
            silent.len(),
            silent.join(", ")
        ));
    }
    if !unwritable.is_empty() {
        why.push(format!(
            "{} of the {remaining} remaining managers cannot store changes: {}",
            unwritable.len(),
            unwritable.join(", ")
        ));
    }
    Err(why.join(", and "))
}

/// The wanted managers on record, with their hostnames.
pub fn managers_with_hostnames(state: &State, wanted: impl Fn(&Node) -> bool) -> Vec<(ManagerPeer, String)> {
    let named = |peer: ManagerPeer| {
        let node = state.node(&peer.node).filter(|node| wanted(node))?;
        Some((peer, node.hostname.clone()))
    };
    state.managers().into_iter().filter_map(named).collect()
}

/// Asks all these managers. `None` for this one and for those that do not respond in time.
pub async fn survey_all(
    links: &Links,
    managers: &[(ManagerPeer, String)],
    me: NodeId,
) -> Vec<Option<v1::SurveyResponse>> {
    let calls = managers.iter().map(|(peer, _)| async move {
        if peer.node == me { None } else { survey_manager(links, peer, v1::SurveyRequest::default()).await }
    });
    futures::future::join_all(calls).await
}

/// Whether `other` may know something that this manager does not: it is in a later epoch, or its log goes further.
pub fn knows_more(other: &v1::SurveyResponse, own: &v1::SurveyResponse) -> bool {
    let end = |survey: &v1::SurveyResponse| (survey.last_log_term, survey.last_log_index);
    match lineage_of(own).relation_to(&lineage_of(other)) {
        LineageRelation::Later => true,
        LineageRelation::Same => end(other) > end(own),
        LineageRelation::Past | LineageRelation::OtherBranch => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(epoch: u64, last_log_term: u64, last_log_index: u64) -> v1::SurveyResponse {
        v1::SurveyResponse { epoch, last_log_term, last_log_index, ..v1::SurveyResponse::default() }
    }

    #[test]
    fn later_term_outweighs_a_longer_log() {
        let own = survey(0, 5, 100);
        assert!(knows_more(&survey(0, 6, 10), &own));
        assert!(knows_more(&survey(0, 5, 101), &own));
        assert!(knows_more(&survey(1, 1, 1), &own));
        for less in [survey(0, 5, 100), survey(0, 5, 99), survey(0, 4, 1_000)] {
            assert!(!knows_more(&less, &own), "{less:?}");
        }
        let other_branch = v1::SurveyResponse { past: vec![0], ..survey(1 << 32 | 7, 9, 9) };
        assert!(!knows_more(
            &other_branch,
            &v1::SurveyResponse { past: vec![0], ..survey(1 << 32 | 8, 1, 1) }
        ));
    }
}
