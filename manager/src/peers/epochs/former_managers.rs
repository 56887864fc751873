//! After a forced recovery, asks the managers that were left behind for their epoch. If they have continued too, the
//! operator is warned.

use super::{Reporter, lineage, note_epoch, note_past_epoch};
use crate::peers::Peers;
use crate::peers::addresses::identify_manager;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::Dialler;
use tokio_util::sync::CancellationToken;

/// Pause between two rounds. Nobody waits for the result, and usually nobody responds.
const ROUND_PAUSE: Duration = Duration::from_secs(5);

/// Runs until stopped. `former`: addresses of the managers that this one continued without.
pub async fn watch_former_managers(peers: Arc<Peers>, former: Vec<SocketAddr>, stop: CancellationToken) {
    let dialler = Dialler::new(peers.credentials.clone());
    let work = async {
        loop {
            tokio::time::sleep(ROUND_PAUSE).await;
            let epoch = lineage(&peers).epoch;
            let calls = former.iter().map(|addr| {
                let dialler = &dialler;
                async move { (addr, identify_manager(dialler, epoch, &addr.to_string()).await) }
            });
            for (addr, response) in futures::future::join_all(calls).await {
                if let Ok(found) = response {
                    let addr = addr.to_string();
                    let reporter = Reporter { node: found.node, addr: &addr };
                    note_epoch(&peers, &found.lineage, reporter);
                    note_past_epoch(&peers, &found.lineage, &found.declined_epochs, reporter);
                }
            }
        }
    };
    if !former.is_empty() {
        stop.run_until_cancelled(work).await;
    }
}
