//! The calls to a manager that reading logs needs.

use std::time::Duration;
use swarm_proto::stream::Stream;
use swarm_proto::v1;
use tonic::Status;

/// Longer than any wait of a manager, whose own error says more.
const CALL_DEADLINE: Duration = Duration::from_secs(25);

#[tonic::async_trait]
pub trait LogCluster: Send + Sync {
    /// The tasks whose logs are wanted. `NotFound` means that there will be no more.
    async fn tasks(&self) -> Result<Vec<v1::Task>, Status>;
    async fn nodes(&self) -> Result<Vec<v1::Node>, Status>;
    async fn open_stream(&self, open: v1::StreamOpen) -> Result<Stream, Status>;
    async fn ask_node(&self, request: v1::AskNodeRequest) -> Result<v1::AskNodeResponse, Status>;
}

pub(crate) async fn with_deadline<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded(format!("no response within {} s", CALL_DEADLINE.as_secs()));
    tokio::time::timeout(CALL_DEADLINE, call).await.map_err(late)?
}
