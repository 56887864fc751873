//! Finds managers that run and lack only their path to the leader. The leader asks the other managers to probe them.

use super::survey::{lineage_of, survey_manager};
use crate::peers::{Peers, epochs};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::ManagerPeer;
use swarm_proto::v1;
use swarm_raft::{Member, Status};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Well below the heartbeat after which a node without a session is Unknown.
const INTERVAL: Duration = Duration::from_millis(250);
/// Covers the other manager's probe.
const ASK_DEADLINE: Duration = Duration::from_millis(1_200);

/// On the leader: the Raft IDs of the voters that respond to another manager, but not to this one.
#[derive(Default)]
pub struct CutOffManagers(Mutex<BTreeSet<u64>>);

impl CutOffManagers {
    pub fn among(&self, status: &Status) -> BTreeSet<u64> {
        self.0.lock().difference(&status.heard).copied().collect()
    }
}

/// Runs until stopped.
pub async fn find_cut_off_managers(peers: Arc<Peers>, stop: CancellationToken) {
    while stop.run_until_cancelled(run_round(&peers)).await.is_some() {}
}

async fn run_round(peers: &Peers) {
    sleep(INTERVAL).await;
    let status = peers.raft.status();
    let mut reached = BTreeSet::new();
    let silent: Vec<u64> = status.voters.keys().copied().filter(|id| !status.heard.contains(id)).collect();
    if status.leads_with_majority() && !silent.is_empty() {
        let others = status.voters.iter().filter(|(id, _)| **id != status.id && status.heard.contains(id));
        let mut calls: FuturesUnordered<_> = others.map(|(_, voter)| ask(peers, voter, &silent)).collect();
        while let Some(response) = calls.next().await {
            reached.extend(response.unwrap_or_default());
            // The first response counts at once, because a distant manager takes long.
            peers.cut_off_managers.0.lock().extend(&reached);
        }
    }
    *peers.cut_off_managers.0.lock() = reached;
}

/// `None` also if the manager's release is too old.
async fn ask(peers: &Peers, voter: &Member, silent: &[u64]) -> Option<Vec<u64>> {
    let call = async {
        let mut client = peers.links.membership(voter).await.ok()?;
        client.heard(v1::HeardRequest { probe: silent.to_vec() }).await.ok()
    };
    Some(timeout(peers.links.deadline(ASK_DEADLINE, 10), call).await.ok()??.into_inner().cut_off)
}

/// Returns those of these voters that respond to this manager now.
pub async fn probe_managers(peers: &Peers, raft_ids: &[u64]) -> Vec<u64> {
    let status = peers.raft.status();
    let wanted = status.voters.iter().filter(|(id, _)| raft_ids.contains(id));
    let probes = wanted.map(|(id, voter)| probe(peers, *id, voter));
    futures::future::join_all(probes).await.into_iter().flatten().collect()
}

async fn probe(peers: &Peers, raft_id: u64, voter: &Member) -> Option<u64> {
    let peer = ManagerPeer { node: voter.node.parse().ok()?, addr: voter.addr };
    let response = survey_manager(&peers.links, &peer, v1::SurveyRequest::default()).await?;
    // A manager of another epoch has left this Raft group, so no path is at fault.
    (lineage_of(&response).epoch == epochs::lineage(peers).epoch).then_some(raft_id)
}
