//! Reads the logs of tasks: from this host's engine, or piece by piece from another node.

use crate::calls::Calls;
use crate::engine::HostEngine;
use crate::error::ApiError;
use crate::logs::{LogSource, LoggedTask, Position};
use hyper::StatusCode;
use hyper::body::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::v1::{self as pb, answer, question};
use tokio::sync::mpsc::Sender;

/// How often another node is asked for new lines.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub struct NodeLogs {
    pub engine: Arc<HostEngine>,
    pub calls: Calls,
    /// The ID of this node.
    pub own_node: String,
    /// The hostnames of all nodes.
    pub nodes: BTreeMap<String, String>,
}

impl LogSource for NodeLogs {
    async fn read(&self, task: &LoggedTask, query: &str, pieces: Sender<Bytes>) -> Result<(), ApiError> {
        let read = if task.node == self.own_node {
            self.read_local(task, query, pieces).await
        } else {
            self.read_remote(task, query, pieces).await
        };
        match read {
            // The container of a task that has ended may be gone.
            Err(error) if error.status == StatusCode::NOT_FOUND => Ok(()),
            read => read,
        }
    }
}

impl NodeLogs {
    async fn read_local(
        &self,
        task: &LoggedTask,
        query: &str,
        pieces: Sender<Bytes>,
    ) -> Result<(), ApiError> {
        let mut response =
            self.engine.pieces(&format!("/containers/{}/logs?{query}", task.container)).await?;
        while let Some(piece) = response.next().await? {
            if pieces.send(piece).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    async fn read_remote(
        &self,
        task: &LoggedTask,
        query: &str,
        pieces: Sender<Bytes>,
    ) -> Result<(), ApiError> {
        let mut position = Position::new(query, task.is_terminal);
        let follows = query.contains("follow=1");
        loop {
            let pb::LogPiece { data, is_running, is_cut } = self.ask(task, position.query()).await?;
            for entry in position.entries(&data) {
                if pieces.send(entry).await.is_err() {
                    return Ok(());
                }
            }
            if is_cut {
                // The node has more, so it is asked again at once.
                continue;
            }
            if !follows || !is_running {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn ask(&self, task: &LoggedTask, query: String) -> Result<pb::LogPiece, ApiError> {
        let kind = question::Kind::ReadLog(pb::ReadLog { container: task.container.clone(), query });
        let question = pb::Question { kind: Some(kind), ..pb::Question::default() };
        let request = pb::AskNodeRequest { reference: task.node.clone(), question: Some(question) };
        let answer = self.calls.control().ask_node(request).await.map_err(|status| {
            let node = self.nodes.get(&task.node).unwrap_or(&task.node);
            let error = ApiError::from(status);
            ApiError { message: format!("node {node}: {}", error.message), ..error }
        })?;
        match answer.into_inner().answer.and_then(|answer| answer.kind) {
            Some(answer::Kind::LogPiece(piece)) => Ok(piece),
            _ => Err(ApiError::unavailable("unexpected response from the node")),
        }
    }
}
