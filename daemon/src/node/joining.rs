//! The state of a join that runs in the background.

use super::cancellation::JoinCancellation;
use parking_lot::Mutex;
use std::sync::Arc;
use swarm_proto::v1 as pb;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// A running join.
pub struct Joining {
    /// Canceled when the daemon stops. The join continues at the next start.
    pub stop: CancellationToken,
    /// Canceled by `leave`. The join ends permanently, unless it is about to succeed.
    pub cancellation: JoinCancellation,
    pub last_error: Mutex<String>,
    pub outcome: watch::Sender<Option<Result<pb::JoinResponse, Status>>>,
}

impl Joining {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            stop: CancellationToken::new(),
            cancellation: JoinCancellation::default(),
            last_error: Mutex::new("no manager has responded yet".into()),
            outcome: watch::Sender::new(None),
        })
    }

    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Cancels the join. Within a few seconds, either the join ends and what managers recorded for this host is undone, or it
    /// succeeds and this host is a member.
    pub fn cancel(&self) {
        self.cancellation.cancel();
    }

    pub fn last_error(&self) -> String {
        self.last_error.lock().clone()
    }
}
