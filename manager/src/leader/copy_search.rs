//! Asks nodes for copies of the bind mounts of lost tasks. `swarm_planner` decides whom to ask, and what follows.

use crate::rpc::ManagerContext;
use crate::rpc::node_requests::ask;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Backoff, NodeId, ServiceId};
use swarm_planner::CopySearch;
use swarm_proto::v1::{self, answer, question};
use swarm_services::Fingerprints;
use tokio::sync::mpsc::Sender;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The node may have to read all of the files from its disk.
const NODE_DEADLINE_MS: u64 = 60_000;
/// After an election, a node may be about to reconnect.
const FIRST_RETRY: Duration = Duration::from_millis(250);
/// An operator may copy the files to a node at any time.
const REPEAT: Duration = Duration::from_secs(5 * 60);

pub struct FoundCopies {
    pub service: ServiceId,
    pub node: NodeId,
    pub fingerprints: Fingerprints,
}

/// The search of one service. It ends when this is dropped.
#[derive(Default)]
pub struct RunningSearch {
    search: CopySearch,
    _requests: JoinSet<()>,
}

impl RunningSearch {
    /// Begins again if the search has changed.
    pub fn follow(
        &mut self,
        ctx: &Arc<ManagerContext>,
        service: ServiceId,
        search: CopySearch,
        results: &Sender<FoundCopies>,
    ) {
        if search == self.search {
            return;
        }
        let request = v1::FindCopies { paths: search.paths.iter().cloned().collect() };
        let nodes = search.nodes.iter();
        let requests = nodes
            .map(|node| keep_asking(ctx.clone(), service, *node, request.clone(), results.clone()))
            .collect();
        *self = Self { search, _requests: requests };
    }
}

async fn keep_asking(
    ctx: Arc<ManagerContext>,
    service: ServiceId,
    node: NodeId,
    request: v1::FindCopies,
    results: Sender<FoundCopies>,
) {
    let kind = Some(question::Kind::FindCopies(request));
    let question = v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind };
    let mut retries = Backoff::new(FIRST_RETRY, REPEAT);
    loop {
        let (fingerprints, pause) = match ask(&ctx, node, question.clone()).await {
            Ok(answer::Kind::FoundCopies(found)) => (found.fingerprints, REPEAT),
            response => {
                tracing::debug!(%node, reason = ?response.err(), "a node has not looked for copies");
                (Fingerprints::new(), retries.next_wait())
            }
        };
        if results.send(FoundCopies { service, node, fingerprints }).await.is_err() {
            return;
        }
        sleep(pause).await;
    }
}
