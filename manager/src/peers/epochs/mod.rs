//! Compares this manager's epoch with those of the other managers, and notes what they report.
//!
//! Each recovery or restore begins a new epoch. Managers ask each other for their epochs, which needs no quorum.

mod epoch_file;
mod former_managers;
mod other_epochs;
mod quorum_history;

pub use epoch_file::followed;
pub use former_managers::watch_former_managers;
pub use other_epochs::OtherEpochs;
pub use quorum_history::RECHECK_QUORUM_AFTER;

use super::survey::{ANSWER_DEADLINE, lineage_of, survey_others, survey_request};
use crate::peers::Peers;
use other_epochs::EpochAnswer;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Cluster, Epoch, Lineage, NodeId};
use swarm_proto::v1::recovery_client::RecoveryClient;
use tokio::time::timeout;

/// Pause between two rounds. A manager of an earlier epoch notices the later one within seconds.
const ROUND_PAUSE: Duration = Duration::from_secs(2);
/// Pause while there is no quorum. Managers of an earlier epoch must notice the later one before they have elected a
/// leader.
const ROUND_PAUSE_WITHOUT_QUORUM: Duration = Duration::from_millis(500);

/// The epoch of this manager, with the earlier epochs that led to it. Until this manager has the cluster's state, this
/// is the first epoch.
pub fn lineage(peers: &Peers) -> Lineage {
    peers.replica.read(|state| state.cluster().map(Cluster::lineage)).unwrap_or_default()
}

/// The node that reports an epoch.
#[derive(Clone, Copy)]
pub struct Reporter<'a> {
    pub node: Option<NodeId>,
    pub addr: &'a str,
}

/// Notes an epoch that a node reports without proof. It can only cause a warning.
pub fn note_epoch(peers: &Peers, reported: &Lineage, reporter: Reporter<'_>) {
    if let Some(name) = display_name(peers, reporter) {
        peers.other_epochs.note_unconfirmed(&lineage(peers), reported.clone(), &name);
    }
}

/// Notes the epoch of a manager that this one continued without, and the later epochs that the other manager did not
/// follow.
pub fn note_past_epoch(peers: &Peers, reported: &Lineage, declined_epochs: &[Epoch], reporter: Reporter<'_>) {
    if let Some(name) = display_name(peers, reporter) {
        peers.other_epochs.note_past(&lineage(peers), reported.clone(), declined_epochs, &name);
    }
}

/// Notes an epoch that a manager on record reported with its own certificate. Such a report is believed.
fn note_confirmed_epoch(peers: &Peers, reported: &Lineage, node: NodeId, addr: SocketAddr) {
    if is_manager(peers, node)
        && let Some(name) = display_name(peers, Reporter { node: Some(node), addr: &addr.to_string() })
    {
        peers.other_epochs.note_confirmed(&lineage(peers), reported.clone(), node, &name);
    }
}

/// Asks a manager on record for its epoch, to verify an unconfirmed report of another epoch. `addr`: the reported address.
pub async fn confirm_epoch(peers: &Peers, node: NodeId, addr: SocketAddr) {
    if !is_manager(peers, node) {
        return;
    }
    let call = async {
        let channel = peers.links.dial(addr, node).await.ok()?;
        Some(RecoveryClient::new(channel).survey(survey_request(peers)).await.ok()?.into_inner())
    };
    if let Ok(Some(survey)) = timeout(peers.links.deadline(ANSWER_DEADLINE, 5), call).await {
        note_confirmed_epoch(peers, &lineage_of(&survey), node, addr);
    }
}

/// The manager's name in messages. `None` until this manager has the cluster's state.
fn display_name(peers: &Peers, Reporter { node, addr }: Reporter<'_>) -> Option<String> {
    peers.replica.read(|state| {
        state.cluster()?;
        let host = node.and_then(|node| Some(state.node(&node)?.hostname.clone()));
        Some(host.map_or_else(|| addr.to_owned(), |host| format!("{host} ({addr})")))
    })
}

/// Whether the node is a manager on record.
fn is_manager(peers: &Peers, node: NodeId) -> bool {
    peers.replica.read(|state| state.node(&node).is_some_and(|node| node.manager.is_some()))
}

/// Waits until the cluster has continued in a later epoch that this manager has to follow. From then on this manager
/// must not take part in decisions.
pub async fn wait_for_later_epoch(peers: Arc<Peers>) -> Lineage {
    loop {
        // Without the cluster's state, this manager knows neither its own epoch nor which managers to ask.
        let has_state = peers.replica.read(|state| state.cluster().is_some());
        if has_state && let Some(later) = find_later_epoch(&peers).await {
            return later;
        }
        let pause = if peers.other_epochs.has_quorum() { ROUND_PAUSE } else { ROUND_PAUSE_WITHOUT_QUORUM };
        tokio::time::sleep(pause).await;
    }
}

/// Asks the managers on record once. Returns the later epoch that this manager has to follow, if any.
pub async fn find_later_epoch(peers: &Peers) -> Option<Lineage> {
    let own = lineage(peers);
    let mut reported_by_node = BTreeMap::new();
    let surveys = survey_others(peers).await;
    peers.last_answers.note(surveys.clone());
    for (peer, survey) in surveys {
        let reported = lineage_of(&survey);
        if reported.epoch == own.epoch {
            // Managers of one epoch share their decisions not to follow, and what they know of each other's logs.
            peers.other_epochs.add_declined_epochs(survey.stayed.iter().copied().map(Epoch::from_u64));
            peers.raft.compare_with_report(&survey.caller_log).await;
        }
        note_confirmed_epoch(peers, &reported, peer.node, peer.addr);
        reported_by_node.insert(peer.node, reported);
    }
    let answer_of = |node: NodeId| {
        if !is_manager(peers, node) {
            return EpochAnswer::NotAManager;
        }
        reported_by_node.get(&node).cloned().map_or(EpochAnswer::NoAnswer, EpochAnswer::Epoch)
    };
    peers.other_epochs.choose_epoch_to_follow(&own, &answer_of)
}
