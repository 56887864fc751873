//! Holds the queues and deadlines that all transfers of blobs share.

use crate::rpc::ManagerContext;
use crate::rpc::keyed_limit::KeyedLimit;
use futures::FutureExt;
use std::time::Duration;
use swarm_model::{Digest, NodeId};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// A call that waits sends a message this often.
pub const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// Another manager has stalled if it sends no message for this long.
const IDLE_DEADLINE: Duration = Duration::from_secs(15);
const MAX_SENDS_TO_WORKERS: usize = 6;
const MAX_SENDS_TO_MANAGERS: usize = 4;
const MAX_SENDS_PER_NODE: usize = 2;
const MAX_HOLDS: usize = 256;

pub struct Transfers {
    pub(super) to_workers: Semaphore,
    /// Managers have their own queue, because a deploy waits for their copies.
    pub(super) to_managers: Semaphore,
    pub(super) to_node: KeyedLimit<NodeId, MAX_SENDS_PER_NODE>,
    pub(super) downloads: KeyedLimit<Digest, 1>,
    pub(super) holds: Semaphore,
    pub(super) stop: CancellationToken,
}

impl Default for Transfers {
    fn default() -> Self {
        Self {
            to_workers: Semaphore::new(MAX_SENDS_TO_WORKERS),
            to_managers: Semaphore::new(MAX_SENDS_TO_MANAGERS),
            to_node: KeyedLimit::default(),
            downloads: KeyedLimit::default(),
            holds: Semaphore::new(MAX_HOLDS),
            stop: CancellationToken::new(),
        }
    }
}

pub type Running = futures::future::BoxFuture<'static, Result<(), Status>>;

/// Runs `work` until it ends or the manager stops, even if the caller drops the result.
pub fn spawn(
    ctx: &ManagerContext,
    work: impl Future<Output = Result<(), Status>> + Send + 'static,
) -> Running {
    let task = ctx.tasks.spawn(ctx.transfers.stop.clone().run_until_cancelled_owned(work));
    async move { task.await.ok().flatten().unwrap_or_else(|| Err(stopping())) }.boxed()
}

pub fn stopping() -> Status {
    Status::unavailable("the manager is stopping")
}

/// Waits for the next message of another manager.
pub async fn unless_idle<T>(next: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let stalled = || Status::unavailable(format!("no response for {} s", IDLE_DEADLINE.as_secs()));
    timeout(IDLE_DEADLINE, next).await.map_err(|_| stalled())?
}

/// Lists the errors of several managers, as in `h2: …; h3: …`.
pub fn reasons(ctx: &ManagerContext, failures: &[(NodeId, Status)]) -> String {
    let hostname = |node: NodeId| ctx.replica.read(|state| state.hostname(node));
    let named = failures.iter().map(|(node, error)| format!("{}: {}", hostname(*node), error.message()));
    named.collect::<Vec<_>>().join("; ")
}
