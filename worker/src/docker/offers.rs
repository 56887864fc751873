//! Follows the list of networks that managers offer to engines.

use crate::context::ClusterLink;
use std::time::Duration;
use swarm_model::Network;
use tokio::sync::watch;

/// The pause after a failed request.
const PAUSE: Duration = Duration::from_secs(2);

/// Sends the list each time it changes, until this future is dropped.
pub(super) async fn follow(cluster: &ClusterLink, offered: &watch::Sender<Option<Vec<Network>>>) {
    let mut session = cluster.managers.watch_current();
    let mut seen = 0;
    loop {
        let response = tokio::select! {
            response = cluster.calls.offered_networks(seen) => response,
            // The new session may be with a manager of another epoch, so ask for the whole list.
            _ = session.changed() => {
                seen = 0;
                continue;
            }
        };
        match response {
            Ok((revision, Some(networks))) => {
                seen = revision;
                offered.send_replace(Some(networks));
            }
            Ok((_, None)) => {}
            Err(e) => {
                tracing::debug!("could not get the networks for the container engine: {e}");
                seen = 0;
                let _ = tokio::time::timeout(PAUSE, session.changed()).await;
            }
        }
    }
}
