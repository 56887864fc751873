//! Shares connections among this node's streams, which saves a TLS handshake for each. A manager gets one for bulk streams and one for the rest.

use crate::context::WorkerContext;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use swarm_model::NodeId;
use tokio::sync::OnceCell;
use tonic::transport::Channel;

/// A connection stays open for at least this long, and then until it has no streams.
const MIN_LIFETIME: Duration = Duration::from_secs(60);

type SharedChannel = OnceCell<Channel>;
/// The manager's address, and its ID for a bulk connection.
type Key = (String, Option<NodeId>);

#[derive(Default)]
pub(super) struct StreamConnections(Mutex<BTreeMap<Key, Weak<SharedChannel>>>);

impl StreamConnections {
    /// The connection to the manager at `addr`, and a lease that keeps it available to other streams.
    pub(super) async fn to(
        &self,
        host: &WorkerContext,
        addr: &str,
        bulk_to: Option<NodeId>,
    ) -> Result<(Channel, Arc<SharedChannel>), String> {
        let lease = self.lease(host, (addr.to_owned(), bulk_to));
        let channel =
            lease.get_or_try_init(|| host.cluster.managers.dial_for_streams(addr, bulk_to)).await?.clone();
        Ok((channel, lease))
    }

    fn lease(&self, host: &WorkerContext, key: Key) -> Arc<SharedChannel> {
        let mut by_addr = self.0.lock();
        by_addr.retain(|_, shared| shared.strong_count() > 0);
        if let Some(shared) = by_addr.get(&key).and_then(Weak::upgrade) {
            return shared;
        }
        let shared = Arc::new(SharedChannel::new());
        by_addr.insert(key, Arc::downgrade(&shared));
        let (kept, stop) = (shared.clone(), host.tasks.stop.clone());
        host.tasks.spawn(async move {
            stop.run_until_cancelled(tokio::time::sleep(MIN_LIFETIME)).await;
            drop(kept);
        });
        shared
    }
}
