//! Asks the other managers for the findings of the nodes that have a session with them.

use super::{ByNode, FindingReports};
use crate::peers::Peers;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_health::{NodeRef, QUESTIONS_LEVEL, accept_report};
use swarm_model::{ManagerPeer, NodeId};
use swarm_proto::v1;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Time for a manager to respond. It waits up to 20 s for a change.
const ANSWER_DEADLINE: Duration = Duration::from_secs(25);
/// Pause after a manager did not respond.
const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// The list of managers is read again after this time, even if no role has changed: a manager may have a new address.
const MANAGERS_CHECK: Duration = Duration::from_secs(30);

/// Asks all other managers until stopped. Each of them responds when something has changed, or after 20 s. So a manager
/// asks an idle one three times a minute.
pub async fn collect_findings(peers: Arc<Peers>, reports: Arc<FindingReports>, stop: CancellationToken) {
    let mut roles = peers.replica.watch_roles();
    let work = async {
        let mut managers = other_managers(&peers);
        loop {
            let mut tasks = JoinSet::new();
            for manager in managers.keys().copied() {
                tasks.spawn(poll_manager(peers.clone(), reports.clone(), manager));
            }
            // The tasks run until the list of managers changes.
            let before = managers.clone();
            while managers == before {
                tokio::select! {
                    Ok(()) = roles.changed() => {}
                    () = sleep(MANAGERS_CHECK) => {}
                }
                managers = other_managers(&peers);
            }
            tasks.shutdown().await;
            for gone in before.keys().filter(|manager| !managers.contains_key(manager)) {
                reports.manager_lost(*gone, Instant::now());
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

/// The other managers whose release knows this request, with their addresses on record.
fn other_managers(peers: &Peers) -> BTreeMap<NodeId, ManagerPeer> {
    let me = peers.own_id();
    peers.replica.read(|state| {
        let can_be_asked = |peer: &ManagerPeer| {
            peer.node != me && state.node(&peer.node).is_some_and(|node| node.features >= QUESTIONS_LEVEL)
        };
        state.managers().into_iter().filter(can_be_asked).map(|peer| (peer.node, peer)).collect()
    })
}

/// Asks one manager for its findings again and again. `seen` is the version of its last response; 0 asks for everything.
async fn poll_manager(peers: Arc<Peers>, reports: Arc<FindingReports>, manager: NodeId) {
    let mut seen = 0;
    loop {
        match timeout(ANSWER_DEADLINE, ask(&peers, manager, seen)).await {
            // The wait ended without a change.
            Ok(Ok(response)) if response.version == seen => {}
            Ok(Ok(response)) => {
                seen = response.version;
                reports.set_forwarded(manager, by_node(&peers, response.nodes));
            }
            Ok(Err(_)) | Err(_) => {
                seen = 0;
                reports.manager_lost(manager, Instant::now());
                peers.links.forget(manager);
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

async fn ask(peers: &Peers, manager: NodeId, seen: u64) -> Result<v1::CollectFindingsResponse, Status> {
    let peer = other_managers(peers).remove(&manager);
    let peer = peer.ok_or_else(|| Status::not_found("the node is no longer a manager"))?;
    let mut client = peers
        .links
        .recovery(&peer)
        .await
        .map_err(|unreachable| Status::unavailable(unreachable.to_string()))?;
    Ok(client.collect_findings(v1::CollectFindingsRequest { seen }).await?.into_inner())
}

/// Leaves out nodes that are not on record.
fn by_node(peers: &Peers, reports: Vec<v1::Findings>) -> ByNode {
    let accept = |findings: v1::Findings| {
        let findings = findings.readable();
        // All findings of one report are about the node that sent it.
        let id = findings.first()?.node.as_ref()?.id;
        let hostname = peers.replica.read(|state| state.node(&id).map(|node| node.hostname.clone()))?;
        Some((id, accept_report(&NodeRef { id, hostname }, findings)))
    };
    reports.into_iter().filter_map(accept).collect()
}
