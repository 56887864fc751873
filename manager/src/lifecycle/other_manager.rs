//! Lets another manager serve the operator while this one has no state: it has lost its Raft log, or was just promoted.

use crate::access::{Caller, FORWARDED};
use crate::lifecycle::Manager;
use futures::FutureExt;
use futures::future::select_ok;
use std::time::Duration;
use swarm_identity::Dialler;
use tokio::time::timeout;
use tonic::Status;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

/// How long to wait for one of the other managers.
const DIAL_DEADLINE: Duration = Duration::from_secs(2);

impl Manager {
    /// Whether this manager has no state and no Raft members. It gets both from the other managers.
    pub fn is_blank(&self) -> bool {
        self.ctx.raft.is_blank()
    }

    /// A connection to a manager that can respond instead of this one. `None`: this manager can respond itself, or no
    /// other is reachable.
    pub async fn other_manager_to_ask(&self) -> Option<Channel> {
        if !self.is_blank() {
            return None;
        }
        let own = self.ctx.peers.addresses.own().addr.to_string();
        let dialler = Dialler::new(self.ctx.peers.credentials.clone());
        let others = self.ctx.peers.addresses.seeds().into_iter().filter(|addr| *addr != own);
        let dials: Vec<_> = others
            .map(|addr| {
                let dialler = dialler.clone();
                async move { dialler.to_manager(&addr).await }.boxed()
            })
            .collect();
        if dials.is_empty() {
            return None;
        }
        timeout(DIAL_DEADLINE, select_ok(dials)).await.ok()?.ok().map(|(channel, _)| channel)
    }
}

/// Marks a request as coming from this host's operator. The other manager believes this, because the connection has a
/// manager's certificate.
///
/// # Errors
/// The caller cannot be encoded. That does not happen in practice.
pub fn as_local_operator(mut metadata: MetadataMap) -> Result<MetadataMap, Status> {
    metadata.insert(FORWARDED, Caller::LocalOperator.to_metadata()?);
    Ok(metadata)
}
